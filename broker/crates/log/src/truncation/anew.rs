//! Emptying a log, so that it begins anew: what a follower does whose leader no longer has what it needs.
//!
//! Three steps, each durable before the next. A crash leaves the log cut back, or empty where it ended, or
//! empty where it is to begin; never a part of its old records with a part missing. The cut comes first, for
//! whatever lies below a log's start counts as committed.

use std::time::Duration;

use corelog_protocol::Offset;
use futures_util::future::LocalBoxFuture;

use crate::partition::{LogState, PartitionLog};
use crate::{LogFailure, RearrangeError};

impl PartitionLog {
    /// Deletes all records and forgets their producers, epochs and dropped tombstones; the log's start, its
    /// end and its high watermark are `offset` then, durably, be that higher or lower. Only between appends.
    ///
    /// The next batch must not begin before `offset`. Where the start of the log that is copied lies within
    /// a batch, begin with that batch, and [move the start](PartitionLog::advance_log_start) afterwards.
    ///
    /// # Errors
    /// The log directory has stopped, the partition was deleted, or the place of the cut could not be read.
    pub fn start_anew_at(&self, offset: Offset) -> LocalBoxFuture<'_, Result<(), RearrangeError>> {
        Box::pin(async move {
            let _permit = self.rearranging.acquire(1).await;
            self.state_mut().set_appending(true);
            let begun = self.empty_and_go_on_at(offset).await;
            self.state_mut().set_appending(false);
            self.limit_asked_flush();
            begun
        })
    }

    async fn empty_and_go_on_at(&self, offset: Offset) -> Result<(), RearrangeError> {
        let end = self.cut_back(offset.max(self.log_start_offset())).await?;
        self.close_active();
        self.move_log_start(end).await?;
        if offset < end {
            self.remove_closed_segments().await?;
            self.compacted_only_below(offset).await?;
        }
        self.go_on_at(offset, LogState::forget_all).await?;
        self.read_aheads.clear();
        if self.state().is_deleted() {
            return Err(RearrangeError::Deleted);
        }
        self.rewrite_epochs_file().await;
        Ok(())
    }

    /// Of an empty log that will have their offsets again: their names must be free, durably.
    async fn remove_closed_segments(&self) -> Result<(), RearrangeError> {
        let (resources, folder) = (&self.resources, self.folder());
        self.flush().await?;
        // No replay asks for them then.
        resources.checkpoints.anew().await?;
        let removal = &self.shard_segments.removal;
        let _lists = self.hold_lists().await;
        while let Some(segment) = self.state_mut().take_segment_below_start() {
            removal.retire(segment, Duration::ZERO);
        }
        let _at_rest = removal.at_rest().await;
        if self.state().is_deleted() {
            return Err(RearrangeError::Deleted);
        }
        let removed = async {
            removal.rename_retired_in(folder).await?;
            resources.storage.sync_dir(folder).await
        };
        removed.await.map_err(|error| {
            let failure = LogFailure::new("removal", folder, &error);
            resources.fail(failure.clone());
            failure.into()
        })
    }
}
