//! Times a partition's appends for the disk scheduler, which paces background I/O by that latency.

use std::num::NonZeroU32;

use corelog_protocol::Offset;
use corelog_runtime::{Instant, turn_time};

use super::PartitionLog;

/// One append is timed at a time. It stands for those that join the log meanwhile, or a long stall
/// would weigh no more than a quick append.
#[derive(Clone, Copy)]
pub(super) struct TimedAppend {
    began: Instant,
    end: Offset,
    appends: NonZeroU32,
}

impl PartitionLog {
    /// Call this after an append of a leader or a follower.
    #[doc(hidden)]
    #[inline]
    pub fn time_append(&self) {
        if self.is_catching_up.get() {
            return;
        }
        let timed = match self.timed_append.get() {
            Some(timed) => TimedAppend {
                appends: timed.appends.saturating_add(1),
                ..timed
            },
            None => TimedAppend {
                began: turn_time(),
                end: self.log_end_offset(),
                appends: NonZeroU32::MIN,
            },
        };
        self.timed_append.set(Some(timed));
    }

    /// Call this when no producer waits for this replica below `offset` any more.
    #[doc(hidden)]
    #[inline]
    pub fn note_acknowledged(&self, offset: Offset) {
        match self.timed_append.take() {
            Some(timed) if timed.end <= offset => {
                let disk = &self.resources.disk;
                disk.appends_acknowledged(timed.began, timed.appends.get().into());
            }
            // A truncation ends the timing.
            timed => (self.timed_append).set(timed.filter(|it| it.end <= self.log_end_offset())),
        }
    }
}
