//! The events of the metadata quorum that the cluster simulation checks.

use std::collections::BTreeSet;
use std::sync::Arc;

use corelog_metadata::MetadataImage;
use corelog_protocol::BrokerId;

pub enum ObservedEvent {
    /// Startup loaded this image from the local disk.
    Opened(Arc<MetadataImage>),
    /// The node believes that it is the Raft leader of this term.
    LeadsTerm(u64),
    /// The voter set committed at this index, outside joint consensus.
    Voters(u64, BTreeSet<BrokerId>),
    /// The node installed the leader's snapshot.
    SnapshotInstalled,
}

corelog_runtime::observer!(ObservedEvent);
