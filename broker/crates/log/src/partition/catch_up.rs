//! Schedules the reads for a follower that catches up.

use std::time::Duration;

use corelog_protocol::Offset;
use corelog_runtime::{Instant, now};

use super::PartitionLog;
use crate::resources::IoClass;
use crate::segments::CATCH_UP_FACTOR;

/// A follower's speed is measured over at most this long.
const SPAN: Duration = Duration::from_secs(5);

/// Where a follower and the log end were at one time.
#[derive(Clone, Copy)]
pub(super) struct CatchUpStart {
    at: Instant,
    follower: Offset,
    log_end: Offset,
}

impl PartitionLog {
    /// The size of the next read for a follower that catches up, at most `largest`.
    #[doc(hidden)]
    pub fn catch_up_step(&self, largest: usize) -> usize {
        self.resources.disk.step(largest)
    }

    /// Waits for the disk scheduler, after `bytes` were read from the offset `from`. A follower that
    /// gains too little on the log end does not wait.
    #[doc(hidden)]
    pub async fn admit_catch_up(&self, from: Offset, bytes: u64) {
        let (at, log_end) = (now(), self.log_end_offset());
        let start = self.catch_up.get();
        let start = start.filter(|it| it.follower <= from && at - it.at < SPAN);
        let start = start.unwrap_or(CatchUpStart {
            at,
            follower: from,
            log_end,
        });
        self.catch_up.set(Some(start));
        let read = from.distance_from(start.follower);
        let is_too_slow = read / i64::from(CATCH_UP_FACTOR) < log_end.distance_from(start.log_end);
        let disk = &self.resources.disk;
        disk.admit(IoClass::Replication, bytes, 0.0, || is_too_slow)
            .await;
    }
}
