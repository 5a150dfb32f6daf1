//! Rate-limited warnings about evicted or rejected transactional ids.
//!
//! An application that uses a new id per transaction keeps all coordinators permanently at their
//! limit, so a shard logs each warning at most once a minute.

use std::cell::Cell;
use std::time::Duration;

use corelog_runtime::{Instant, now};

const INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct IdLimitWarnings {
    evicted: Unlogged,
    rejected: Unlogged,
}

#[derive(Default)]
struct Unlogged {
    count: Cell<u64>,
    next_line: Cell<Option<Instant>>,
}

impl IdLimitWarnings {
    pub(super) fn record(&self, evicted: u64, rejected: u64) {
        let now = now();
        if let Some(count) = self.evicted.add(evicted, now) {
            tracing::warn!(
                count,
                "evicting the least recently used transactional ids before they expire: to keep \
                 more, raise shard.memory.bytes or transaction.coordinator.ids.max"
            );
        }
        if let Some(count) = self.rejected.add(rejected, now) {
            tracing::warn!(
                count,
                "new transactional ids are refused, because their coordinator is full of ids in a \
                 transaction: raise shard.memory.bytes or transaction.coordinator.ids.max"
            );
        }
    }
}

impl Unlogged {
    /// Adds `count`. If a warning is due, returns the total since the previous one.
    fn add(&self, count: u64, now: Instant) -> Option<u64> {
        self.count.set(self.count.get() + count);
        if self.count.get() == 0 || Some(now) < self.next_line.get() {
            return None;
        }
        self.next_line.set(Some(now + INTERVAL));
        Some(self.count.take())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_a_minute_counts_all_since_the_last() {
        let (unlogged, start) = (Unlogged::default(), now());
        assert_eq!(unlogged.add(0, start), None);
        assert_eq!(unlogged.add(1, start), Some(1));
        assert_eq!(unlogged.add(2, start + INTERVAL / 2), None);
        assert_eq!(unlogged.add(3, start + INTERVAL), Some(5));
    }
}
