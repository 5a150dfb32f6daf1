//! The stream time of a task or of one windowed store.

use std::cell::Cell;

use corelog_protocol::Timestamp;

use super::{MAX_TIME, NO_TIME};
use crate::canary::{Canary, is_planted};

/// Tracks the *horizon*: stream time less the grace period. It never goes back.
///
/// The horizon is what gets committed, so a restart with another grace period neither reopens a
/// window nor skips a final result. The results that it makes due follow in steps, with commits in
/// between. No record adds to them or takes one away, so a count says where to continue.
pub(crate) struct StreamTime {
    grace: i64,
    progress: Cell<Progress>,
    /// Stream time does not pass this.
    hold: Cell<i64>,
    /// The clock at the last record, the task's start or the end of an outage.
    active_at: Cell<i64>,
    has_results: Cell<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The largest record time. Stream time stays below it while it is held.
    pub(crate) seen: i64,
    pub(crate) horizon: i64,
    /// All results that are due at this horizon have left.
    pub(crate) closed: i64,
    /// So have this many of those due a millisecond later, in the order of their stored keys.
    pub(crate) sent: u64,
}

impl Progress {
    /// The horizon, once there is one.
    pub(crate) fn timestamp(self) -> Option<Timestamp> {
        (self.horizon != NO_TIME).then_some(Timestamp::new(self.horizon))
    }
}

impl Default for Progress {
    fn default() -> Self {
        Self {
            seen: NO_TIME,
            horizon: NO_TIME,
            closed: NO_TIME,
            sent: 0,
        }
    }
}

impl StreamTime {
    pub(crate) fn of_task(progress: Progress, now: Timestamp) -> Self {
        Self {
            grace: 0,
            progress: Cell::new(progress),
            hold: Cell::new(MAX_TIME),
            active_at: Cell::new(now.get()),
            has_results: Cell::new(false),
        }
    }

    pub(crate) fn of_store(progress: Progress, grace: i64, now: Timestamp) -> Self {
        Self {
            grace: grace - i64::from(is_planted(Canary::InclusiveHorizon)),
            hold: Cell::new(NO_TIME),
            ..Self::of_task(progress, now)
        }
    }

    /// From now on only the operator moves [`Progress::closed`], as it sends results.
    pub(crate) fn expect_results(&self) {
        self.has_results.set(true);
    }

    pub(crate) fn progress(&self) -> Progress {
        self.progress.get()
    }

    #[inline]
    pub(crate) fn horizon(&self) -> i64 {
        self.progress.get().horizon
    }

    /// Entries expire by this, not by the horizon: they must be there until their results have left.
    #[inline]
    pub(crate) fn closed(&self) -> i64 {
        self.progress.get().closed
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.closed() < self.horizon()
    }

    pub(crate) fn hold(&self) -> i64 {
        self.hold.get()
    }

    pub(crate) fn hold_at(&self, time: i64) {
        self.hold.set(time);
    }

    /// How much further stream time would be without a hold.
    pub(crate) fn held_back(&self) -> i64 {
        (self.progress.get().seen - self.grace - self.horizon()).max(0)
    }

    pub(crate) fn active_at(&self) -> i64 {
        self.active_at.get()
    }

    pub(crate) fn restart_idle_clock(&self, clock: i64) {
        self.active_at.set(self.active_at().max(clock));
    }

    /// Like [`advance`](Self::advance), for a record that is processed `now`.
    #[inline]
    pub(crate) fn observe(&self, time: i64, now: i64) -> bool {
        self.active_at.set(now);
        self.advance(time)
    }

    /// Moves stream time to `time`, but not past the hold. Returns whether that may have made
    /// results due.
    #[inline]
    pub(crate) fn advance(&self, time: i64) -> bool {
        let before = self.progress.get();
        let seen = before.seen.max(time);
        let horizon = before.horizon.max(seen.min(self.hold.get()) - self.grace);
        self.progress.set(Progress {
            seen,
            horizon,
            ..before
        });
        if !self.has_results.get() {
            self.close_to(horizon);
            return false;
        }
        horizon > before.horizon
    }

    /// Notes that all results have left that are due at the horizon `closed`.
    #[inline]
    pub(crate) fn close_to(&self, closed: i64) {
        let before = self.progress.get();
        if closed > before.closed {
            self.progress.set(Progress {
                closed,
                sent: 0,
                ..before
            });
        }
    }

    /// Counts the result with this index among those that are due next. Returns false if it has
    /// left already, before the task's start.
    #[inline]
    pub(crate) fn count_result(&self, index: u64) -> bool {
        let before = self.progress.get();
        self.progress.set(Progress {
            sent: before.sent.max(index + 1),
            ..before
        });
        index >= before.sent
    }
}
