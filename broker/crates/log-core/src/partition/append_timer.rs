//! Times a partition's appends for the disk scheduler, which paces copies and the scrub by them.

use corelog_protocol::Offset;
use corelog_runtime::{Instant, turn_time};

use super::PartitionLog;

/// One append is timed at a time. It stands for those that join the log meanwhile, or a long stall
/// would weigh no more than a quick append.
#[derive(Clone, Copy)]
pub(super) struct TimedAppend {
    began: Instant,
    end: Offset,
    appends: u32,
}

impl PartitionLog {
    /// Call this after an append of a leader or a follower.
    #[doc(hidden)]
    #[inline]
    pub fn time_append(&self) {
        if self.is_catching_up.get() {
            return;
        }
        let mut timed = self.timed_append.get().unwrap_or_else(|| TimedAppend {
            began: turn_time(),
            end: self.log_end_offset(),
            appends: 0,
        });
        timed.appends = timed.appends.saturating_add(1);
        self.timed_append.set(Some(timed));
    }

    /// Call this when no producer waits for this replica below `offset` any more.
    #[doc(hidden)]
    #[inline]
    pub fn note_acknowledged(&self, offset: Offset) {
        match self.timed_append.take() {
            Some(timed) if timed.end <= offset => {
                let disk = &self.resources.disk;
                disk.appends_acknowledged(timed.began, timed.appends.into());
            }
            // A truncation ends the timing.
            timed => (self.timed_append).set(timed.filter(|it| it.end <= self.log_end_offset())),
        }
    }
}
