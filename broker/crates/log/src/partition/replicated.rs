//! A log's replication state: leader epochs, the high watermark, and how far compaction has dropped
//! tombstones (`broker/docs/decisions/0022-replication-state-costs-an-append-no-io.md`).
//!
//! A follower durably adopts its leader's end of dropped tombstones before it appends below that
//! offset. Until its copy has passed that offset, it starts over if a new leader has a different
//! one, or if a restart or leader change finds the copy inside a transaction.

use std::path::PathBuf;

use corelog_protocol::{LeaderEpoch, Offset};

use super::directory::{EPOCH_CHECKPOINT, encode_epochs};
use super::{PartitionLog, Provenance};
use crate::canary::{Canary, is_planted};

impl PartitionLog {
    /// Calls `look` with the leader epochs and their start offsets, in order. The last epoch may
    /// have no records; see [`PartitionLog::note_epoch`].
    pub fn with_epochs<T>(&self, look: impl FnOnce(&[(LeaderEpoch, Offset)]) -> T) -> T {
        look(self.state().epochs())
    }

    /// The path and the contents of the log's `leader-epoch-checkpoint`.
    pub(crate) fn epochs_file(&self) -> (PathBuf, Vec<u8>) {
        let text = self.with_epochs(encode_epochs);
        (self.dir().join(EPOCH_CHECKPOINT), text.into_bytes())
    }

    /// Starts a leader epoch at the log end offset, unless the log already has an equal or higher
    /// one. Does no I/O. An epoch without records may be lost in a restart, and is dropped by the
    /// next epoch, a follower append or a truncation to its start offset.
    pub fn note_epoch(&self, epoch: LeaderEpoch) {
        if !is_planted(Canary::EpochNotNoted) {
            self.state_mut().assign_leader_epoch(epoch);
        }
    }

    /// The high watermark, between the log start and end offsets. It survives a clean shutdown.
    /// After a crash it is that of the last checkpoint, which may be lower.
    #[inline]
    pub fn high_watermark(&self) -> Offset {
        self.state().high_watermark()
    }

    /// Raises the high watermark, capped at the log end offset. Only truncation lowers it. After
    /// the first call, nothing at or above it is deleted or compacted.
    #[inline]
    pub fn set_high_watermark(&self, to: Offset) {
        self.state_mut().raise_high_watermark(to);
    }

    /// The offset after the last tombstone or transaction marker that compaction has dropped. A
    /// follower whose log ends below it would miss that record, and must be replicated from
    /// scratch. Survives crashes. Every compaction that drops one raises it, by one if necessary.
    pub fn dropped_tombstones_end(&self) -> Offset {
        // An old repair raised it in any log. Followers must keep what that repair gave up.
        let is_by_repair = self.completeness.provenance.get() == Provenance::RepairedWithoutMark
            && !self.may_be_compacted();
        match is_by_repair {
            true => Offset::ZERO,
            false => self.state().dropped_tombstones_end(),
        }
    }

    /// Raises [`PartitionLog::dropped_tombstones_end`] to the leader's value. It becomes durable
    /// before any batch below it is appended.
    pub fn note_dropped_tombstones(&self, end: Offset) {
        self.state_mut().note_dropped_tombstones(end);
    }
}
