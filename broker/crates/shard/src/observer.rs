//! The events of a shard that the cluster simulation checks.

use std::sync::Arc;

use corelog_metadata::MetadataImage;
use corelog_protocol::LeaderEpoch;
use corelog_types::TopicPartition;

pub enum ObservedEvent {
    /// A shard starts to apply this image.
    Applied(Arc<MetadataImage>),
    /// A replica became the leader in this epoch, or with `None` a follower.
    Role(TopicPartition, Option<LeaderEpoch>),
    /// A move between shards has completed this step.
    Move(MoveStep),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MoveStep {
    Held,
    Released,
    Accepted,
    Forgotten,
    Opened,
}

corelog_runtime::observer!(ObservedEvent);
