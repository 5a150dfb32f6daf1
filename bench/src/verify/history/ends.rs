//! How far a partition is known to reach, and which lower answer an election explains.
//!
//! No end may be below one that was told before the question. Nor may it be below what an acknowledgement or a poll has
//! shown, with one exception (`broker/docs/replication.md`): an elected leader takes and serves records at once, while the
//! one before may be certain for the rest of its second. Such an answer is kept as an [`OldEnd`], and is a fault unless
//! the log has a new leader at that place.

use std::collections::VecDeque;
use std::time::Duration;

use super::Moment;

/// How long a leader is certain. It has asked before the next one is elected, and that one shows records later still.
const CERTAINTY: Duration = Duration::from_secs(1);

/// How the lead of a partition can change in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Succession {
    /// The old leader is in doubt before the new one begins.
    HandOver,
    /// Also without the old leader's knowledge.
    Election,
}

#[derive(Clone)]
pub(super) struct Ends {
    succession: Succession,
    due: usize,
    /// What a deposed leader need not know of yet, rising.
    recent: VecDeque<(Moment, usize)>,
}

/// An answer below what had been shown less than [`CERTAINTY`] before its question.
#[derive(Clone, Copy)]
pub(super) struct OldEnd {
    pub(super) end: usize,
    pub(super) told_at: Moment,
    /// When more was shown for the first time.
    pub(super) passed_at: Moment,
}

/// What was known when the end of a partition was asked for.
pub(crate) struct EndQuestion {
    pub(super) partition: usize,
    pub(super) known: Ends,
}

impl Ends {
    pub(super) fn new(succession: Succession) -> Self {
        Self {
            succession,
            due: 0,
            recent: VecDeque::new(),
        }
    }

    /// By an acknowledgement of all replicas, or by a poll.
    pub(super) fn show(&mut self, end: usize, at: Moment) {
        self.ripen(at);
        match self.succession {
            Succession::HandOver => self.tell(end),
            Succession::Election if end > self.highest() => self.recent.push_back((at, end)),
            Succession::Election => {}
        }
    }

    /// In answer to a question for the end.
    pub(super) fn tell(&mut self, end: usize) {
        self.due = self.due.max(end);
    }

    /// The least answer, whoever gives it.
    pub(super) fn due(&self) -> usize {
        self.due
    }

    /// When more than this was first shown, of what is not due yet.
    pub(super) fn passed_at(&self, end: usize) -> Option<Moment> {
        let first = self.recent.iter().find(|(_, shown)| *shown > end);
        first.map(|(at, _)| *at)
    }

    pub(super) fn highest(&self) -> usize {
        let shown = self.recent.back().map_or(0, |(_, end)| *end);
        shown.max(self.due)
    }

    pub(super) fn ripen(&mut self, now: Moment) {
        while let Some(&(at, end)) = self.recent.front()
            && now.since(at) >= CERTAINTY
        {
            self.due = self.due.max(end);
            self.recent.pop_front();
        }
    }
}
