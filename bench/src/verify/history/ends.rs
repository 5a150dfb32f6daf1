//! Tracks the lower bound for a partition's end offset responses.
//!
//! An end offset must not be below one returned before the request. Nor may it be below an
//! acknowledged or polled record, with one exception (`broker/docs/replication.md`): a newly
//! elected leader serves at once, while the old leader's lease may last for up to a second. Such a
//! response is kept as a [`StaleEndOffset`], and is a fault unless the log shows a leader change
//! there.

use std::collections::VecDeque;
use std::time::Duration;

use super::Moment;

/// The leader lease duration. A lease starts before the next leader is elected, and so before that
/// leader exposes any record.
const LEADER_LEASE: Duration = Duration::from_secs(1);

/// How leadership can change in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaderChange {
    /// Leader transfer only: the old lease ends before the new leader starts.
    Transfer,
    /// Elections too, which the old leader may not know about.
    Election,
}

#[derive(Clone)]
pub(super) struct EndOffsetTracker {
    leader_change: LeaderChange,
    due: usize,
    /// Observed end offsets that a deposed leader may not know yet, ascending.
    recent: VecDeque<(Moment, usize)>,
}

/// A response below an end offset that was observed less than [`LEADER_LEASE`] before the request.
#[derive(Clone, Copy)]
pub(super) struct StaleEndOffset {
    pub(super) end: usize,
    pub(super) returned_at: Moment,
    /// When a higher end offset was first observed.
    pub(super) passed_at: Moment,
}

/// What was known when the end of a partition was asked for.
pub(crate) struct EndOffsetQuery {
    pub(super) partition: usize,
    pub(super) known: EndOffsetTracker,
}

impl EndOffsetTracker {
    pub(super) fn new(leader_change: LeaderChange) -> Self {
        Self {
            leader_change,
            due: 0,
            recent: VecDeque::new(),
        }
    }

    /// Records an end offset implied by an acks=all acknowledgement or a poll.
    pub(super) fn show(&mut self, end: usize, at: Moment) {
        self.expire_leases(at);
        match self.leader_change {
            LeaderChange::Transfer => self.raise_lower_bound(end),
            LeaderChange::Election if end > self.highest() => self.recent.push_back((at, end)),
            LeaderChange::Election => {}
        }
    }

    /// Records an end offset returned by a broker.
    pub(super) fn raise_lower_bound(&mut self, end: usize) {
        self.due = self.due.max(end);
    }

    /// The lowest end offset that any broker may return.
    pub(super) fn due(&self) -> usize {
        self.due
    }

    /// When `end` was first exceeded, among the recent observations.
    pub(super) fn passed_at(&self, end: usize) -> Option<Moment> {
        let first = self.recent.iter().find(|(_, shown)| *shown > end);
        first.map(|(at, _)| *at)
    }

    pub(super) fn highest(&self) -> usize {
        let shown = self.recent.back().map_or(0, |(_, end)| *end);
        shown.max(self.due)
    }

    pub(super) fn expire_leases(&mut self, now: Moment) {
        while let Some(&(at, end)) = self.recent.front()
            && now.since(at) >= LEADER_LEASE
        {
            self.due = self.due.max(end);
            self.recent.pop_front();
        }
    }
}
