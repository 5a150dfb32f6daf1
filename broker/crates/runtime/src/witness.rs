//! Test hooks: the broker reports internal events synchronously to an observer on the same thread.
//! Release builds do not emit them.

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
    /// Startup has loaded this image from the local disk.
    Opened(Arc<MetadataImage>),
    /// A shard applies this image.
    Applied(Arc<MetadataImage>),
    /// A replica becomes the leader in this epoch, or a non-leader (`None`).
    Role(TopicPartition, Option<LeaderEpoch>),
    /// A replica's offsets may have changed. Emitted before any response depends on them. `leads`
    /// is true once its leader epoch has begun.
    Marks {
        log: Rc<PartitionLog>,
        marks: Marks,
        /// The highest log start offset that may be reported to consumers.
        told_start: Offset,
        leads: bool,
    },
    /// A log appends a batch from a producer or from its leader.
    Batch(SeenBatch),
    /// A log was truncated.
    Cut,
    /// The node considers itself the Raft leader of this term.
    LeadsTerm(u64),
    /// The voter set as of the committed entry at this index, with no change in progress.
    Voters(u64, BTreeSet<BrokerId>),
    /// The node has installed the Raft leader's snapshot.
    SnapshotInstalled,
}

pub(crate) struct SeenBatch {
    /// The name of the partition's directory.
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

/// Reports a batch appended to `segment` at `base_offset`. `epoch` overrides the batch's own leader
/// epoch.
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

/// Installs an observer on this thread until the guard is dropped.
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
