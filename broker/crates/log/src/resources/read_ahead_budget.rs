//! Divides a shard's memory for read-ahead among its readers. If they could fill the pool, memory
//! pressure would drop what they have read ahead, and the disk would be read twice.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use corelog_runtime::{Instant, now};

/// The fraction of the pool that readers may claim between their reads.
const POOL_DIVISOR: usize = 4;
/// A reader that stays away for this long loses its share to the others.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) struct ReadAheadBudget {
    limit: usize,
    /// The number and the sum of all [`ReadAheadShare`]s.
    readers: Cell<usize>,
    bytes: Cell<usize>,
    expired_at: Cell<Instant>,
}

impl ReadAheadBudget {
    pub(crate) fn new(pool_bytes: usize) -> Rc<Self> {
        Rc::new(Self {
            limit: pool_bytes / POOL_DIVISOR,
            readers: Cell::new(0),
            bytes: Cell::new(0),
            expired_at: Cell::new(now()),
        })
    }

    pub(crate) fn free(&self) -> usize {
        self.limit.saturating_sub(self.bytes.get())
    }

    /// What one more reader may read ahead: an equal part, in whole windows. If there are more
    /// readers than windows, some get none, since smaller reads would spare nobody the wait.
    pub(crate) fn allowance(&self, window: usize) -> usize {
        let equal = self.limit / (self.readers.get() + 1);
        equal.max(window).min(self.free()) / window * window
    }

    pub(crate) fn take(self: &Rc<Self>, bytes: usize) -> ReadAheadShare {
        self.readers.update(|count| count + 1);
        self.bytes.update(|sum| sum + bytes);
        ReadAheadShare {
            budget: Rc::clone(self),
            bytes,
            since: now(),
        }
    }

    /// Whether it is time to drop the expired shares. True once in each interval.
    pub(crate) fn take_expiry_due(&self) -> bool {
        let is_due = self.expired_at.get().elapsed() >= EXPIRY_INTERVAL;
        if is_due {
            self.expired_at.set(now());
        }
        is_due
    }
}

/// What a reader claims until its next read.
pub(crate) struct ReadAheadShare {
    budget: Rc<ReadAheadBudget>,
    bytes: usize,
    since: Instant,
}

impl ReadAheadShare {
    pub(crate) fn is_expired(&self) -> bool {
        self.since.elapsed() >= EXPIRY_INTERVAL
    }
}

impl Drop for ReadAheadShare {
    fn drop(&mut self) {
        self.budget.readers.update(|count| count - 1);
        self.budget.bytes.update(|sum| sum - self.bytes);
    }
}
