//! State that must be checkpointed before a cleaned segment replaces its sources.

use std::pin::pin;
use std::time::Duration;

use corelog_protocol::Offset;
use corelog_runtime::timeout;

use super::Compaction;
use super::error::CleanerError;
use crate::canary::{Canary, is_planted};
use crate::partition::PartitionLog;
use crate::segments::{FirstCrc, Segment};

/// How often a wait for a checkpoint checks for cancellation.
const CANCEL_POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Compaction {
    /// Ensures that a durable checkpoint records that tombstones below `end` may be gone.
    ///
    /// A follower whose log ends below that offset may still hold a deleted value and must be
    /// replicated from scratch. So the offset must be durable before the tombstone is removed.
    pub(super) async fn persist_dropped_tombstones(
        &self,
        log: &PartitionLog,
        mut end: Offset,
    ) -> Result<(), CleanerError> {
        // Markers do not expire in offset order, and an interrupted copy must notice every drop.
        if end > Offset::ZERO && !log.compaction.is_dropping_tombstones.replace(true) {
            end = end.max(Offset::new(log.dropped_tombstones_end().get() + 1));
        }
        log.note_dropped_tombstones(end);
        let is_durable = log.state().checkpointed().dropped_tombstones_end >= end;
        if is_durable || is_planted(Canary::TombstoneDroppedUnannounced) {
            return Ok(());
        }
        self.checkpoint(log).await
    }

    /// If compaction changes the CRC of the first batch of `first`, waits for a checkpoint that
    /// accepts both the old CRC and `cleaned`.
    pub(super) async fn persist_first_crc(
        &self,
        log: &PartitionLog,
        first: &Segment,
        cleaned: u32,
    ) -> Result<(), CleanerError> {
        let Some(known) = first.first_crc.get().filter(|it| it.written != cleaned) else {
            return Ok(());
        };
        first.first_crc.set(Some(FirstCrc { cleaned, ..known }));
        log.state_mut().include_in_checkpoint();
        self.checkpoint(log).await
    }

    async fn checkpoint(&self, log: &PartitionLog) -> Result<(), CleanerError> {
        let mut checkpoint = pin!(self.resources.checkpoints.force());
        // On a full disk the checkpoint may wait for a deletion that waits for this compaction.
        while !self.is_over(log) {
            if let Ok(written) = timeout(CANCEL_POLL_INTERVAL, &mut checkpoint).await {
                return written.map_err(|_| CleanerError::Ended);
            }
            if let Some(path) = self.resources.disk_space.blocked_checkpoint_path() {
                return Err(CleanerError::DiskFull(path));
            }
        }
        Err(CleanerError::Ended)
    }
}
