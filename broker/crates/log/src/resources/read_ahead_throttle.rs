//! Limits read-ahead while the shard appends, because the journal's writes and fsyncs queue behind
//! the reads in flight. See decision 10.

use std::cell::Cell;
use std::time::Duration;

use corelog_runtime::{Instant, Semaphore, now, sleep_until};

use super::AppendRate;

/// Reads are never slowed below this multiple of the append rate, so that consumers catch up. This
/// holds for the shard's bytes, and for each reader's offsets.
pub(crate) const CATCH_UP_FACTOR: u8 = 2;
/// The shard counts as appending for this long after a journal write.
const APPEND_GAP: Duration = Duration::from_millis(50);
/// How much idle time reads may make up for, since timers fire late.
const BURST: Duration = Duration::from_millis(1);

pub(crate) struct ReadAheadThrottle {
    bytes_per_second: Option<u64>,
    append_rate: AppendRate,
    /// When the journal was last written, and the shard's total of appended bytes by then.
    last_append: Cell<Option<(Instant, u64)>>,
    /// Reads are admitted one at a time, so that a cancelled one delays no other.
    queue: Semaphore,
    /// When the next read may start.
    next: Cell<Option<Instant>>,
}

impl ReadAheadThrottle {
    pub(crate) fn new(bytes_per_second: Option<u64>) -> ReadAheadThrottle {
        ReadAheadThrottle {
            bytes_per_second: bytes_per_second.filter(|&limit| limit > 0),
            append_rate: AppendRate::default(),
            last_append: Cell::new(None),
            queue: Semaphore::new(1),
            next: Cell::new(None),
        }
    }

    pub(crate) fn note_append(&self, appended: u64) {
        self.append_rate.sample(appended);
        self.last_append.set(Some((now(), appended)));
    }

    /// The limit in bytes per second, if it applies now.
    pub(crate) fn limit(&self) -> Option<u64> {
        let (last_append, _) = self.last_append.get()?;
        self.bytes_per_second
            .filter(|_| now() - last_append < APPEND_GAP)
    }

    /// Waits until a read of `bytes` may start.
    pub(crate) async fn admit(&self, bytes: u64) {
        let _first = self.queue.acquire(1).await;
        let (Some(limit), Some((_, appended))) = (self.limit(), self.last_append.get()) else {
            return;
        };
        let due = self.next.get().filter(|&next| now() < next + BURST);
        if let Some(due) = due {
            sleep_until(due).await;
        }
        let longest = Duration::from_secs_f64(bytes as f64 / limit as f64);
        let cost = self
            .append_rate
            .time_for(bytes, CATCH_UP_FACTOR.into(), appended);
        self.next
            .set(Some(due.unwrap_or_else(now) + cost.min(longest)));
    }
}
