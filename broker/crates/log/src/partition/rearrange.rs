//! Which segments a log consists of, beside what appends do to them: its start moves up, an idle
//! segment is closed.
//!
//! The log start and the closing of a segment are journal entries that stand behind all bytes of the
//! log recorded before; a log start is visible when the group that holds it was flushed, so it never
//! moves back. A segment below it is let go only when a durable checkpoint says that the log goes on
//! behind it: a replay asks for no other.

use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_runtime::unix_millis;
use futures_util::future::LocalBoxFuture;

use super::PartitionLog;
use crate::RearrangeError;
use crate::canary::{Canary, is_planted};
use crate::segments::Segment;

/// One segment, as retention and compaction look at it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentOverview {
    /// Offset that the segment's name says.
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

    /// Moves the log start up to `to`, if it is below, and not past a [high
    /// watermark](PartitionLog::set_high_watermark) that was set. Returns where the log starts. The move is
    /// durable then, and nothing below is read any more; the files of whole segments below go later, the
    /// active one among them when nothing is left in it.
    ///
    /// # Errors
    /// The log directory has stopped, the partition was deleted, or `to` is behind the log end.
    pub fn advance_log_start(
        &self,
        to: Offset,
    ) -> LocalBoxFuture<'_, Result<Offset, RearrangeError>> {
        Box::pin(async move {
            let _permit = self.rearranging.acquire(1).await;
            self.resources.check()?;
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

    /// The same, to any offset of the log. By whoever holds `rearranging`.
    pub(crate) async fn move_log_start(&self, to: Offset) -> Result<Offset, RearrangeError> {
        {
            let mut state = self.state_mut();
            let log_start = state.log_start();
            if to <= log_start {
                return Ok(log_start);
            }
            if state.is_deleted() {
                return Err(RearrangeError::Deleted);
            }
            state.ask_for_log_start(to);
            self.enter_line(&mut state, 0);
        }
        if is_planted(Canary::LogStartNotAwaited) {
            return Ok(to);
        }
        self.flush().await?;
        let has_segments_below_start = self.state().has_segments_below_start();
        if has_segments_below_start && self.resources.disk_room.is_scarce() {
            // They would wait for whatever checkpoint comes next, and appends wait for their room.
            self.resources.checkpoints.ask();
        }
        let state = self.state();
        if state.is_deleted() {
            return Err(RearrangeError::Deleted);
        }
        Ok(state.log_start())
    }

    /// Closes the active segment if `segment.ms` has passed since it was begun and nothing is being
    /// appended. Says whether it did.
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
        if !is_idle || self.resources.check().is_err() {
            return false;
        }
        self.close_active();
        true
    }

    /// Lets go of closed segments that lie wholly below the log start and that no replay asks for.
    pub(crate) fn retire_below_log_start(&self) {
        if self.compaction.exchanging.get() {
            return; // the next checkpoint does it
        }
        let mut state = self.state_mut();
        if self.list_files.available() == 0 {
            // Somebody is at the files of its lists, which would go with their segments.
            if state.has_segments_below_start() {
                state.include_in_checkpoint();
            }
            return;
        }
        let delay = state.config().file_delete_delay;
        while let Some(segment) = state.take_segment_below_start() {
            self.shard_segments.removal.retire(segment, delay);
        }
    }
}
