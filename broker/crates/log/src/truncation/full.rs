//! Full truncation, like Kafka's `truncateFullyAndStartAt`: for a follower whose leader no longer
//! has the records that it needs.
//!
//! Three steps, each durable before the next. A crash leaves the log truncated, empty at its old
//! end, or empty at the new offset, but never with a hole. Truncation comes first, because
//! everything below the log start offset counts as committed.

use std::time::Duration;

use corelog_protocol::Offset;
use futures_util::future::LocalBoxFuture;

use super::LogHistory;
use crate::partition::{LogState, PartitionLog};
use crate::{LogFailure, RearrangeError};

impl PartitionLog {
    /// Durably deletes all records, producer state, epochs and the dropped tombstone offset. The
    /// log start offset, log end offset and high watermark become `offset`, which may be higher or
    /// lower. No append may be running.
    ///
    /// The next batch must not start before `offset`. If the leader's log start offset is inside a
    /// batch, pass that batch's base offset and [advance the
    /// start](PartitionLog::advance_log_start) afterwards.
    ///
    /// # Errors
    /// The log directory has stopped, the partition was deleted, or the truncation point could not
    /// be read.
    pub fn start_anew_at(&self, offset: Offset) -> LocalBoxFuture<'_, Result<(), RearrangeError>> {
        self.start_anew_after(LogHistory::default(), offset)
    }

    /// Like [`PartitionLog::start_anew_at`], but the same checkpoint gives the log a `history` that
    /// [precedes](LogHistory::precedes) `offset`.
    #[doc(hidden)]
    pub fn start_anew_after(
        &self,
        history: LogHistory,
        offset: Offset,
    ) -> LocalBoxFuture<'_, Result<(), RearrangeError>> {
        Box::pin(async move {
            let _permit = self.segments_lock.acquire(1).await;
            self.state_mut().set_appending(true);
            let begun = self.truncate_fully_and_start_at(offset, history).await;
            self.state_mut().set_appending(false);
            self.clamp_requested_fsync();
            begun
        })
    }

    async fn truncate_fully_and_start_at(
        &self,
        offset: Offset,
        history: LogHistory,
    ) -> Result<(), RearrangeError> {
        let end = self
            .truncate_to(offset.max(self.log_start_offset()))
            .await?;
        self.close_active();
        self.move_log_start(end).await?;
        if offset < end {
            self.remove_closed_segments().await?;
            self.compacted_only_below(offset).await?;
        }
        let begin = |state: &mut LogState| {
            state.forget_all();
            state.inherit(history.epochs, &history.producers);
        };
        self.skip_to_offset(offset, begin).await?;
        self.resources.producers.add(self.state().producers().len());
        self.read_aheads.clear();
        if self.state().is_deleted() {
            return Err(RearrangeError::Deleted);
        }
        self.rewrite_epochs_file().await;
        Ok(())
    }

    /// Durably frees the file names of an empty log's closed segments, because their offsets will
    /// be reused.
    async fn remove_closed_segments(&self) -> Result<(), RearrangeError> {
        let (resources, dir) = (&self.resources, self.dir());
        self.flush().await?;
        // After a checkpoint, recovery no longer needs them.
        resources.checkpoints.force().await?;
        let removal = &self.shard_segments.removal;
        let _lists = self.lock_txn_indexes().await;
        let _in_use = self.use_directory().ok_or(RearrangeError::Deleted)?;
        while let Some(segment) = self.state_mut().take_segment_below_start() {
            removal.schedule_deletion(segment, Duration::ZERO);
        }
        let _paused = removal.pause_deletions().await;
        let removed = async {
            removal.rename_retired_in(dir).await?;
            resources.storage.sync_dir(dir).await
        };
        removed.await.map_err(|error| {
            let failure = LogFailure::new("removal", dir, &error);
            resources.fail(failure.clone());
            failure.into()
        })
    }
}
