//! The balancing rule `full`: moves the largest replicas that fit elsewhere off the full disks.
//!
//! A reassignment frees nothing until min ISR of its target replicas are in sync, and a replica on
//! a full disk cannot catch up. So a move also replaces as many replicas on full disks as it needs
//! to complete.

use std::cmp::Reverse;

use corelog_collections::DynSort;
use corelog_metadata::BalanceRule;

use super::{Assignment, Planner, Room, without};
use crate::cluster::Mobility;

impl Planner<'_> {
    pub(super) fn relieve_full_disks(&mut self) -> bool {
        let limits = self.cluster.disk_limits;
        let brokers = 0..self.cluster.brokers.len();
        let mut full =
            Vec::from_iter(brokers.filter(|it| self.disk(*it).is_some_and(|it| it.is_full)));
        full.dyn_sort_by_key(|it| {
            Reverse(
                self.disk(*it)
                    .map(|it| i128::from(it.usage.used_bytes) * 1_000 / it.bytes_at(100)),
            )
        });
        let mut has_changed = !full.is_empty() && self.unblock_moves();
        // If room is scarce, every broker must take records again before one gets more.
        for percent in [limits.ceiling_percent(), limits.low_percent] {
            for &broker in &full {
                has_changed |= self.relieve(broker, percent);
            }
        }
        has_changed
    }

    fn relieve(&mut self, broker: usize, percent: u16) -> bool {
        let held = self.smallest_first(|it| {
            self.assignments[it].contains(&broker) && self.may_move(BalanceRule::Full, it)
        });
        // A replica in quarantine keeps its space, so those that would go there come last.
        let (kept, freed): (Vec<_>, Vec<_>) = held.into_iter().rev().partition(|it| {
            self.cluster.partitions[*it].is_unproven && !self.will_be_in_sync(*it, broker)
        });
        let mut has_changed = false;
        for partition in freed.into_iter().chain(kept) {
            if self.loads.stays_above(broker, percent)
                && let Some(after) = self.off_full_disk(partition, broker)
            {
                self.assign_by(BalanceRule::Full, partition, after);
                has_changed = true;
            }
        }
        has_changed
    }

    /// An assignment that frees space on `broker`, and can complete.
    pub(super) fn off_full_disk(&self, partition: usize, broker: usize) -> Option<Assignment> {
        if self.cluster.partitions[partition].size_bytes == 0
            || !self.assignments[partition].contains(&broker)
        {
            return None;
        }
        let (before, room) = (
            &self.assignments[partition],
            self.room_for_relief(partition),
        );
        let among = |takers: &[usize]| self.replacement(takers, before, partition, broker, room);
        let (_, after) =
            among(&self.safe_takers(partition, broker)).or_else(|| among(&self.takers))?;
        self.completing(partition, after)
    }

    /// Amends the controller's moves whose remaining replicas have filled up since they began.
    fn unblock_moves(&mut self) -> bool {
        let partitions = &self.cluster.partitions;
        let blocked = self.smallest_first(|it| {
            partitions[it].mobility == Mobility::Moving
                && !partitions[it].is_pinned
                && self.rules[it].is_none()
                && !self.can_complete(it, &self.assignments[it])
        });
        let mut has_changed = false;
        for partition in blocked {
            if let Some(after) = self.completing(partition, self.assignments[partition].clone()) {
                self.assign_by(BalanceRule::Full, partition, after);
                has_changed = true;
            }
        }
        has_changed
    }

    /// Replaces replicas that are behind on full disks, until a move to `target` can complete.
    fn completing(&self, partition: usize, mut target: Assignment) -> Option<Assignment> {
        // The next round would cancel the move, to replace that broker first.
        if target.iter().any(|it| self.is_dead(*it)) {
            return None;
        }
        let room = self.room_for_relief(partition);
        for broker in target.clone() {
            if !self.can_complete(partition, &target)
                && !self.will_be_in_sync(partition, broker)
                && self.is_above_ceiling(broker)
            {
                let replaced = self
                    .replacement(&self.takers, &target, partition, broker, room)
                    .map(|(_, after)| after);
                target = replaced
                    .or_else(|| self.leaving_instead(partition, &target, broker))
                    .unwrap_or(target);
            }
        }
        self.can_complete(partition, &target).then_some(target)
    }

    /// Lets the move under way drop `behind`, and keep a replica in sync that it was to drop.
    fn leaving_instead(
        &self,
        partition: usize,
        target: &[usize],
        behind: usize,
    ) -> Option<Assignment> {
        let it = &self.cluster.partitions[partition];
        let leaving = it.in_sync.iter().filter(|id| !it.replicas.contains(id));
        leaving
            .filter_map(|id| self.position(*id))
            .find_map(|kept| {
                let mut after = without(target, behind);
                after.push(kept);
                (!target.contains(&kept) && self.keeps_racks(partition, target, &after))
                    .then_some(after)
            })
    }

    fn can_complete(&self, partition: usize, target: &[usize]) -> bool {
        let in_sync = target
            .iter()
            .filter(|it| self.will_be_in_sync(partition, **it));
        in_sync.count() >= self.cluster.partitions[partition].min_in_sync
    }

    fn will_be_in_sync(&self, partition: usize, broker: usize) -> bool {
        let (it, id) = (&self.cluster.partitions[partition], self.id(broker));
        it.in_sync.contains(&id) || it.adding.contains(&id) || !it.replicas.contains(&id)
    }

    /// A partition that is about to refuse records takes any room that there is now. One that has
    /// enough other replicas must not make further disks fill up later.
    fn room_for_relief(&self, partition: usize) -> Room {
        let sound = self.assignments[partition]
            .iter()
            .filter(|it| self.will_be_in_sync(partition, **it) && !self.is_above_ceiling(**it));
        match sound.count() < self.cluster.partitions[partition].min_in_sync {
            true => Room::BelowLowLimitForNow,
            false => Room::BelowLowLimit,
        }
    }

    fn is_above_ceiling(&self, broker: usize) -> bool {
        self.disk(broker)
            .is_some_and(|it| it.is_above_ceiling(self.cluster.disk_limits))
    }
}
