//! Back-pressure on appends that close segments faster than the shard finishes and deletes them.
//!
//! A closed segment costs a checkpoint, and later the deleter, several file operations, however
//! small it is. If either fell behind for good, retention would not bound disk use. So rolls are
//! delayed in proportion to the backlog. Only repeated rolls are: those of a log whose previous
//! segment still waits for a checkpoint.

use std::pin::pin;
use std::time::Duration;

use corelog_runtime::sleep;
use futures_util::future::select;

use super::PartitionLog;
use crate::AppendError;

/// A repeated roll waits a millisecond for each segment of backlog beyond this.
const MAX_UNTHROTTLED_BACKLOG: usize = 256;

impl PartitionLog {
    /// Counts the roll that an append is about to make, and delays it if there is a backlog.
    pub(super) async fn throttle_roll(&self) -> Result<(), AppendError> {
        let resources = &self.resources;
        let undeleted = self.shard_segments.removal.count_roll();
        if !self.state().has_unfinished_segments() {
            return Ok(());
        }
        let backlog = undeleted + resources.checkpoints.count_repeated_roll();
        if backlog <= MAX_UNTHROTTLED_BACKLOG {
            return Ok(());
        }
        let delay = Duration::from_millis((backlog - MAX_UNTHROTTLED_BACKLOG) as u64);
        let _pending = resources.progress.track_pending_append();
        select(pin!(sleep(delay)), pin!(resources.lifecycle.wait_stopped())).await;
        resources.check_running()?;
        match self.state().is_deleted() {
            true => Err(AppendError::Deleted),
            false => Ok(()),
        }
    }
}
