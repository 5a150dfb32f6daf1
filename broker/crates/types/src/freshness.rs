//! How recent a node's knowledge of the metadata is. No I/O.
//!
//! Somebody vouches: "at that time nothing beyond this point of the metadata log was committed". That is of use once
//! the node has come so far itself, and from then on its knowledge is as fresh as that time.

use std::collections::VecDeque;

use corelog_runtime::Instant;

/// Vouchers that wait for the node to catch up. Beyond that the oldest is dropped, which only costs freshness.
const WAITING_MAX: usize = 16;

#[derive(Debug, Default)]
pub struct Freshness {
    reached: Option<i64>,
    as_of: Option<Instant>,
    waiting: VecDeque<(Instant, i64)>,
    /// Until then the node asks to be fenced.
    troubled_until: Option<Instant>,
    /// Until then others may lead in the node's place without its knowing.
    pub outdated_until: Option<Instant>,
}

impl Freshness {
    /// At that time nothing beyond `end` was committed.
    pub fn vouch(&mut self, at: Instant, end: i64) {
        if Some(end) <= self.reached {
            self.as_of = self.as_of.max(Some(at));
            return;
        }
        if self.waiting.len() == WAITING_MAX {
            self.waiting.pop_front();
        }
        self.waiting.push_back((at, end));
    }

    /// The node knows all up to here.
    pub fn reach(&mut self, point: i64) {
        self.reached = Some(point);
        let met = self.waiting.iter().filter(|(_, end)| *end <= point);
        self.as_of = self.as_of.max(met.map(|(at, _)| *at).max());
        self.waiting.retain(|(_, end)| *end > point);
    }

    /// The node's heartbeats report trouble, for which its leaders are replaced at once. It may not get to know that.
    pub fn note_trouble(&mut self, until: Instant) {
        self.troubled_until = self.troubled_until.max(Some(until));
    }

    /// `now` is asked only if the node ever was.
    pub fn is_outdated(&self, now: impl FnOnce() -> Instant) -> bool {
        self.outdated_until.is_some_and(|until| now() < until)
    }

    /// Whether the answer to a question of that time gives a lease.
    pub fn gives_lease(&self, asked: Instant) -> bool {
        self.troubled_until <= Some(asked)
    }

    /// The node knows all that was committed before this time.
    pub fn as_of(&self) -> Option<Instant> {
        self.as_of
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use corelog_runtime::now;

    use super::*;

    #[test]
    fn a_voucher_counts_once_the_node_has_come_so_far() {
        let (mut freshness, start) = (Freshness::default(), now());
        let at = |seconds| start + Duration::from_secs(seconds);
        freshness.reach(5);
        freshness.vouch(at(1), 5);
        // The second names an entry that is never committed.
        for (seconds, end) in [(2, 6), (3, 9), (4, 7)] {
            freshness.vouch(at(seconds), end);
        }
        assert_eq!(freshness.as_of(), Some(at(1)));
        freshness.reach(6);
        assert_eq!(freshness.as_of(), Some(at(2)));
        freshness.reach(7);
        assert_eq!(freshness.as_of(), Some(at(4)));
        freshness.reach(9);
        assert_eq!(freshness.as_of(), Some(at(4)), "it never goes back");
    }

    #[test]
    fn a_node_that_stands_still_keeps_only_the_newest_vouchers() {
        let (mut freshness, at) = (Freshness::default(), now());
        (0..100).for_each(|end| freshness.vouch(at, end));
        assert_eq!(freshness.waiting.len(), WAITING_MAX);
        freshness.reach(99);
        assert_eq!(freshness.as_of(), Some(at));
    }
}
