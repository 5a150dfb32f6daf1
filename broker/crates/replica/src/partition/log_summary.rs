//! A replica's log end offset and epoch history, for elections that compare logs.

use corelog_protocol::{LeaderEpoch, Offset};
use corelog_types::ApiError;
use futures_util::future::LocalBoxFuture;

use super::Partition;

/// A snapshot of a log, taken while no write is in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSummary {
    /// The replica's current leader epoch. The log accepts no more writes from earlier epochs.
    pub leader_epoch: LeaderEpoch,
    pub log_end_offset: Offset,
    /// Epochs in order, with their start offsets. The last is empty if it starts at the log end
    /// offset, which means that this replica led in it. A restart may forget such an epoch.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
}

impl Partition {
    /// Waits for any append or truncation in progress. The result stays valid while the partition
    /// has no leader.
    ///
    /// # Errors
    /// The role changed, the partition was closed, or its log failed during the wait.
    #[doc(hidden)]
    pub fn log_summary(&self) -> LocalBoxFuture<'_, Result<LogSummary, ApiError>> {
        Box::pin(async move {
            let inner = &self.inner;
            let role_generation = inner.replica.borrow().role_generation();
            inner
                .wait_until(role_generation, || !inner.is_writing.get())
                .await?;
            Ok(inner.with_leader_epochs(|log| LogSummary {
                leader_epoch: log.current,
                log_end_offset: log.log_end,
                epochs: log.written.to_vec(),
            }))
        })
    }
}
