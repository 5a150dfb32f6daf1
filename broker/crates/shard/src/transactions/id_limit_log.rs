//! Warnings about transactional ids that were evicted or refused.
//!
//! An application that takes a new id for each transaction keeps all coordinators at their limit for good, so a shard
//! writes each warning once a minute at most.

use std::cell::Cell;
use std::time::Duration;

use corelog_runtime::{Instant, now};

const INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct IdLimitLog {
    evicted: Unlogged,
    refused: Unlogged,
}

#[derive(Default)]
struct Unlogged {
    count: Cell<u64>,
    next_line: Cell<Option<Instant>>,
}

impl IdLimitLog {
    pub(super) fn note(&self, evicted: u64, refused: u64) {
        let now = now();
        if let Some(count) = self.evicted.add(evicted, now) {
            tracing::warn!(
                count,
                "the transactional ids that were idle longest are forgotten before they expire: to \
                 keep more, raise shard.memory.bytes or transaction.coordinator.ids.max"
            );
        }
        if let Some(count) = self.refused.add(refused, now) {
            tracing::warn!(
                count,
                "new transactional ids are refused, because their coordinator is full of ids in a \
                 transaction: raise shard.memory.bytes or transaction.coordinator.ids.max"
            );
        }
    }
}

impl Unlogged {
    /// How many there were since the last line, if it is time for another.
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
