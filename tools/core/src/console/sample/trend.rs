//! Tells whether a group's lag grows or shrinks.
//!
//! A healthy group's lag also rises: between its commits, with the traffic, and for minutes on end
//! when its commit interval is close to the sample interval. So lag has a direction only while the
//! group is a whole window behind in some partition, and the window's newest third lies wholly
//! above, or below, its oldest.

use std::collections::VecDeque;

use serde::Serialize;

use crate::console::history::push_bounded;

/// A minute of samples, at the default interval.
const WINDOW: usize = 12;

/// A time in milliseconds, and an amount.
type Reading = (i64, u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    Growing,
    Shrinking,
    Steady,
}

#[derive(Clone, Default)]
pub struct Trend {
    window: VecDeque<Reading>,
    /// Where the growth began. It outlasts pauses of the producers.
    growth_start: Option<Reading>,
    is_overdue: bool,
}

/// A partition's high watermarks over the window, oldest first.
#[derive(Clone, Copy, Default)]
pub(super) struct PastEnds([Option<i64>; WINDOW]);

impl PastEnds {
    pub(super) fn push(&mut self, end: i64) {
        self.0.rotate_left(1);
        self.0[WINDOW - 1] = Some(end);
    }

    /// Whether records from before the window are uncommitted. A single one may be a transaction
    /// marker, which consumers need not commit.
    pub(super) fn is_overdue(&self, committed: i64) -> bool {
        self.0[0].is_some_and(|end| committed < end - 1)
    }

    /// Whether all records from before the window are known to be committed.
    pub(super) fn is_covered(&self, committed: i64) -> bool {
        self.0[0].is_some_and(|end| committed >= end)
    }
}

impl Trend {
    pub fn record(&mut self, at: i64, lag: u64, is_overdue: bool) {
        self.is_overdue = is_overdue;
        push_bounded(&mut self.window, WINDOW, (at, lag));
        let lowest = self.window.iter().rev().min_by_key(|it| it.1).copied();
        self.growth_start = match self.slope() {
            Some(Direction::Growing) => self.growth_start.or(lowest),
            Some(Direction::Steady) => self.growth_start.filter(|it| is_overdue && it.1 < lag),
            Some(Direction::Shrinking) | None => None,
        };
    }

    /// `None` until the window is full.
    pub fn direction(&self) -> Option<Direction> {
        let slope = self.slope()?;
        Some(if self.is_overdue {
            slope
        } else {
            Direction::Steady
        })
    }

    /// `None` until the window is full.
    pub(super) fn window_ms(&self) -> Option<i64> {
        Some(self.window.get(WINDOW - 1)?.0 - self.window.front()?.0)
    }

    fn slope(&self) -> Option<Direction> {
        if self.window.len() < WINDOW {
            return None;
        }
        let [old, middle, new] = [0, 1, 2].map(|third| {
            let readings = self.window.iter().skip(third * WINDOW / 3);
            let lags = readings.take(WINDOW / 3).map(|it| it.1);
            lags.clone().min()..lags.max()
        });
        Some(if new.start > old.end && new.end > middle.end {
            Direction::Growing
        } else if new.end < old.start && new.start < middle.start {
            Direction::Shrinking
        } else {
            Direction::Steady
        })
    }

    pub fn growing_since(&self) -> Option<i64> {
        let (since, _) = self.growth_start?;
        (self.direction()? == Direction::Growing).then_some(since)
    }

    pub fn caught_up_in_ms(&self) -> Option<u64> {
        let left = ms_to_zero(*self.window.front()?, *self.window.back()?)?;
        (self.direction()? == Direction::Shrinking).then_some(left)
    }
}

/// Extrapolates two readings. `None` unless the amount falls.
pub(crate) fn ms_to_zero((start, first): Reading, (end, last): Reading) -> Option<u64> {
    (last < first).then(|| (last as f64 * (end - start) as f64 / (first - last) as f64) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trend(samples: u64, lag: impl Fn(u64) -> u64) -> Trend {
        let mut trend = Trend::default();
        (0..samples).for_each(|at| trend.record(at as i64, lag(at), true));
        trend
    }

    #[test]
    fn lag_between_commits_and_a_single_step_are_steady() {
        for samples in 12..40 {
            for period in 1..=11 {
                let sawtooth = trend(samples, |at| at % period * 100);
                assert_eq!(sawtooth.direction(), Some(Direction::Steady));
            }
        }
        assert_eq!(trend(20, |at| u64::from(at > 13)).growing_since(), None);
    }

    #[test]
    fn rising_lag_is_steady_while_the_commits_keep_up() {
        for (consumed, expected) in [(99, Direction::Steady), (50, Direction::Growing)] {
            let (mut trend, mut ends) = (Trend::default(), PastEnds::default());
            for at in 0..90_i64 {
                let (end, committed) = (100 * at, consumed * at);
                ends.push(end);
                trend.record(
                    at,
                    i64::abs_diff(end, committed),
                    ends.is_overdue(committed),
                );
            }
            assert_eq!(trend.direction(), Some(expected));
        }
    }

    #[test]
    fn growth_is_dated_from_its_start_across_a_pause() {
        let lag = |at: u64| at.clamp(20, 40) + at.max(70);
        assert_eq!(trend(35, lag).growing_since(), Some(20));
        assert_eq!(trend(65, lag).growing_since(), None);
        assert_eq!(trend(90, lag).growing_since(), Some(20));
    }

    #[test]
    fn growth_is_dated_from_before_the_group_was_a_window_behind() {
        let mut trend = Trend::default();
        (0..60).for_each(|at| trend.record(at, at.max(20).unsigned_abs(), false));
        assert_eq!(trend.growing_since(), None);
        trend.record(60, 60, true);
        assert_eq!(trend.growing_since(), Some(20));
    }

    #[test]
    fn a_new_partition_is_neither_overdue_nor_covered() {
        let mut ends = PastEnds::default();
        for _ in 0..WINDOW {
            assert!(!ends.is_overdue(0) && !ends.is_covered(0));
            ends.push(100);
        }
        assert!(ends.is_overdue(0) && ends.is_covered(100) && !ends.is_covered(99));
    }

    #[test]
    fn shrinking_lag_has_an_estimated_end() {
        assert_eq!(trend(21, |at| 300 - 10 * at).caught_up_in_ms(), Some(10));
    }
}
