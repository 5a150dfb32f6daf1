//! Evens out the traffic that brokers and cores lead, by reordering replicas. No data is copied.
//!
//! Loads are per core, so a broker with more cores leads more. A step between brokers lowers the
//! higher of their two loads. A step between cores does the same for these, and makes no broker
//! busy. So neither undoes the other.
//!
//! Loads are long-term averages, so that leaders do not follow a load that shifts by the hour. Recent
//! traffic only forbids steps: one that is based on a past load must not raise the present peak.

use std::cmp::Reverse;

use corelog_collections::DynSort;
use corelog_metadata::BalanceRule;

use super::{Assignment, Planner};

/// A broker or core is *busy* above this share of the mean.
const BUSY_PERCENT: u64 = 120;
/// A step that takes its target above the mean must come from this share of the target's new load.
/// Otherwise noise would decide, and two brokers or cores would pass a partition back and forth.
const GAIN_PERCENT: u64 = 110;

/// Bytes a second for each of `cores`.
#[derive(Clone, Copy)]
pub(super) struct Load {
    pub weight: u64,
    pub cores: u64,
}

impl Load {
    fn of_core(weight: u64) -> Self {
        Self { weight, cores: 1 }
    }

    fn plus(self, weight: u64) -> Self {
        let weight = self.weight + weight;
        Self { weight, ..self }
    }

    fn exceeds_percent_of(self, percent: u64, other: Self) -> bool {
        u128::from(self.weight) * u128::from(other.cores) * 100
            > u128::from(other.weight) * u128::from(self.cores * percent)
    }

    fn exceeds(self, other: Self) -> bool {
        self.exceeds_percent_of(100, other)
    }

    /// Whether moving `weight` from here to `other` is worth a change of leader.
    fn should_give(self, weight: u64, other: Self, mean: Self) -> bool {
        let after = other.plus(weight);
        let percent = if after.exceeds(mean) {
            GAIN_PERCENT
        } else {
            100
        };
        self.exceeds_percent_of(percent, after)
    }

    pub(super) fn is_busy(self, mean: Self) -> bool {
        self.exceeds_percent_of(BUSY_PERCENT, mean)
    }
}

impl Planner<'_> {
    pub(super) fn even_out_leaders(&mut self) {
        let mean = self.mean(Self::load_of);
        let mut movable = self.smallest_first(|it| self.may_move(BalanceRule::Leaders, it));
        // The heaviest first, so that few partitions change.
        movable.dyn_sort_by_key(|it| Reverse(self.loads.weight(*it)));
        // These are reassigned anyway, so any gain is worth a new order.
        let moving = Vec::from_iter(
            movable
                .iter()
                .copied()
                .filter(|it| self.rules[*it].is_some()),
        );
        self.sweep(&moving, |planner, partition| {
            planner.reorder(partition, planner.on_quieter_broker(partition, mean))
        });
        while self.relieve_busy_brokers(&movable, mean) || self.relieve_busy_cores(&movable, mean) {
        }
    }

    /// Goes down to the mean, so that the next small rise does not make them busy again.
    fn relieve_busy_brokers(&mut self, movable: &[usize], mean: Load) -> bool {
        let brokers = 0..self.cluster.brokers.len();
        let was_busy = Vec::from_iter(brokers.map(|it| self.load_of(it).is_busy(mean)));
        self.sweep(movable, |planner, partition| {
            was_busy[planner.assignments[partition][0]]
                && planner.reorder(partition, planner.on_quieter_broker(partition, mean))
        })
    }

    fn relieve_busy_cores(&mut self, movable: &[usize], mean: Load) -> bool {
        self.sweep(movable, |planner, partition| {
            planner.reorder(partition, planner.on_quieter_core(partition, mean))
        })
    }

    fn reorder(&mut self, partition: usize, step: Option<Assignment>) -> bool {
        step.map(|it| self.assign_by(BalanceRule::Leaders, partition, it))
            .is_some()
    }

    pub(super) fn mean(&self, load_of: fn(&Self, usize) -> Load) -> Load {
        let loads = self.takers.iter().map(|it| load_of(self, *it));
        Load {
            weight: loads.clone().map(|it| it.weight).sum(),
            cores: loads.map(|it| it.cores).sum(),
        }
    }

    pub(super) fn load_of(&self, broker: usize) -> Load {
        Load {
            weight: self.loads.led_by(broker),
            cores: self.cluster.brokers[broker].shards.into(),
        }
    }

    pub(super) fn recent_load_of(&self, broker: usize) -> Load {
        Load {
            weight: self.loads.recently_led_by(broker),
            ..self.load_of(broker)
        }
    }

    pub(super) fn on_quieter_broker(&self, partition: usize, mean: Load) -> Option<Assignment> {
        let (weight, recent) = (
            self.loads.weight(partition),
            self.loads.recent_weight(partition),
        );
        let leader = self.assignments[partition][0];
        let (from, recent_from) = (self.load_of(leader), self.recent_load_of(leader));
        self.led_by_other(partition, |to| {
            from.exceeds(mean)
                && from.should_give(weight, self.load_of(to), mean)
                && recent_from.exceeds(self.recent_load_of(to).plus(recent))
        })
    }

    fn on_quieter_core(&self, partition: usize, mean: Load) -> Option<Assignment> {
        let (weight, recent) = (
            self.loads.weight(partition),
            self.loads.recent_weight(partition),
        );
        let core = |broker| self.loads.core(partition, broker);
        let leading = core(self.assignments[partition][0]);
        let from = Load::of_core(leading.led);
        self.led_by_other(partition, |to| {
            from.is_busy(mean)
                && from.should_give(weight, Load::of_core(core(to).led), mean)
                && leading.recently_led > core(to).recently_led + recent
                && !self.load_of(to).plus(weight).is_busy(mean)
        })
    }

    /// The assignment with the least loaded follower that `may_lead` in front.
    fn led_by_other(
        &self,
        partition: usize,
        may_lead: impl Fn(usize) -> bool,
    ) -> Option<Assignment> {
        let brokers = &self.assignments[partition];
        let others = (1..brokers.len()).filter(|_| self.is_taker(brokers[0]));
        let others = others.filter(|at| self.is_taker(brokers[*at]) && may_lead(brokers[*at]));
        let at = others.min_by_key(|at| {
            let (load, core) = (
                self.load_of(brokers[*at]),
                self.loads.core(partition, brokers[*at]),
            );
            (load.weight / load.cores, core.led)
        })?;
        let mut reordered = brokers.clone();
        reordered.swap(0, at);
        Some(reordered)
    }
}
