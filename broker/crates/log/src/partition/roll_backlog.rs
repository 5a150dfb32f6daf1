//! The backlog of closed segments that the shard has yet to finish and delete.
//!
//! A closed segment costs a checkpoint, and later the deleter, several file operations, however
//! small it is. If either fell behind for good, retention would not bound disk use. So the disk
//! scheduler's back-pressure applies to rolls, but only to repeated ones: those of a log whose
//! previous segment still waits for a checkpoint.

use std::pin::pin;
use std::time::Duration;

use corelog_log_scheduler::ShardDisk;
use corelog_runtime::sleep;
use futures_util::future::{LocalBoxFuture, select};

use super::PartitionLog;
use crate::AppendError;

const MAX_BACKLOG_SEGMENTS: f64 = 512.0;
/// Finishing and deleting a segment takes about as long as this many fsyncs, and at least
/// [`MIN_SEGMENT_COST`].
const FSYNCS_PER_SEGMENT: u32 = 16;
const MIN_SEGMENT_COST: Duration = Duration::from_millis(50);

impl PartitionLog {
    /// Counts the roll that an append is about to make, and delays it if there is a backlog.
    pub(super) fn admit_roll(&self) -> LocalBoxFuture<'_, Result<(), AppendError>> {
        Box::pin(async move {
            let resources = &self.resources;
            let undeleted = self.shard_segments.removal.count_roll();
            if !self.state().has_unfinished_segments() {
                return Ok(());
            }
            let segments = undeleted + resources.checkpoints.count_repeated_roll();
            let cost = MIN_SEGMENT_COST.max(resources.disk.usual_fsync() * FSYNCS_PER_SEGMENT);
            let delay = ShardDisk::backpressure(segments as f64 / MAX_BACKLOG_SEGMENTS, cost);
            if delay.is_zero() {
                return Ok(());
            }
            let _pending = resources.progress.track_pending_append();
            select(pin!(sleep(delay)), pin!(resources.lifecycle.wait_stopped())).await;
            resources.check_running()?;
            match self.state().is_deleted() {
                true => Err(AppendError::Deleted),
                false => Ok(()),
            }
        })
    }
}
