//! When checkpoints are written, and what becomes of one that finds the disk full.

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

/// How long a checkpoint waits for room on the disk before it tries again.
const RETRY: Duration = Duration::from_secs(1);
/// The same for the last one, for which somebody waits.
const LAST_RETRY: Duration = Duration::from_millis(200);

impl Checkpointer {
    /// Writes a checkpoint whenever one is asked for, until the logs end.
    pub(crate) async fn write_when_due(self: Rc<Self>) {
        let resources = &self.resources;
        let (checkpoints, end) = (&resources.checkpoints, &resources.end);
        loop {
            checkpoints.due().await;
            if end.has_come() {
                return;
            }
            let turn = checkpoints.turn().await;
            if checkpoints.last_is_written() && !is_planted(Canary::CheckpointBehindTheLast) {
                return; // while this waited
            }
            let written = self.write(Scope::Changes).await;
            drop(turn);
            match written {
                Ok(()) => resources.disk_room.checkpoint_found_room(),
                Err(CheckpointError::NoSpace { path, source }) => {
                    resources.disk_room.hurry();
                    if end.is_out_of_patience() {
                        self.give_up(&path, &source).await;
                        return;
                    }
                    if !end.is_closing() {
                        resources.disk_room.checkpoint_refused(path);
                    }
                    select(pin!(sleep(RETRY)), pin!(end.comes())).await;
                    checkpoints.ask();
                }
                Err(CheckpointError::Ended(failure)) => {
                    resources.fail(failure);
                    return;
                }
            }
        }
    }

    /// The checkpoint of a clean stop: nothing is left to replay and every segment has its exact
    /// length. None follows it. On a disk that stays full the logs end without.
    ///
    /// # Errors
    /// The logs have ended.
    pub(crate) async fn write_last(&self) -> Result<(), LogFailure> {
        let resources = &self.resources;
        loop {
            resources.check()?;
            // Where the journal is full, this waits for the checkpoints of the background.
            resources.commits.flush_all().await?;
            let turn = resources.checkpoints.turn().await;
            let written = self.write(Scope::Everything).await;
            if written.is_ok() {
                resources.checkpoints.none_may_follow();
            }
            drop(turn);
            match written {
                Ok(()) => return Ok(()),
                Err(CheckpointError::NoSpace { path, source }) => {
                    resources.disk_room.hurry();
                    if resources.end.is_out_of_patience() {
                        self.give_up(&path, &source).await;
                    } else {
                        sleep(LAST_RETRY).await;
                    }
                }
                Err(CheckpointError::Ended(failure)) => return Err(failure),
            }
        }
    }

    /// Ends a clean stop that finds no room for its last checkpoint. The journal stays as it is.
    async fn give_up(&self, path: &Path, error: &io::Error) {
        let resources = &self.resources;
        // What has its place in the journal needs no more room. Nobody is left to be told of a failure.
        let _ended = resources.commits.flush_placed().await;
        if resources.end.has_come() {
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
        resources.end.give_up(failure);
    }
}
