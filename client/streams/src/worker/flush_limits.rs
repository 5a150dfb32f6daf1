//! Bounds the updates of tables that wait for a commit, by the time that it takes to send them.
//!
//! A changed key costs almost nothing until the commit sends it through the operators behind its
//! table. If those are slow, a commit interval's keys would outlast the transaction, on every
//! attempt. So a worker commits early if the waiting updates would take most of the time that is
//! left, at what each cost in the last flush. No earlier, since a table folds fewer records into
//! one update the more often it commits.

use std::time::Duration;

const FIRST_LIMIT: u64 = 32;
/// A few updates say little about the cost of many.
const MAX_GROWTH: f64 = 8.0;
const MIN_GROWTH: f64 = 2.0;
/// The rest is for an estimate that is too low, and for the commit itself.
const SHARE_OF_TIME_LEFT: f64 = 2.0 / 3.0;
/// A worker answers no query meanwhile, and gives up no task.
const MAX_SECONDS: f64 = 20.0;

pub(super) struct FlushLimits {
    /// What a transaction has left after the commit interval.
    time_left: Duration,
    /// For the asynchronous calls in the last commit that had updates.
    awaited: Duration,
    by_subtopology: Vec<Limit>,
}

#[derive(Clone, Copy)]
struct Limit {
    /// For how many updates the estimate is trusted.
    updates: u64,
    seconds_each: f64,
    open: Flush,
}

/// Of all the worker's tasks of a sub-topology, in the open transaction.
#[derive(Clone, Copy, Default)]
struct Flush {
    waiting: u64,
    took: Duration,
    awaited: Duration,
}

impl FlushLimits {
    pub(super) fn new(subtopologies: usize, time_left: Duration) -> Self {
        Self {
            time_left,
            awaited: Duration::ZERO,
            by_subtopology: vec![Limit::of(FIRST_LIMIT); subtopologies],
        }
    }

    /// After so many more updates the worker commits.
    pub(super) fn room(&self, subtopology: usize) -> u64 {
        let all = self.by_subtopology.iter();
        let due: f64 = all.map(|it| it.open.waiting as f64 * it.seconds_each).sum();
        let limit = &self.by_subtopology[subtopology];
        let mut room = limit.updates.saturating_sub(limit.open.waiting);
        if limit.seconds_each > 0.0 {
            room = room.min(((self.seconds() - due) / limit.seconds_each) as u64);
        }
        room.max(1)
    }

    /// How long the updates of a commit may take together.
    fn seconds(&self) -> f64 {
        let left = self.time_left.saturating_sub(self.awaited);
        MAX_SECONDS.min(left.as_secs_f64() * SHARE_OF_TIME_LEFT)
    }

    pub(super) fn note_waiting(&mut self, subtopology: usize, updates: u64) {
        self.by_subtopology[subtopology].open.waiting += updates;
    }

    /// `awaited` is the part of `took` that went on the last asynchronous calls. They run at once,
    /// so fewer updates would not save it.
    pub(super) fn note_flush(&mut self, subtopology: usize, took: Duration, awaited: Duration) {
        let open = &mut self.by_subtopology[subtopology].open;
        open.took += took;
        open.awaited += awaited;
    }

    pub(super) fn note_commit(&mut self) {
        if self.by_subtopology.iter().any(|it| it.open.waiting > 0) {
            self.awaited = self.by_subtopology.iter().map(|it| it.open.awaited).sum();
        }
        let seconds = self.seconds();
        for limit in &mut self.by_subtopology {
            let open = std::mem::take(&mut limit.open);
            if open.waiting > 0 {
                let waiting = open.waiting as f64;
                limit.seconds_each = open.took.saturating_sub(open.awaited).as_secs_f64() / waiting;
                // Updates beyond what `map_async` takes at once have to wait for earlier calls.
                let growth = (seconds / open.took.as_secs_f64()).clamp(MIN_GROWTH, MAX_GROWTH);
                limit.updates = limit.updates.max((growth * waiting) as u64);
            }
        }
    }

    /// The cause may be an operator that has become slow, by any factor.
    pub(super) fn note_abort(&mut self) {
        self.by_subtopology.fill(Limit::of(1));
    }
}

impl Limit {
    fn of(updates: u64) -> Self {
        Self {
            updates,
            seconds_each: 0.0,
            open: Flush::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Its updates may take 6 s.
    fn limits() -> FlushLimits {
        FlushLimits::new(2, Duration::from_millis(9_001))
    }

    /// Commits up to `keys` updates that cost `each_ms`, and returns the new room.
    fn commit(limits: &mut FlushLimits, of: usize, keys: u64, each_ms: u64, call_ms: u64) -> u64 {
        let updates = limits.room(of).min(keys);
        limits.note_waiting(of, updates);
        let [took, awaited] = [updates * each_ms + call_ms, call_ms].map(Duration::from_millis);
        limits.note_flush(of, took, awaited);
        limits.note_commit();
        limits.room(of)
    }

    #[test]
    fn slow_updates_get_most_of_a_transaction_and_start_anew_after_an_abort() {
        let limits = &mut limits();
        let rooms = [10, 10, 10, 1_000].map(|it| commit(limits, 0, u64::MAX, it, 0));
        assert_eq!(rooms, [256, 600, 600, 6]);
        limits.note_abort();
        assert_eq!(commit(limits, 0, u64::MAX, 0, 0), 8);
    }

    #[test]
    fn hot_keys_that_fit_into_a_transaction_cause_no_early_commit() {
        let limits = &mut limits();
        for _ in 0..10 {
            assert!(commit(limits, 0, 100, 10, 0) > 100);
        }
    }

    #[test]
    fn the_wait_for_asynchronous_calls_does_not_shrink_the_room() {
        for call_ms in [600, 8_000] {
            let limits = &mut limits();
            let rooms = [(); 5].map(|()| commit(limits, 0, u64::MAX, 0, call_ms));
            assert!(rooms.is_sorted() && rooms[4] >= 1_024, "{rooms:?}");
            assert_eq!(commit(limits, 0, 1, 0, call_ms), rooms[4]);
        }
    }

    #[test]
    fn sub_topologies_share_the_time() {
        let limits = &mut limits();
        for of in [0, 0, 1, 1] {
            commit(limits, of, u64::MAX, 10, 0);
        }
        limits.note_waiting(0, 400);
        assert_eq!(limits.room(1), 200);
    }
}
