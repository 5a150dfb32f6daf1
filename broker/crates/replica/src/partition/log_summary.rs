//! How far a replica's log reaches, for an election that compares logs.

use corelog_protocol::{LeaderEpoch, Offset};
use corelog_types::Refusal;
use futures_util::future::LocalBoxFuture;

use super::Partition;

/// A log between two writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSummary {
    /// That of the replica's assignment. The log takes no write of an earlier epoch any more.
    pub leader_epoch: LeaderEpoch,
    pub log_end_offset: Offset,
    /// In order, each with the offset at which it begins. The last one has no record if it begins at the log end:
    /// this replica has led in it. A restart may forget such an epoch.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
}

impl Partition {
    /// Waits for the append or the truncation that is under way, if any. While the partition has no leader, the
    /// answer stays true.
    ///
    /// # Errors
    /// The role has changed meanwhile, the partition is closed, or its log has failed during the wait.
    #[doc(hidden)]
    pub fn log_summary(&self) -> LocalBoxFuture<'_, Result<LogSummary, Refusal>> {
        Box::pin(async move {
            let shared = &self.shared;
            let tenure = shared.replica.borrow().tenure();
            shared
                .wait_until(tenure, || !shared.is_writing.get())
                .await?;
            Ok(shared.with_leader_epochs(|log| LogSummary {
                leader_epoch: log.current,
                log_end_offset: log.log_end,
                epochs: log.written.to_vec(),
            }))
        })
    }
}
