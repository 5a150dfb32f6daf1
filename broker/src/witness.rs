//! What a broker shows of its insides to a test that watches on its thread, at the moment at which it happens.
//! Only test builds have this module, and the lines that call it.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use corelog_protocol::{BrokerId, LeaderEpoch};

use crate::log::TopicPartition;
use crate::metadata::MetadataImage;

pub(crate) enum Sight {
    /// A start has found this image on its own disk.
    Opened(Arc<MetadataImage>),
    /// A shard acts on this image.
    Applied(Arc<MetadataImage>),
    /// A shard gives a partition a role: it leads in this epoch, or does not lead.
    Role(TopicPartition, Option<LeaderEpoch>),
    /// The node takes itself for the elected leader of this term.
    LeadsTerm(u64),
    /// These vote, by the committed entry with this index; no change is under way.
    Voters(u64, BTreeSet<BrokerId>),
    /// The node has taken over the leader's snapshot.
    SnapshotInstalled,
}

type Witness = Rc<dyn Fn(Sight)>;

thread_local! {
    static WITNESS: RefCell<Option<Witness>> = const { RefCell::new(None) };
}

pub(crate) fn show(sight: Sight) {
    if let Some(witness) = WITNESS.with_borrow(Clone::clone) {
        witness(sight);
    }
}

/// The witness is shown all that happens on this thread until the result is dropped.
pub(crate) fn watch(witness: impl Fn(Sight) + 'static) -> Watching {
    WITNESS.set(Some(Rc::new(witness)));
    Watching
}

pub(crate) struct Watching;

impl Drop for Watching {
    fn drop(&mut self) {
        WITNESS.take();
    }
}
