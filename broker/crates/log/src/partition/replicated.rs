//! What a log keeps because there are other copies of it: leader epochs, the high watermark, and how far
//! compaction has dropped tombstones (`broker/docs/decisions/0022-what-a-log-keeps-for-its-replica.md`).

use std::path::PathBuf;

use corelog_protocol::{LeaderEpoch, Offset};

use super::PartitionLog;
use super::folder::{EPOCH_CHECKPOINT, encode_epochs};
use crate::canary::{Canary, is_planted};

impl PartitionLog {
    /// Looks at the leader epochs of the log, in order, each with the offset at which it begins. The last
    /// one may have no record: see [`PartitionLog::note_epoch`].
    pub fn with_epochs<T>(&self, look: impl FnOnce(&[(LeaderEpoch, Offset)]) -> T) -> T {
        look(self.state().epochs())
    }

    /// The path of its `leader-epoch-checkpoint`, and what belongs there.
    pub(crate) fn epochs_file(&self) -> (PathBuf, Vec<u8>) {
        let text = self.with_epochs(encode_epochs);
        (self.folder().join(EPOCH_CHECKPOINT), text.into_bytes())
    }

    /// A leader takes over: its epoch begins at the log end, unless the log knows one as high. Nothing is
    /// written for that. As long as the epoch has no record, a restart may forget it, and the next epoch,
    /// a copied batch and a truncation to its offset do.
    pub fn note_epoch(&self, epoch: LeaderEpoch) {
        if !is_planted(Canary::EpochNotNoted) {
            self.state_mut().lead_in(epoch);
        }
    }

    /// Everything below is committed. It lies between the log's start and its end. After a clean stop it is
    /// what it was; after a crash it is that of the last checkpoint, which may be lower.
    #[inline]
    pub fn high_watermark(&self) -> Offset {
        self.state().high_watermark()
    }

    /// Raises the high watermark, to the log end at most. Only a truncation lowers it. Once this was called,
    /// nothing at or behind the mark is deleted or compacted.
    #[inline]
    pub fn set_high_watermark(&self, to: Offset) {
        self.state_mut().raise_high_watermark(to);
    }

    /// The offset behind the last tombstone, or marker of a transaction, that compaction has dropped. A copy
    /// that ends below it would never learn of that, and must be made anew. It survives every crash.
    pub fn dropped_tombstones_end(&self) -> Offset {
        self.state().dropped_tombstones_end()
    }

    /// Raises [`PartitionLog::dropped_tombstones_end`] to that of the log that this one is a copy of. It is
    /// durable before a batch from below it is appended.
    pub fn note_dropped_tombstones(&self, end: Offset) {
        self.state_mut().note_dropped_tombstones(end);
    }
}
