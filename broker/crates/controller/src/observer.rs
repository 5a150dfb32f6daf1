//! The events of the metadata quorum that the cluster simulation checks.

use std::collections::BTreeSet;
use std::sync::Arc;

use corelog_metadata::MetadataImage;
use corelog_protocol::BrokerId;

pub enum ObservedEvent {
    /// A start has found this image on its own disk.
    Opened(Arc<MetadataImage>),
    /// The node takes itself for the elected leader of this term.
    LeadsTerm(u64),
    /// These vote, by the committed entry with this index; no change is under way.
    Voters(u64, BTreeSet<BrokerId>),
    /// The node has taken over the leader's snapshot.
    SnapshotInstalled,
}

corelog_runtime::observer!(ObservedEvent);
