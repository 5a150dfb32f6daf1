//! Advancing the log start offset and rolling idle segments.
//!
//! Both are journal entries, ordered after the log's earlier appends. A new log start offset
//! becomes visible only once it is fsynced, so it never moves back. A segment below it is deleted
//! only when a durable checkpoint is past that segment, so that recovery does not need it.

use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_runtime::unix_millis;
use futures_util::future::LocalBoxFuture;

use super::PartitionLog;
use crate::RearrangeError;
use crate::canary::{Canary, is_planted};
use crate::segments::Segment;

/// A summary of one segment, for retention and compaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentOverview {
    /// The offset in the segment's file name.
    pub base_offset: Offset,
    /// Every offset in it is below this one.
    pub end_offset: Offset,
    /// Bytes, those still in memory included.
    pub size_bytes: u64,
    /// No more appends.
    pub is_closed: bool,
}

impl PartitionLog {
    /// The segments, oldest first. The last one is active.
    pub fn segments(&self) -> Vec<SegmentOverview> {
        let state = self.state();
        let ends = state.segments().keys().skip(1).copied();
        let ends = ends.chain([state.log_end()]);
        let overview = |(segment, end_offset): (&Rc<Segment>, Offset)| SegmentOverview {
            base_offset: segment.base_offset(),
            end_offset,
            size_bytes: segment.size(),
            is_closed: segment.is_sealed(),
        };
        state.segments().values().zip(ends).map(overview).collect()
    }

    /// The largest timestamp of the records in the segment that begins at `base_offset`; `None` if
    /// there is no such segment, or no record in it has a timestamp. Reads an index file the first
    /// time.
    pub async fn largest_timestamp(&self, base_offset: Offset) -> Option<i64> {
        let segment = self.state().segments().get(&base_offset).cloned()?;
        let indexes = &self.shard_segments.indexes;
        indexes.largest_timestamp(&segment).await
    }

    /// Like [`PartitionLog::largest_timestamp`], or else the time of the segment's last append.
    #[doc(hidden)]
    pub async fn newest_time(&self, base_offset: Offset) -> Option<i64> {
        let segment = self.state().segments().get(&base_offset).cloned()?;
        self.shard_segments.indexes.newest_time(&segment).await
    }

    /// The time of the segment's last append, in milliseconds since 1970.
    #[doc(hidden)]
    pub async fn last_append_time(&self, base_offset: Offset) -> Option<i64> {
        let segment = self.state().segments().get(&base_offset).cloned()?;
        self.shard_segments.indexes.last_append_time(&segment).await
    }

    /// Durably advances the log start offset to `to`, capped at the [high
    /// watermark](PartitionLog::set_high_watermark) if one was set, and returns the resulting
    /// offset. Segments entirely below it are deleted later, including the active one if all its
    /// records are.
    ///
    /// # Errors
    /// The log directory has stopped, the partition was deleted, or `to` is beyond the log end
    /// offset.
    pub fn advance_log_start(
        &self,
        to: Offset,
    ) -> LocalBoxFuture<'_, Result<Offset, RearrangeError>> {
        Box::pin(async move {
            let _permit = self.segments_lock.acquire(1).await;
            self.resources.check_running()?;
            let (log_start, log_end) = (self.log_start_offset(), self.log_end_offset());
            if to > log_end {
                return Err(RearrangeError::OutOfRange {
                    asked: to,
                    log_start,
                    log_end,
                });
            }
            let to = to.min(self.state().removable_end());
            if to == log_end {
                self.roll_idle();
            }
            self.move_log_start(to).await
        })
    }

    /// Advances the log start offset regardless of the high watermark. The caller holds
    /// `segments_lock`.
    pub(crate) async fn move_log_start(&self, to: Offset) -> Result<Offset, RearrangeError> {
        assert!(
            self.segments_lock.available() == 0,
            "the segment list is locked"
        );
        {
            let mut state = self.state_mut();
            let log_start = state.log_start();
            if to <= log_start {
                return Ok(log_start);
            }
            if state.is_deleted() {
                return Err(RearrangeError::Deleted);
            }
            state.request_log_start(to);
            self.enqueue_commit(&mut state, 0);
        }
        if is_planted(Canary::LogStartNotAwaited) {
            return Ok(to);
        }
        self.flush_until(|state| state.journaled().log_start() >= to)
            .await?;
        let has_segments_below_start = self.state().has_segments_below_start();
        if has_segments_below_start && self.resources.disk_space.is_scarce() {
            // Deleting the segments needs a checkpoint, and appends need their space now.
            self.resources.checkpoints.request_urgently();
        }
        let state = self.state();
        if state.is_deleted() {
            return Err(RearrangeError::Deleted);
        }
        Ok(state.log_start())
    }

    /// Rolls the active segment if it is older than `segment.ms` and no append is running. Returns
    /// whether it rolled.
    pub fn roll_if_due(&self) -> LocalBoxFuture<'_, bool> {
        Box::pin(async move {
            let active = self.active_segment();
            if active.has_unknown_age() {
                active.first_timestamp(&self.resources.storage).await;
            }
            let is_due = self.state().active_is_too_old(unix_millis());
            is_due && self.roll_idle()
        })
    }

    /// Closes the active segment, if it holds anything and nothing is being appended.
    pub fn roll_idle(&self) -> bool {
        let is_idle = {
            let state = self.state();
            state.active().size() > 0 && !state.is_appending() && !state.is_deleted()
        };
        if !is_idle || self.resources.check_running().is_err() {
            return false;
        }
        self.close_active();
        true
    }

    /// Schedules the deletion of closed segments that are below the log start offset and not needed
    /// for recovery.
    pub(crate) fn retire_below_log_start(&self) {
        if self.state().is_deleted() {
            return;
        }
        if self.compaction.swapping.get() {
            return; // the next checkpoint does it
        }
        let mut state = self.state_mut();
        if self.txn_index_lock.available() == 0 {
            // The transaction index files are in use. Leave the deletion to the next checkpoint.
            if state.has_segments_below_start() {
                state.include_in_checkpoint();
            }
            return;
        }
        let delay = state.config().file_delete_delay;
        while let Some(segment) = state.take_segment_below_start() {
            self.shard_segments
                .removal
                .schedule_deletion(segment, delay);
        }
    }

    /// The base offset of the oldest segment.
    #[doc(hidden)]
    pub fn first_segment_base(&self) -> Option<Offset> {
        self.state().segments().keys().next().copied()
    }
}
