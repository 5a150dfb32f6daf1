//! The stream time of a task or of one windowed operator.

use std::cell::Cell;
use std::ops::Range;

use corelog_protocol::Timestamp;

use super::NO_TIME;
use crate::canary::{Canary, is_planted};

/// Tracks the *horizon*: stream time less the grace period. It never goes back.
///
/// The horizon is what gets committed, so a restart with another grace period neither reopens a
/// window nor skips a final result.
pub(crate) struct StreamTime {
    grace: i64,
    progress: Cell<Progress>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The largest record time. Stream time stays below it while an upstream task holds it back.
    pub(crate) seen: i64,
    pub(crate) horizon: i64,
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
        }
    }
}

impl StreamTime {
    pub(crate) fn of_task(progress: Progress) -> Self {
        Self {
            grace: 0,
            progress: Cell::new(progress),
        }
    }

    pub(crate) fn of_operator(progress: Progress, grace: i64) -> Self {
        Self {
            grace: grace - i64::from(is_planted(Canary::InclusiveHorizon)),
            progress: Cell::new(progress),
        }
    }

    pub(crate) fn progress(&self) -> Progress {
        self.progress.get()
    }

    #[inline]
    pub(crate) fn horizon(&self) -> i64 {
        self.progress.get().horizon
    }

    /// Moves stream time to `time`, but not past `hold`. Returns the old and the new horizon, if
    /// they differ.
    #[inline]
    pub(crate) fn advance(&self, time: i64, hold: i64) -> Option<Range<i64>> {
        let before = self.progress.get();
        let seen = before.seen.max(time);
        let horizon = before.horizon.max(seen.min(hold) - self.grace);
        self.progress.set(Progress { seen, horizon });
        (horizon > before.horizon).then_some(before.horizon..horizon)
    }
}
