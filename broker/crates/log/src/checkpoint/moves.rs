//! The parts of a checkpoint that a move between shards needs. They write out no other log and free
//! no journal file, so their time does not depend on the shard's load.

use std::rc::Rc;

use corelog_runtime::sleep;

use super::pace::CheckpointPace;
use super::schedule::LAST_RETRY;
use super::{CheckpointError, Checkpointer, Scope};
use crate::LogFailure;
use crate::partition::PartitionLog;

impl Checkpointer {
    /// Completes the files of `logs` as a clean shutdown does, and takes them out of the open logs.
    /// Later checkpoints repeat their state. The caller holds their locks, and appends nothing.
    pub(crate) async fn detach(&self, mut logs: Vec<Rc<PartitionLog>>) -> Result<(), LogFailure> {
        let checkpoints = &self.resources.checkpoints;
        while !logs.is_empty() {
            // Before the lock: if the journal is full, this waits for a checkpoint.
            logs.iter().for_each(|log| log.request_fsync());
            for log in &logs {
                log.flush().await?;
            }
            let guard = checkpoints.lock().await;
            checkpoints.is_releasing.set(true);
            let detached = self.try_detach(&logs).await;
            checkpoints.is_releasing.set(false);
            drop(guard);
            self.is_done(detached).await?;
            logs.retain(|log| log.is_open());
        }
        Ok(())
    }

    /// Leaves a log open if it changes meanwhile, as by retention.
    async fn try_detach(&self, logs: &[Rc<PartitionLog>]) -> Result<(), CheckpointError> {
        let covered = self.resources.commit_queue.flush_allocated().await?;
        self.save_partial_blocks(logs).await?;
        let (scope, pace) = (Scope::Everything, CheckpointPace::unpaced(&self.resources));
        let written = self.write_out_all(logs.to_vec(), scope, &pace).await?;
        for (log, snapshot) in self.make_durable(written, covered, scope, &pace).await? {
            log.state_mut().checkpoint_written(snapshot);
            let state = log.state();
            let is_complete = !state.needs_checkpoint()
                && !state.is_queued()
                && state.journaled().group() == state.checkpointed().applied_sequence;
            drop(state);
            if is_complete {
                self.logs.detach(log.id());
                log.mark_deleted();
            }
        }
        Ok(())
    }

    /// Replaces the checkpoint by one that covers no more, and lists the shard's present partitions.
    pub(crate) async fn rewrite(&self) -> Result<(), LogFailure> {
        loop {
            self.resources.check_running()?;
            let guard = self.resources.checkpoints.lock().await;
            let replaced = self.replace_file(self.covered.get(), &[]).await;
            drop(guard);
            if self.is_done(replaced.map(drop)).await? {
                return Ok(());
            }
        }
    }

    /// Returns false, after a pause, if the disk is full and the step must be repeated.
    async fn is_done(&self, result: Result<(), CheckpointError>) -> Result<bool, LogFailure> {
        let resources = &self.resources;
        match result {
            Ok(()) => Ok(true),
            Err(CheckpointError::NoSpace { .. }) if resources.lifecycle.is_closing() => {
                Err(LogFailure::closed())
            }
            Err(CheckpointError::NoSpace { .. }) => {
                resources.disk_space.expedite_deletions();
                sleep(LAST_RETRY).await;
                Ok(false)
            }
            Err(CheckpointError::Ended(failure)) => {
                resources.fail(failure.clone());
                Err(failure)
            }
        }
    }
}
