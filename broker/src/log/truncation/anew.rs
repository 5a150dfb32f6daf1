//! Emptying a log, so that it begins anew: what a follower does whose leader no longer has what it needs.
//!
//! Three steps, each durable before the next. A crash leaves the log cut back, or empty where it ended, or
//! empty where it is to begin; never a part of its old records with a part missing.

use corelog_protocol::Offset;

use crate::log::RearrangeError;
use crate::log::partition::{LogState, PartitionLog};

impl PartitionLog {
    /// Deletes all records and forgets their producers and epochs; the log's start, its end and its high
    /// watermark are `offset` then, durably. Only between appends.
    ///
    /// The next batch must not begin before `offset`. Where the start of the log that is copied lies within
    /// a batch, begin with that batch, and [move the start](PartitionLog::advance_log_start) afterwards.
    ///
    /// # Errors
    /// As [`PartitionLog::truncate`]: `offset` must not lie before the batch that holds the log start.
    pub async fn start_anew_at(&self, offset: Offset) -> Result<(), RearrangeError> {
        let _permit = self.rearranging.acquire(1).await;
        self.state_mut().set_appending(true);
        let begun = self.empty_and_go_on_at(offset).await;
        self.state_mut().set_appending(false);
        begun
    }

    async fn empty_and_go_on_at(&self, offset: Offset) -> Result<(), RearrangeError> {
        let log_start = self.log_start_offset();
        let is_in_first_batch = offset < log_start
            && log_start < self.log_end_offset()
            && self.find_cut(log_start).await?.next_offset <= offset;
        let to = if is_in_first_batch { log_start } else { offset };
        let end = self.cut_back(to).await?;
        self.close_active();
        self.move_log_start(end).await?;
        self.go_on_at(offset, LogState::forget_all).await?;
        self.read_aheads.clear();
        match self.state().is_deleted() {
            true => Err(RearrangeError::Deleted),
            false => Ok(()),
        }
    }
}
