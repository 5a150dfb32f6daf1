//! What must be durable before a cleaned segment replaces its sources.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::Offset;

use super::Compaction;
use super::stop::Stop;
use crate::log::canary::{Canary, is_planted};
use crate::log::partition::{PartitionLog, first_dirty};
use crate::log::segments::Segment;
use crate::runtime::timeout;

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

    /// Keeps a start from expecting the old first batch in the `size` bytes that replace `sources`.
    ///
    /// A start takes a segment for rewritten if its folder has a `cleaner-offset-checkpoint`, and the segment has
    /// another length than the manifest says or replaces several. Nearly every rewrite shrinks or merges. Before any
    /// other, a checkpoint drops the CRC of the first batch.
    pub(super) async fn announce_rewrite(
        &self,
        log: &PartitionLog,
        sources: &[Rc<Segment>],
        size: u64,
    ) -> Result<(), Stop> {
        let nobody_cuts = log.rearranging.acquire(1).await;
        if !log.state().still_has(sources) {
            return Err(Stop::Ended);
        }
        let created = first_dirty::create_if_missing(&self.resources.storage, log.folder()).await;
        created.map_err(|error| Stop::failed("write", log.folder(), &error))?;
        let (first, others) = (&sources[0], &sources[1..]);
        if size < first.size() || others.iter().any(|it| it.size() > 0) {
            return Ok(());
        }
        first.first_crc.set(None);
        log.state_mut().include_in_checkpoint();
        drop(nobody_cuts);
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
