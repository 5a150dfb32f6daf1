//! Plans replica placement. Replicas stay put where possible, and the smallest candidate moves
//! first.
//!
//! A broker's load is its replica count, first for the same topic and then overall: sizes and
//! traffic change, and a topic's partitions tend to be alike.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;
use corelog_client::{BrokerId, BrokerStanding};

/// One partition of the cluster.
#[derive(Clone, Debug)]
pub(super) struct PartitionAssignment<'a> {
    pub(super) topic: &'a str,
    /// The preferred leader first.
    pub(super) replicas: Vec<BrokerId>,
    /// The ISR. Its members are removed last.
    pub(super) in_sync: &'a [BrokerId],
    pub(super) size_bytes: u64,
    /// If false, the partition only counts as load.
    pub(super) may_move: bool,
}

/// The requested placement of the movable partitions.
#[derive(Default)]
pub(super) struct PlacementGoal {
    /// Each has its replicas on exactly these brokers.
    pub(super) onto: Vec<BrokerId>,
    pub(super) away_from: Vec<BrokerId>,
    pub(super) factor: Option<usize>,
    pub(super) balance: bool,
}

/// Which replicas a balance may move.
#[derive(Clone, Copy)]
enum Round {
    /// From a broker that has more than its share of the topic.
    TopicSurplus,
    /// To a broker that has two fewer of the topic.
    TopicGap,
    /// From a broker that has more than its share of all replicas.
    Surplus,
    Any,
}

/// Unavoidable moves come first, so that a broker does not give up a replica only to receive
/// another.
const ROUNDS: [Round; 4] = [
    Round::TopicSurplus,
    Round::TopicGap,
    Round::Surplus,
    Round::Any,
];

/// Assigns new replicas to the partitions.
///
/// # Errors
/// `wish` names an unknown broker, or needs more brokers than are eligible.
pub(super) fn place(
    partitions: &mut [PartitionAssignment<'_>],
    brokers: &[BrokerStanding],
    wish: &PlacementGoal,
) -> anyhow::Result<()> {
    for id in wish.onto.iter().chain(&wish.away_from) {
        let is_known = brokers.iter().any(|it| it.id == *id);
        ensure!(
            is_known,
            "there is no broker {id}: `corelog cluster describe` lists them"
        );
    }
    let distinct: BTreeSet<_> = wish.onto.iter().collect();
    ensure!(
        distinct.len() == wish.onto.len(),
        "--replicas names a broker twice"
    );
    let mut planner = Planner::new(partitions, brokers, wish);
    let mut movable: Vec<&mut PartitionAssignment<'_>> =
        partitions.iter_mut().filter(|it| it.may_move).collect();
    movable.sort_by_key(|it| it.size_bytes);
    let before: Vec<Vec<BrokerId>> = movable.iter().map(|it| it.replicas.clone()).collect();
    for partition in &mut movable {
        planner.fulfil(partition, wish)?;
    }
    for round in ROUNDS.into_iter().filter(|_| wish.balance) {
        while sweep(&mut movable, |partition| planner.even_out(partition, round)) {}
    }
    if let ([only], [_, ..]) = (&mut movable[..], &wish.onto[..]) {
        only.replicas.clone_from(&wish.onto);
        return Ok(());
    }
    let changed = movable.into_iter().zip(before);
    let changed = changed.filter(|(it, before)| wish.balance || it.replicas != *before);
    let mut changed: Vec<_> = changed.map(|(partition, _)| partition).collect();
    while sweep(&mut changed, |partition| {
        planner.even_out_leaders(partition)
    }) {}
    Ok(())
}

/// Repeats `step` on each partition, smallest first, until it makes no change. Returns whether
/// anything changed.
fn sweep<'a>(
    partitions: &mut [&mut PartitionAssignment<'a>],
    mut step: impl FnMut(&mut PartitionAssignment<'a>) -> bool,
) -> bool {
    let mut has_changed = false;
    for partition in partitions {
        while step(partition) {
            has_changed = true;
        }
    }
    has_changed
}

struct Planner<'a, 'b> {
    brokers: &'b [BrokerStanding],
    /// Brokers eligible for replicas and leadership.
    takers: Vec<BrokerId>,
    replicas: Counts<'a>,
    leaders: Counts<'a>,
}

impl<'a, 'b> Planner<'a, 'b> {
    fn new(
        partitions: &[PartitionAssignment<'a>],
        brokers: &'b [BrokerStanding],
        wish: &PlacementGoal,
    ) -> Self {
        let takers = brokers.iter().filter(|it| !it.fenced && !it.draining);
        let takers = takers
            .map(|it| it.id)
            .filter(|id| !wish.away_from.contains(id));
        let mut planner = Self {
            brokers,
            takers: takers.collect(),
            replicas: Counts::default(),
            leaders: Counts::default(),
        };
        partitions
            .iter()
            .for_each(|partition| planner.count(partition, 1));
        planner
    }

    fn count(&mut self, partition: &PartitionAssignment<'a>, by: isize) {
        for (place, broker) in partition.replicas.iter().enumerate() {
            self.replicas.add(partition.topic, *broker, by);
            if place == 0 {
                self.leaders.add(partition.topic, *broker, by);
            }
        }
    }

    fn set(&mut self, partition: &mut PartitionAssignment<'a>, replicas: Vec<BrokerId>) {
        self.count(partition, -1);
        partition.replicas = replicas;
        self.count(partition, 1);
    }

    fn fulfil(
        &mut self,
        partition: &mut PartitionAssignment<'a>,
        wish: &PlacementGoal,
    ) -> anyhow::Result<()> {
        let (topic, mut replicas) = (partition.topic, partition.replicas.clone());
        let mut factor = wish.factor.unwrap_or(replicas.len());
        if !wish.onto.is_empty() {
            replicas.retain(|it| wish.onto.contains(it));
            replicas.extend(
                wish.onto
                    .iter()
                    .filter(|it| !partition.replicas.contains(it)),
            );
            factor = replicas.len();
        }
        replicas.retain(|it| !wish.away_from.contains(it));
        while replicas.len() > factor {
            let going = replicas.iter().copied().max_by_key(|going| {
                let racks_left = self.racks(replicas.iter().filter(|it| *it != going));
                (
                    !partition.in_sync.contains(going),
                    racks_left,
                    self.replicas.of(topic, *going),
                )
            });
            replicas.retain(|it| Some(*it) != going);
        }
        while replicas.len() < factor {
            let Some(taker) = self.best_taker(topic, &replicas) else {
                anyhow::bail!(
                    "{topic} needs {factor} replicas of each partition, and only {} brokers can hold them: add a broker, \
                     or give a lower --replication-factor",
                    replicas.len()
                );
            };
            replicas.push(taker);
        }
        self.set(partition, replicas);
        Ok(())
    }

    /// The least loaded eligible broker, preferring another rack.
    fn best_taker(&self, topic: &'a str, beside: &[BrokerId]) -> Option<BrokerId> {
        let takers = self
            .takers
            .iter()
            .copied()
            .filter(|it| !beside.contains(it));
        takers.min_by_key(|taker| {
            let racks = self.racks(beside.iter().chain([taker]));
            (std::cmp::Reverse(racks), self.replicas.of(topic, *taker))
        })
    }

    /// Moves one replica if that improves the balance without reducing rack diversity.
    fn even_out(&mut self, partition: &mut PartitionAssignment<'a>, round: Round) -> bool {
        let topic = partition.topic;
        let steps = partition.replicas.iter().filter_map(|from| {
            let mut replicas = partition.replicas.clone();
            replicas.retain(|it| it != from);
            let to = self.best_taker(topic, &replicas)?;
            replicas.push(to);
            let keeps_racks = self.racks(&replicas) >= self.racks(&partition.replicas);
            let is_better = keeps_racks
                && self.replicas.is_evened(topic, *from, to)
                && self.is_due(round, topic, *from, to);
            is_better.then(|| (self.replicas.of(topic, *from), replicas))
        });
        let best = steps.max_by_key(|(load, _)| *load);
        best.map(|(_, replicas)| self.set(partition, replicas))
            .is_some()
    }

    fn is_due(&self, round: Round, topic: &'a str, from: BrokerId, to: BrokerId) -> bool {
        let load = |broker: BrokerId| self.replicas.of(topic, broker);
        let loads = self.takers.iter().map(|it| load(*it));
        // Without this replica, it still has the average.
        let has_surplus =
            |count: isize, sum: isize| (count - 1) * self.takers.len() as isize >= sum;
        match round {
            Round::TopicSurplus => has_surplus(load(from).0, loads.map(|it| it.0).sum()),
            Round::TopicGap => load(from).0 - load(to).0 > 1,
            Round::Surplus => has_surplus(load(from).1, loads.map(|it| it.1).sum()),
            Round::Any => true,
        }
    }

    /// Balances preferred leaders by reordering replicas, which copies no data.
    fn even_out_leaders(&mut self, partition: &mut PartitionAssignment<'a>) -> bool {
        let (topic, mut replicas) = (partition.topic, partition.replicas.clone());
        let others = (1..replicas.len()).filter(|at| self.takers.contains(&replicas[*at]));
        let least = others.min_by_key(|at| self.leaders.of(topic, replicas[*at]));
        let Some(at) = least.filter(|at| self.leaders.is_evened(topic, replicas[0], replicas[*at]))
        else {
            return false;
        };
        replicas.swap(0, at);
        self.set(partition, replicas);
        true
    }

    /// Counts distinct racks. A broker without a rack counts as its own.
    fn racks<'c>(&self, brokers: impl IntoIterator<Item = &'c BrokerId>) -> usize {
        let rack = |id: &BrokerId| {
            let broker = self.brokers.iter().find(|it| it.id == *id);
            broker.and_then(|it| it.rack.as_deref()).ok_or(*id)
        };
        brokers.into_iter().map(rack).collect::<BTreeSet<_>>().len()
    }
}

/// Replicas or leaders, by broker.
#[derive(Default)]
struct Counts<'a> {
    by_topic: BTreeMap<(&'a str, BrokerId), isize>,
    in_all: BTreeMap<BrokerId, isize>,
}

impl<'a> Counts<'a> {
    fn add(&mut self, topic: &'a str, broker: BrokerId, by: isize) {
        *self.by_topic.entry((topic, broker)).or_default() += by;
        *self.in_all.entry(broker).or_default() += by;
    }

    /// The broker's count for `topic`, and its total.
    fn of(&self, topic: &'a str, broker: BrokerId) -> (isize, isize) {
        let count = |found: Option<&isize>| found.copied().unwrap_or(0);
        (
            count(self.by_topic.get(&(topic, broker))),
            count(self.in_all.get(&broker)),
        )
    }

    /// Whether the move strictly reduces the imbalance, which guarantees that sweeps terminate.
    fn is_evened(&self, topic: &'a str, from: BrokerId, to: BrokerId) -> bool {
        let (from, to) = (self.of(topic, from), self.of(topic, to));
        (from.0 - to.0, from.1 - to.1) > (1, 1)
    }
}

#[cfg(test)]
mod tests;
