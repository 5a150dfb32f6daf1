//! Bounds the updates of tables that wait for a commit, by the time that it takes to send them.
//!
//! A changed key costs almost nothing until the commit sends it through the operators behind its
//! table. If those are slow, a commit interval's keys would outlast the transaction, on every
//! attempt. So each sub-topology has a limit, which starts low and follows what its flushes take.

use std::time::Duration;

const FIRST_LIMIT: u64 = 32;
/// A few updates say little about the cost of many.
const MAX_GROWTH: u64 = 8;

pub(super) struct FlushLimits {
    /// How long all flushes of a commit should take together.
    target: Duration,
    by_subtopology: Vec<Limit>,
}

#[derive(Clone, Copy)]
struct Limit {
    updates: u64,
    /// Of all the worker's tasks of the sub-topology, in the open transaction.
    waiting: u64,
    flush_time: Duration,
}

impl FlushLimits {
    pub(super) fn new(subtopologies: usize, target: Duration) -> Self {
        Self {
            target,
            by_subtopology: vec![Limit::of(FIRST_LIMIT); subtopologies],
        }
    }

    /// How many more updates may wait. At 0 the worker commits.
    pub(super) fn room(&self, subtopology: usize) -> u64 {
        let limit = &self.by_subtopology[subtopology];
        limit.updates.saturating_sub(limit.waiting)
    }

    pub(super) fn note_waiting(&mut self, subtopology: usize, updates: u64) {
        self.by_subtopology[subtopology].waiting += updates;
    }

    pub(super) fn note_flush(&mut self, subtopology: usize, took: Duration) {
        self.by_subtopology[subtopology].flush_time += took;
    }

    pub(super) fn note_commit(&mut self) {
        let flushed = self.by_subtopology.iter().filter(|it| it.waiting > 0);
        let share = self.target.as_secs_f64() / flushed.count().max(1) as f64;
        for limit in &mut self.by_subtopology {
            let mut updates = limit.updates;
            if limit.waiting > 0 {
                let fitting = limit.waiting as f64 * share / limit.flush_time.as_secs_f64();
                updates = updates.max(MAX_GROWTH * limit.waiting).min(fitting as u64);
            }
            *limit = Limit::of(updates.max(1));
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
            waiting: 0,
            flush_time: Duration::ZERO,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fills both sub-topologies, whose updates cost these microseconds, and returns the new limits.
    fn commit(limits: &mut FlushLimits, costs: [u64; 2]) -> [u64; 2] {
        for (subtopology, cost) in costs.into_iter().enumerate() {
            let updates = limits.room(subtopology);
            limits.note_waiting(subtopology, updates);
            assert_eq!(limits.room(subtopology), 0);
            limits.note_flush(subtopology, Duration::from_micros(updates * cost));
        }
        limits.note_commit();
        [0, 1].map(|it| limits.room(it))
    }

    #[test]
    fn each_limit_follows_the_cost_of_its_own_updates() {
        let mut limits = FlushLimits::new(2, Duration::from_secs(1));
        assert_eq!(commit(&mut limits, [1, 12_000]), [256, 41]);
        assert_eq!(commit(&mut limits, [1, 12_000]), [2_048, 41]);
        assert_eq!(commit(&mut limits, [0, 900_000]), [16_384, 1]);
        limits.note_commit();
        assert_eq!(limits.room(0), 16_384);
        limits.note_abort();
        assert_eq!(commit(&mut limits, [1, 1]), [8, 8]);
    }
}
