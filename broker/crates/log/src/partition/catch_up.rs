//! Schedules the leader's reads and the follower's writes of a replica that catches up.

use std::cell::Cell;
use std::time::Duration;

use corelog_log_scheduler::IoClass;
use corelog_protocol::Offset;
use corelog_runtime::{Instant, now};

use super::PartitionLog;
use crate::canary::{Canary, is_planted};

/// A reader yields to commits only if it reads this many times as fast as its log grows.
pub(crate) const CATCH_UP_FACTOR: u8 = 2;

/// A follower's speed is measured over at most this long.
const SPAN: Duration = Duration::from_secs(5);

/// Compares the speed of a follower with that of its log.
#[derive(Default)]
pub(super) struct CatchUp(Cell<Option<CatchUpStart>>);

/// Where a follower and the log end were at one time.
#[derive(Clone, Copy)]
struct CatchUpStart {
    at: Instant,
    follower: Offset,
    log_end: Offset,
}

impl PartitionLog {
    /// The size of the next read or write for a follower that catches up, at most `largest`.
    #[doc(hidden)]
    pub fn catch_up_step(&self, largest: usize) -> usize {
        self.resources.disk.step(largest)
    }

    /// Waits for the disk scheduler, after `bytes` were read from the offset `from`. A follower that
    /// gains too little on the log end does not wait.
    #[doc(hidden)]
    pub async fn admit_catch_up(&self, from: Offset, bytes: u64) {
        let is_too_slow = self.catch_up.gains_too_little(from, self.log_end_offset());
        let disk = &self.resources.disk;
        disk.admit(IoClass::Replication, bytes, 0.0, || is_too_slow)
            .await;
    }

    /// Waits for the disk scheduler, before this follower appends `bytes` at the offset `from`. It
    /// does not wait if it gains too little on its leader's `high_watermark`.
    #[doc(hidden)]
    pub async fn admit_catch_up_write(&self, from: Offset, high_watermark: Offset, bytes: u64) {
        if !self.catch_up.gains_too_little(from, high_watermark) {
            let disk = &self.resources.disk;
            disk.admit(IoClass::Replication, bytes, 0.0, || !disk.has_producers())
                .await;
        }
    }

    /// Sets whether this is a follower that catches up. No producer waits for its appends, so
    /// background I/O does not yield to them.
    #[doc(hidden)]
    pub fn set_catching_up(&self, is_catching_up: bool) {
        self.is_catching_up.set(is_catching_up);
    }

    /// Whether copies are paced now.
    #[doc(hidden)]
    pub fn yields_to_producers(&self) -> bool {
        self.resources.disk.has_producers()
    }

    /// Whether a follower that has been sent all before `end` gains too little on the log end.
    #[doc(hidden)]
    pub fn outgrows_copy(&self, end: Offset) -> bool {
        let start = self.catch_up.0.get().filter(|it| it.follower < end);
        start.is_some_and(|it| it.is_too_slow(end, self.log_end_offset()))
    }
}

impl CatchUp {
    /// Whether a copy that is at `from` might never reach `log_end` if it were paced.
    fn gains_too_little(&self, from: Offset, log_end: Offset) -> bool {
        let at = now();
        let start = self.0.get();
        let start = start.filter(|it| it.follower <= from && at - it.at < SPAN);
        let start = start.unwrap_or(CatchUpStart {
            at,
            follower: from,
            log_end,
        });
        self.0.set(Some(start));
        start.is_too_slow(from, log_end)
    }
}

impl CatchUpStart {
    fn is_too_slow(self, follower: Offset, log_end: Offset) -> bool {
        let copied = follower.distance_from(self.follower);
        copied / i64::from(CATCH_UP_FACTOR) < log_end.distance_from(self.log_end)
            && !is_planted(Canary::NoCatchUpFloor)
    }
}
