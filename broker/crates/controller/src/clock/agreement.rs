//! Decides a node's time from its own clock and those of the nodes that it has asked. No I/O.
//!
//! Every clock is expressed as a boot time: what it showed when this node's boot clock was zero.
//! That is constant until the clock is set. The first of these that exists is the cluster's time:
//!
//! 1. what a majority of the system clocks shows;
//! 2. what a majority showed earlier, to this node or to those that respond;
//! 3. anything between the system clocks, if there are at least two.

use corelog_collections::DynSort;
use corelog_protocol::BrokerId;
use corelog_runtime::wall_clock::{TOLERANCE_MS, TimeSource};
use serde::{Deserialize, Serialize};

/// Clocks that are further apart form no majority, and are reported.
const DISAGREEMENT_MS: i64 = 60_000;
/// Smaller changes may be errors of measurement, which must not make timestamps go back and forth.
const JITTER_MS: u64 = 1_000;
/// Comparisons without a response before that is reported. A joining node may miss the first.
const UNVERIFIED_ROUNDS: u32 = 10;

/// A node's clocks at one moment, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct ClockReading {
    pub system: i64,
    /// The time by the last majority that the node knows of.
    pub agreed: Option<TimeRange>,
}

/// Both bounds are inclusive.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct TimeRange {
    earliest: i64,
    latest: i64,
}

/// The clocks of one comparison, as boot times.
#[derive(Debug)]
pub(super) struct Round {
    pub own: i64,
    pub others: Vec<(BrokerId, ClockReading)>,
    /// Nodes that have not responded. Those whose version tells no time count nowhere.
    pub silent: usize,
}

#[derive(Default)]
pub(crate) struct Agreement {
    agreed: Option<TimeRange>,
    /// The result of the last comparison.
    time: Option<TimeRange>,
    unverified_rounds: u32,
    /// How far the system clock is ahead of the cluster's time, or of its further bound.
    pub offset_ms: i64,
    pub trouble: Option<ClockTrouble>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum ClockTrouble {
    /// A majority has, or had, another time.
    Wrong,
    /// No majority says whether this node or the named one is right.
    Disputed(BrokerId),
    Unverified,
}

impl Agreement {
    pub(super) fn decide(&mut self, round: &Round) -> TimeSource {
        if round.others.is_empty() && round.silent == 0 {
            *self = Self::default();
            return TimeSource::System;
        }
        let majority = round.majority();
        let earlier = round.others.iter().filter_map(|(_, it)| it.agreed);
        let earlier = earlier.chain(self.agreed).reduce(TimeRange::union);
        self.agreed = majority.or(self.agreed).or(earlier);
        let Some(time) = majority.or(earlier).or_else(|| round.span()) else {
            self.unverified_rounds = self.unverified_rounds.saturating_add(1);
            let is_lasting = self.unverified_rounds >= UNVERIFIED_ROUNDS;
            (self.offset_ms, self.trouble) = (0, is_lasting.then_some(ClockTrouble::Unverified));
            return TimeSource::Unverified;
        };
        self.unverified_rounds = 0;
        (self.offset_ms, self.trouble) = round.judge(time);
        let time = self.time.filter(|it| it.is_near(time)).unwrap_or(time);
        self.time = Some(time);
        TimeSource::Cluster {
            earliest: time.earliest,
            latest: time.latest,
        }
    }

    /// What this node tells others while its clocks show `system` and `since_boot`.
    pub(super) fn reading(&self, system: i64, since_boot: i64) -> ClockReading {
        let agreed = self.agreed.map(|it| it.plus(since_boot));
        ClockReading { system, agreed }
    }
}

impl Round {
    /// A majority shows this node's time, so further responses change nothing.
    pub(super) fn confirms_own_clock(&self) -> bool {
        let is_close = |it: &i64| it.abs_diff(self.own) <= TOLERANCE_MS.unsigned_abs();
        self.system_clocks().filter(is_close).count() >= self.majority_size()
    }

    /// The range of the majority whose clocks are closest together.
    fn majority(&self) -> Option<TimeRange> {
        if self.confirms_own_clock() {
            return Some(TimeRange::at(self.own));
        }
        let mut clocks = Vec::from_iter(self.system_clocks());
        clocks.dyn_sort();
        let ranges = clocks.windows(self.majority_size()).map(|it| TimeRange {
            earliest: it[0],
            latest: it[it.len() - 1],
        });
        let closest = ranges.min_by_key(|it| it.width());
        closest.filter(|it| it.width() <= DISAGREEMENT_MS)
    }

    fn majority_size(&self) -> usize {
        let nodes = 1 + self.others.len() + self.silent;
        nodes / 2 + 1
    }

    fn span(&self) -> Option<TimeRange> {
        let all = self.system_clocks().map(TimeRange::at);
        all.reduce(TimeRange::union)
            .filter(|_| !self.others.is_empty())
    }

    fn system_clocks(&self) -> impl Iterator<Item = i64> {
        self.others
            .iter()
            .map(|(_, it)| it.system)
            .chain([self.own])
    }

    /// The offset of this node's system clock from `time`, and what to report of it.
    fn judge(&self, time: TimeRange) -> (i64, Option<ClockTrouble>) {
        let offset = std::cmp::max_by_key(
            self.own.saturating_sub(time.earliest),
            self.own.saturating_sub(time.latest),
            |it| it.unsigned_abs(),
        );
        let others = self.others.iter();
        let trouble = match others.max_by_key(|(_, it)| it.system.abs_diff(self.own)) {
            Some((other, _)) if time.width() > DISAGREEMENT_MS => ClockTrouble::Disputed(*other),
            _ => ClockTrouble::Wrong,
        };
        (
            offset,
            (offset.saturating_abs() > DISAGREEMENT_MS).then_some(trouble),
        )
    }
}

impl ClockReading {
    /// The boot times, if the clocks were read when this node's boot clock showed `since_boot`.
    pub(super) fn at_boot(self, since_boot: i64) -> Self {
        Self {
            system: self.system.saturating_sub(since_boot),
            agreed: self.agreed.map(|it| it.plus(-since_boot)),
        }
    }
}

impl TimeRange {
    fn at(time: i64) -> Self {
        Self {
            earliest: time,
            latest: time,
        }
    }

    fn plus(self, millis: i64) -> Self {
        Self {
            earliest: self.earliest.saturating_add(millis),
            latest: self.latest.saturating_add(millis),
        }
    }

    fn union(self, other: Self) -> Self {
        Self {
            earliest: self.earliest.min(other.earliest),
            latest: self.latest.max(other.latest),
        }
    }

    fn width(self) -> i64 {
        self.latest.saturating_sub(self.earliest)
    }

    fn is_near(self, other: Self) -> bool {
        self.earliest.abs_diff(other.earliest) <= JITTER_MS
            && self.latest.abs_diff(other.latest) <= JITTER_MS
    }
}
