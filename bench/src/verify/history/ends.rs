//! How far a partition is known to reach, and from when on no leader may tell less.
//!
//! An end that was told holds at once. One that an acknowledgement or a poll has shown holds a little later: an elected
//! leader takes records at once, while the one before may be certain for another second (`broker/docs/leaders.md`).

use std::collections::VecDeque;
use std::time::Duration;

use super::Moment;

/// A leader's certainty, with room for the rates of clocks.
const CERTAINTY: Duration = Duration::from_millis(1_200);

#[derive(Clone, Default)]
pub(super) struct Ends {
    due: usize,
    /// What was shown within the last [`CERTAINTY`], rising.
    recent: VecDeque<(Moment, usize)>,
}

impl Ends {
    /// By an acknowledgement of all replicas, or by a poll.
    pub(super) fn show(&mut self, end: usize, at: Moment) {
        self.ripen(at);
        if end > self.highest() {
            self.recent.push_back((at, end));
        }
    }

    /// In answer to a question for the end.
    pub(super) fn tell(&mut self, end: usize) {
        self.due = self.due.max(end);
    }

    /// The least answer to a question that is asked now.
    pub(super) fn due(&mut self, now: Moment) -> usize {
        self.ripen(now);
        self.due
    }

    pub(super) fn highest(&self) -> usize {
        let shown = self.recent.back().map_or(0, |(_, end)| *end);
        shown.max(self.due)
    }

    fn ripen(&mut self, now: Moment) {
        while let Some(&(at, end)) = self.recent.front()
            && now.since(at) > CERTAINTY
        {
            self.due = self.due.max(end);
            self.recent.pop_front();
        }
    }
}
