//! Tracks how current a node's metadata is, like Raft's ReadIndex. No I/O.
//!
//! A confirmation states that at a given time nothing was committed beyond a given position of the
//! metadata log. Once the node has applied that position, its metadata is current as of that time.

use std::collections::VecDeque;

use corelog_runtime::Instant;

/// Limit on confirmations waiting for the node to catch up. Dropping the oldest is safe: it only
/// delays `confirmed_at`.
const WAITING_MAX: usize = 16;

/// The controller quorum's confirmations that a node's metadata is current. They renew leader leases.
#[derive(Debug, Default)]
pub struct QuorumConfirmations {
    reached: Option<i64>,
    confirmed_at: Option<Instant>,
    waiting: VecDeque<(Instant, i64)>,
    /// Until this time the node reports a fault and asks to be fenced.
    faulty_until: Option<Instant>,
    /// Until this time the node may lose its leaderships without learning of it.
    pub outdated_until: Option<Instant>,
}

impl QuorumConfirmations {
    /// Records that nothing beyond `end` was committed at time `at`.
    pub fn add_confirmation(&mut self, at: Instant, end: i64) {
        if Some(end) <= self.reached {
            self.confirmed_at = self.confirmed_at.max(Some(at));
            return;
        }
        if self.waiting.len() == WAITING_MAX {
            self.waiting.pop_front();
        }
        self.waiting.push_back((at, end));
        assert!(self.waiting.len() <= WAITING_MAX, "the queue is bounded");
    }

    /// Records that the node has applied the metadata log up to `point`.
    pub fn reach(&mut self, point: i64) {
        self.reached = Some(point);
        let met = self.waiting.iter().filter(|(_, end)| *end <= point);
        self.confirmed_at = self.confirmed_at.max(met.map(|(at, _)| *at).max());
        self.waiting.retain(|(_, end)| *end > point);
    }

    /// Suspends leases while the node's heartbeats report a fault. The controller replaces its
    /// leaders immediately, and the node may not learn of it.
    pub fn record_fault(&mut self, until: Instant) {
        self.faulty_until = self.faulty_until.max(Some(until));
    }

    /// Calls `now` only if the node has ever been outdated, to save a clock read.
    pub fn is_outdated(&self, now: impl FnOnce() -> Instant) -> bool {
        self.outdated_until.is_some_and(|until| now() < until)
    }

    /// Whether confirmation of a probe sent at `asked` grants a lease.
    pub fn gives_lease(&self, asked: Instant) -> bool {
        self.faulty_until <= Some(asked)
    }

    /// The node has applied everything that was committed before this time.
    pub fn confirmed_at(&self) -> Option<Instant> {
        self.confirmed_at
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use corelog_runtime::now;

    use super::*;

    #[test]
    fn a_confirmation_counts_once_the_node_has_come_so_far() {
        let (mut quorum_confirmations, start) = (QuorumConfirmations::default(), now());
        let at = |seconds| start + Duration::from_secs(seconds);
        quorum_confirmations.reach(5);
        quorum_confirmations.add_confirmation(at(1), 5);
        // The second confirmation refers to an entry that is never committed.
        for (seconds, end) in [(2, 6), (3, 9), (4, 7)] {
            quorum_confirmations.add_confirmation(at(seconds), end);
        }
        assert_eq!(quorum_confirmations.confirmed_at(), Some(at(1)));
        quorum_confirmations.reach(6);
        assert_eq!(quorum_confirmations.confirmed_at(), Some(at(2)));
        quorum_confirmations.reach(7);
        assert_eq!(quorum_confirmations.confirmed_at(), Some(at(4)));
        quorum_confirmations.reach(9);
        assert_eq!(
            quorum_confirmations.confirmed_at(),
            Some(at(4)),
            "it never goes back"
        );
    }

    #[test]
    fn a_node_that_stands_still_keeps_only_the_newest_confirmations() {
        let (mut quorum_confirmations, at) = (QuorumConfirmations::default(), now());
        (0..100).for_each(|end| quorum_confirmations.add_confirmation(at, end));
        assert_eq!(quorum_confirmations.waiting.len(), WAITING_MAX);
        quorum_confirmations.reach(99);
        assert_eq!(quorum_confirmations.confirmed_at(), Some(at));
    }
}
