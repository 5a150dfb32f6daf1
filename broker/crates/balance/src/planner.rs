//! Plans replica placement by small steps, each of which strictly reduces an imbalance. So planning
//! ends, and replicas stay put where possible.
//!
//! A broker's load is its replica count, first for the same topic and then overall: sizes and
//! traffic change, and a topic's partitions tend to be alike. Brokers and partitions are known here
//! by their positions in the [`Cluster`].

mod choice;
mod counts;
mod creation;
mod crowding;
mod full;
mod goal;
mod leaders;
mod loads;
mod racks;
mod rules;
mod unmet;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use corelog_collections::InsertAll;
use corelog_metadata::{BalanceRule, Replicas};
use corelog_protocol::BrokerId;
use smallvec::SmallVec;

pub(crate) use self::choice::Room;
pub use self::choice::Unplaced;
use self::crowding::Crowding;
pub use self::goal::{GoalError, PlacementGoal, place};
use self::loads::Loads;
use crate::cluster::{BrokerState, Cluster, Partition};

/// A partition's brokers, the preferred leader first.
type Assignment = SmallVec<usize, 4>;

pub(crate) struct Planner<'a> {
    cluster: &'a Cluster,
    /// By broker. A broker without a rack counts as its own.
    racks: Vec<usize>,
    /// The brokers that may get replicas and leaderships.
    takers: Vec<usize>,
    /// By partition.
    assignments: Vec<Assignment>,
    /// By partition: the rule that has changed its assignment.
    rules: Vec<Option<BalanceRule>>,
    /// The partitions that a rule has changed, the most urgent first.
    changed: Vec<usize>,
    loads: Loads<'a>,
    /// By broker, before the plan.
    crowding: Vec<Crowding>,
    /// How many new partitions have each pair of leader and second replica.
    second_replicas: BTreeMap<(usize, usize), usize>,
}

impl<'a> Planner<'a> {
    /// # Panics
    /// A partition names a broker that the cluster lacks.
    pub(crate) fn new(cluster: &'a Cluster) -> Self {
        let brokers = cluster.brokers.iter().enumerate();
        let positions: BTreeMap<BrokerId, usize> =
            brokers.clone().map(|(at, it)| (it.id, at)).insert_all();
        let mut first_of_rack = BTreeMap::new();
        let racks = brokers.clone().map(|(at, it)| match &it.rack {
            Some(rack) => *first_of_rack.entry(rack).or_insert(at),
            None => at,
        });
        let takers = brokers.filter(|(_, it)| it.state == BrokerState::Serving);
        let partitions = cluster.partitions.iter();
        let assignments = partitions.map(|it| it.replicas.iter().map(|id| positions[id]).collect());
        let assignments: Vec<Assignment> = assignments.collect();
        let loads = Loads::new(cluster, &assignments);
        Self {
            cluster,
            racks: racks.collect(),
            takers: takers.map(|(at, _)| at).collect(),
            crowding: Crowding::of_all(cluster, &loads),
            loads,
            rules: vec![None; assignments.len()],
            changed: Vec::new(),
            second_replicas: BTreeMap::new(),
            assignments,
        }
    }

    /// Each partition that the rules have changed, with the rule and its new replicas; the most
    /// urgent first.
    pub(crate) fn changes(&self) -> impl Iterator<Item = (usize, BalanceRule, Replicas)> {
        self.changed.iter().filter_map(|&partition| {
            let (before, after) = (
                &self.cluster.partitions[partition].replicas,
                self.replicas(partition),
            );
            let rule = match after.iter().all(|it| before.contains(it)) {
                true => BalanceRule::Leaders,
                false => self.rules[partition]?,
            };
            (after != *before).then_some((partition, rule, after))
        })
    }

    pub(crate) fn replicas(&self, partition: usize) -> Replicas {
        let brokers = self.assignments[partition].iter();
        brokers.map(|it| self.id(*it)).collect()
    }

    fn id(&self, broker: usize) -> BrokerId {
        self.cluster.brokers[broker].id
    }

    fn position(&self, id: BrokerId) -> Option<usize> {
        self.cluster.brokers.iter().position(|it| it.id == id)
    }

    fn is_taker(&self, broker: usize) -> bool {
        self.takers.binary_search(&broker).is_ok()
    }

    fn is_in_sync(&self, partition: usize, broker: usize) -> bool {
        let in_sync = &self.cluster.partitions[partition].in_sync;
        in_sync.contains(&self.id(broker))
    }

    fn assign(&mut self, partition: usize, assignment: Assignment) {
        let before = std::mem::replace(&mut self.assignments[partition], assignment);
        self.loads
            .change(partition, &before, &self.assignments[partition]);
    }

    fn assign_by(&mut self, rule: BalanceRule, partition: usize, assignment: Assignment) {
        if self.rules[partition].is_none() {
            self.rules[partition] = Some(rule);
            self.changed.push(partition);
        }
        self.assign(partition, assignment);
    }

    fn smallest_first(&self, is_chosen: impl Fn(usize) -> bool) -> Vec<usize> {
        self.sorted_by(&is_chosen, |it| it.size_bytes)
    }

    /// The order in which replicas that must move find room best.
    pub(crate) fn largest_first(&self, is_chosen: impl Fn(usize) -> bool) -> Vec<usize> {
        self.sorted_by(&is_chosen, |it| {
            u64::MAX - it.size_bytes.saturating_add(it.growth_bytes)
        })
    }

    /// Sorts copies of the keys, because a large cluster's partitions do not fit a CPU's cache.
    fn sorted_by(
        &self,
        is_chosen: &dyn Fn(usize) -> bool,
        key: fn(&Partition) -> u64,
    ) -> Vec<usize> {
        let chosen = (0..self.assignments.len()).filter(|it| is_chosen(*it));
        let mut keyed = Vec::from_iter(chosen.map(|it| (key(&self.cluster.partitions[it]), it)));
        keyed.sort_unstable();
        keyed.iter().map(|(_, partition)| *partition).collect()
    }

    /// Repeats `step` on each partition until it changes none. Returns whether anything changed.
    fn sweep(
        &mut self,
        partitions: &[usize],
        mut step: impl FnMut(&mut Self, usize) -> bool,
    ) -> bool {
        let mut has_changed = false;
        loop {
            let mut is_settled = true;
            for &partition in partitions {
                while step(self, partition) {
                    (has_changed, is_settled) = (true, false);
                }
            }
            if is_settled {
                return has_changed;
            }
        }
    }

    /// The best of `among` for the replica on `from`, and what becomes of the assignment `before`.
    /// `None` if there is none, or if the partition would not [keep its racks](Self::keeps_racks).
    fn replacement(
        &self,
        among: &[usize],
        before: &[usize],
        partition: usize,
        from: usize,
        room: Room,
    ) -> Option<(usize, Assignment)> {
        let mut after = without(before, from);
        let to = self.best_taker(among, partition, &after, room)?;
        after.push(to);
        (to != from && self.keeps_racks(partition, before, &after)).then_some((to, after))
    }

    /// Orders the brokers that could give up a replica: the highest should.
    fn surplus(&self, partition: usize, broker: usize) -> impl Ord + use<> {
        let replicas = self.loads.replicas.of(partition, broker);
        (
            replicas,
            self.loads.core(partition, broker).held,
            Reverse(broker),
        )
    }
}

fn without(brokers: &[usize], broker: usize) -> Assignment {
    brokers.iter().copied().filter(|it| *it != broker).collect()
}
