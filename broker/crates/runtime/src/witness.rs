//! What a broker shows of its insides to a test that watches on its thread, at the moment at which it happens.
//! Only test builds have this module, and the lines that call it.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use corelog_protocol::record::BatchView;
use corelog_protocol::{BrokerId, LeaderEpoch, Offset};

use crate::log::{PartitionLog, TopicPartition};
use crate::metadata::MetadataImage;
use crate::partition::Marks;

pub(crate) enum Sight {
    /// A start has found this image on its own disk.
    Opened(Arc<MetadataImage>),
    /// A shard acts on this image.
    Applied(Arc<MetadataImage>),
    /// A shard gives a partition a role: it leads in this epoch, or does not lead.
    Role(TopicPartition, Option<LeaderEpoch>),
    /// A replica's marks may have moved; nobody was answered by them yet. It `leads` once its epoch has begun.
    Marks {
        log: Rc<PartitionLog>,
        marks: Marks,
        /// Only a start up to this is told to readers.
        told_start: Offset,
        leads: bool,
    },
    /// A log takes a batch, from a producer or from its leader.
    Batch(SeenBatch),
    /// A log ends earlier than it did.
    Cut,
    /// The node takes itself for the elected leader of this term.
    LeadsTerm(u64),
    /// These vote, by the committed entry with this index; no change is under way.
    Voters(u64, BTreeSet<BrokerId>),
    /// The node has taken over the leader's snapshot.
    SnapshotInstalled,
}

pub(crate) struct SeenBatch {
    /// The name of its partition's folder.
    pub(crate) folder: String,
    pub(crate) base_offset: Offset,
    pub(crate) leader_epoch: Option<LeaderEpoch>,
    pub(crate) crc: u32,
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

/// Shows a batch that goes to this segment, where it has that offset, and that epoch or its own.
pub(crate) fn show_batch(
    segment: &Path,
    batch: &BatchView<'_>,
    base_offset: Offset,
    epoch: Option<LeaderEpoch>,
) {
    if WITNESS.with_borrow(Option::is_some)
        && let Some(folder) = segment.parent().and_then(Path::file_name)
    {
        show(Sight::Batch(SeenBatch {
            folder: folder.to_string_lossy().into_owned(),
            base_offset,
            leader_epoch: epoch.or(batch.partition_leader_epoch()),
            crc: batch.header().crc.get(),
        }));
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
