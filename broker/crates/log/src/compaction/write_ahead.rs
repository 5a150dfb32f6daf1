//! What must be durable before a cleaned segment replaces its sources.

use std::pin::pin;
use std::time::Duration;

use corelog_protocol::Offset;
use corelog_runtime::timeout;

use super::Compaction;
use super::stop::Stop;
use crate::canary::{Canary, is_planted};
use crate::partition::PartitionLog;
use crate::segments::{FirstCrc, Segment};

/// How often the wait for the checkpoint looks whether it is to end.
const LOOK_EVERY: Duration = Duration::from_millis(100);

impl Compaction {
    /// Waits for a checkpoint that says that tombstones below `end` may be gone, unless the last one does.
    ///
    /// A follower that was away still has the value that the tombstone deleted. It is copied anew if it ends
    /// below the last one dropped, so no crash may take that offset and leave the segment without its tombstone.
    pub(super) async fn announce_dropped(
        &self,
        log: &PartitionLog,
        end: Offset,
    ) -> Result<(), Stop> {
        log.note_dropped_tombstones(end);
        let is_durable = log.state().checkpointed().dropped_tombstones_end >= end;
        if is_durable || is_planted(Canary::TombstoneDroppedUnannounced) {
            return Ok(());
        }
        self.checkpoint(log).await
    }

    /// Waits for a checkpoint by which `first` may also begin with a batch of the `cleaned` CRC, if that is news.
    pub(super) async fn announce_first_crc(
        &self,
        log: &PartitionLog,
        first: &Segment,
        cleaned: u32,
    ) -> Result<(), Stop> {
        let Some(known) = first.first_crc.get().filter(|it| it.written != cleaned) else {
            return Ok(());
        };
        first.first_crc.set(Some(FirstCrc { cleaned, ..known }));
        log.state_mut().include_in_checkpoint();
        self.checkpoint(log).await
    }

    async fn checkpoint(&self, log: &PartitionLog) -> Result<(), Stop> {
        let mut checkpoint = pin!(self.resources.checkpoints.anew());
        // On a full disk the checkpoint may wait for a deletion that waits for this compaction.
        while !self.is_over(log) {
            if let Ok(written) = timeout(LOOK_EVERY, &mut checkpoint).await {
                return written.map_err(|_| Stop::Ended);
            }
            if let Some(path) = self.resources.disk_room.missing_for_checkpoint() {
                return Err(Stop::DiskFull(path));
            }
        }
        Err(Stop::Ended)
    }
}
