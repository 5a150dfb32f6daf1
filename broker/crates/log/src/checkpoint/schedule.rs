//! Checkpoint scheduling, and retries on a full disk.
//!
//! A checkpoint starts in any of these cases:
//!
//! - Half of the journal's files are full, or `journal.checkpoint.bytes` have bypassed the journal.
//! - Small batches of four times the journal's size have bypassed it. Recovery reads those in full.
//! - There were 128 segment rolls, not counting each partition's first.
//! - Other work needs a checkpoint, such as retention, a truncation or the scrub.

use std::io;
use std::path::Path;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_runtime::sleep;
use futures_util::future::select;

use super::{CheckpointError, Checkpointer, Scope};
use crate::LogFailure;
use crate::canary::{Canary, is_planted};

/// Retry backoff on a full disk.
const RETRY: Duration = Duration::from_secs(1);
/// Retry backoff for the checkpoints that a shutdown or a move waits for.
pub(super) const LAST_RETRY: Duration = Duration::from_millis(200);

impl Checkpointer {
    /// Writes a checkpoint whenever one is requested, until the logs stop.
    pub(crate) async fn write_when_due(self: Rc<Self>) {
        let resources = &self.resources;
        let (checkpoints, lifecycle) = (&resources.checkpoints, &resources.lifecycle);
        loop {
            checkpoints.due().await;
            if lifecycle.is_stopped() {
                return;
            }
            let guard = checkpoints.lock().await;
            if checkpoints.last_is_written() && !is_planted(Canary::CheckpointAfterFinal) {
                return; // it happened while this task waited for the lock
            }
            let written = self.write(Scope::Changes).await;
            drop(guard);
            match written {
                Ok(()) => resources.disk_space.on_checkpoint_written(),
                Err(CheckpointError::NoSpace { path, source }) => {
                    resources.disk_space.expedite_deletions();
                    if lifecycle.close_timed_out() {
                        self.give_up(&path, &source).await;
                        return;
                    }
                    if !lifecycle.is_closing() {
                        resources.disk_space.on_checkpoint_disk_full(path);
                    }
                    select(pin!(sleep(RETRY)), pin!(lifecycle.wait_stopped())).await;
                    checkpoints.request_urgently();
                }
                Err(CheckpointError::Ended(failure)) => {
                    resources.fail(failure);
                    return;
                }
            }
        }
    }

    /// Writes the final checkpoint of a clean shutdown, which leaves nothing to replay and trims
    /// every segment. If the disk stays full, the logs stop without it.
    ///
    /// # Errors
    /// The logs have stopped.
    pub(crate) async fn write_last(&self) -> Result<(), LogFailure> {
        let resources = &self.resources;
        loop {
            resources.check_running()?;
            // If the journal is full, this waits for a background checkpoint.
            resources.commit_queue.flush_all().await?;
            let guard = resources.checkpoints.lock().await;
            let written = self.write(Scope::Everything).await;
            if written.is_ok() {
                resources.checkpoints.mark_last_written();
            }
            drop(guard);
            match written {
                Ok(()) => return Ok(()),
                Err(CheckpointError::NoSpace { path, source }) => {
                    resources.disk_space.expedite_deletions();
                    if resources.lifecycle.close_timed_out() {
                        self.give_up(&path, &source).await;
                    } else {
                        sleep(LAST_RETRY).await;
                    }
                }
                Err(CheckpointError::Ended(failure)) => return Err(failure),
            }
        }
    }

    /// Shuts down without the final checkpoint because the disk is full. The journal is kept.
    async fn give_up(&self, path: &Path, error: &io::Error) {
        let resources = &self.resources;
        // Groups that are already allocated need no more space. No caller is left to handle a failure.
        let _ended = resources.commit_queue.flush_allocated().await;
        if resources.lifecycle.is_stopped() {
            return;
        }
        tracing::warn!(
            shard = resources.shard.get(),
            path = %path.display(),
            "the disk is full, so this stop leaves no last checkpoint; nothing that was acknowledged at \
             `sync` or `written` is lost: the next start replays the journal, and needs some free space \
             for that"
        );
        let failure = LogFailure::new("checkpoint", path, error);
        resources.lifecycle.give_up(failure);
    }
}
