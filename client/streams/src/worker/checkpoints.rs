//! When a worker has the state thread write its stores' committed changes to their files.

use std::sync::Arc;

use tokio::time::Instant;

use super::Worker;
use crate::error::{StreamsError, joined};
use crate::state::{self, StateStore};

/// As much again may be in the checkpoint that is being written.
const MAX_UNWRITTEN_BYTES: usize = 64 << 20;

impl Worker {
    pub(super) fn checkpoint_if_due(&mut self) -> Result<(), StreamsError> {
        while let Some(result) = self.checkpoints.try_join_next() {
            joined(result)?;
        }
        if self.checkpoints.is_empty() && Instant::now() >= self.next_checkpoint {
            self.checkpoint_all();
        }
        Ok(())
    }

    /// Waits for the disk if it is behind. Called between transactions, so that none times out.
    pub(super) async fn limit_unwritten(&mut self) -> Result<(), StreamsError> {
        if self.is_at_limit() {
            self.finish_checkpoints().await?;
        }
        if self.is_at_limit() {
            self.checkpoint_all();
        }
        Ok(())
    }

    pub(super) async fn finish_checkpoints(&mut self) -> Result<(), StreamsError> {
        while let Some(result) = self.checkpoints.join_next().await {
            joined(result)?;
        }
        Ok(())
    }

    pub(super) fn checkpoint(&mut self, stores: Vec<Arc<StateStore>>) {
        if !stores.is_empty() {
            self.checkpoints
                .spawn_on(state::checkpoint(stores), &self.instance.state_thread);
        }
    }

    fn checkpoint_all(&mut self) {
        self.checkpoint(self.stores().cloned().collect());
        self.next_checkpoint = Instant::now() + self.instance.settings.checkpoint_interval;
    }

    fn is_at_limit(&self) -> bool {
        self.stores().map(|it| it.unwritten_bytes()).sum::<usize>() >= MAX_UNWRITTEN_BYTES
    }

    fn stores(&self) -> impl Iterator<Item = &Arc<StateStore>> {
        self.active.values().flat_map(|it| it.stores.values())
    }
}
