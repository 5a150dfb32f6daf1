//! The events of a shard that the cluster simulation checks.

use std::sync::Arc;

use corelog_metadata::MetadataImage;
use corelog_protocol::LeaderEpoch;
use corelog_types::TopicPartition;

pub enum ObservedEvent {
    /// A shard acts on this image.
    Applied(Arc<MetadataImage>),
    /// A shard gives a partition a role: it leads in this epoch, or does not lead.
    Role(TopicPartition, Option<LeaderEpoch>),
}

corelog_runtime::observer!(ObservedEvent);
