//! Plans what an operator asks of `corelog topic reassign`.

use std::collections::BTreeSet;
use std::sync::Arc;

use corelog_collections::InsertAll;
use corelog_metadata::Replicas;
use corelog_protocol::{BrokerId, PartitionIndex};

use super::counts::PASSES;
use super::loads::is_evened;
use super::{Planner, Room, Unplaced, without};
use crate::cluster::Cluster;
use crate::disk::NoRoom;

/// The requested placement of the partitions that are not pinned.
#[derive(Default, Debug)]
pub struct PlacementGoal {
    /// Each has its replicas on exactly these brokers.
    pub onto: Vec<BrokerId>,
    pub away_from: Vec<BrokerId>,
    pub factor: Option<usize>,
    pub balance: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum GoalError {
    #[error("there is no broker {0}: `corelog cluster describe` lists them")]
    UnknownBroker(BrokerId),
    #[error("--replicas names a broker twice")]
    NamedTwice,
    #[error(
        "{topic} needs {factor} replicas of each partition, and only {brokers} brokers can hold them: add a broker, \
         or give a lower --replication-factor"
    )]
    TooFewBrokers {
        topic: Arc<str>,
        factor: usize,
        brokers: usize,
    },
    #[error("there is no room for a replica of {topic}-{partition}. At best, {closest}")]
    NoRoom {
        topic: Arc<str>,
        partition: PartitionIndex,
        closest: Box<NoRoom>,
    },
}

/// Returns the replicas of each of the cluster's partitions, in their order. To even out counts, the
/// smallest candidate moves first.
pub fn place(cluster: &Cluster, goal: &PlacementGoal) -> Result<Vec<Replicas>, GoalError> {
    let held = cluster.partitions.iter().flat_map(|it| &it.replicas);
    let mut named = goal.onto.iter().chain(&goal.away_from).chain(held);
    let known: BTreeSet<_> = cluster.brokers.iter().map(|it| it.id).insert_all();
    if let Some(unknown) = named.find(|it| !known.contains(it)) {
        return Err(GoalError::UnknownBroker(*unknown));
    }
    if goal.onto.iter().copied().insert_all::<BTreeSet<_>>().len() != goal.onto.len() {
        return Err(GoalError::NamedTwice);
    }
    let mut planner = Planner::new(cluster);
    let is_allowed = |broker: &usize| !goal.away_from.contains(&cluster.brokers[*broker].id);
    planner.takers.retain(is_allowed);
    let mut movable = planner.smallest_first(|it| !cluster.partitions[it].is_pinned);
    for partition in planner.largest_first(|it| !cluster.partitions[it].is_pinned) {
        planner.fulfil(partition, goal)?;
    }
    for pass in PASSES.into_iter().filter(|_| goal.balance) {
        planner.sweep(&movable, |planner, partition| {
            let step = planner.more_even(partition, pass, Room::BelowCeiling, |_| true);
            step.map(|it| planner.assign(partition, it)).is_some()
        });
    }
    if let ([only], [_, ..]) = (&movable[..], &goal.onto[..]) {
        planner.assign_named(*only, &goal.onto);
    } else {
        movable
            .retain(|it| goal.balance || planner.replicas(*it) != cluster.partitions[*it].replicas);
        planner.sweep(&movable, Planner::even_out_leader_counts);
    }
    let partitions = 0..cluster.partitions.len();
    Ok(partitions.map(|it| planner.replicas(it)).collect())
}

impl Planner<'_> {
    fn fulfil(&mut self, partition: usize, goal: &PlacementGoal) -> Result<(), GoalError> {
        let before = &self.assignments[partition];
        let mut after = before.clone();
        let mut factor = goal.factor.unwrap_or(after.len());
        if !goal.onto.is_empty() {
            after.retain(|it| goal.onto.contains(&self.id(*it)));
            let named = goal.onto.iter().filter_map(|id| self.position(*id));
            after.extend(named.filter(|it| !before.contains(it)));
            factor = after.len();
        }
        after.retain(|it| !goal.away_from.contains(&self.id(*it)));
        while after.len() > factor {
            let going = after.iter().copied().max_by_key(|&going| {
                (
                    !self.is_in_sync(partition, going),
                    self.rack_count(&without(&after, going)),
                    self.loads
                        .stays_above(going, self.cluster.disk_limits.high_percent),
                    self.loads.replicas.of(partition, going),
                )
            });
            after.retain(|it| Some(*it) != going);
        }
        let kept = after.len();
        self.assign(partition, after);
        for brokers in kept..factor {
            let added = self.add_replica(partition, &goal.away_from, Room::BelowCeiling);
            added.map_err(|unplaced| {
                let it = &self.cluster.partitions[partition];
                let topic = Arc::clone(&it.topic);
                match unplaced {
                    Unplaced::NoBroker => GoalError::TooFewBrokers {
                        topic,
                        factor,
                        brokers,
                    },
                    Unplaced::NoRoom(closest) => GoalError::NoRoom {
                        topic,
                        partition: it.id.partition,
                        closest: Box::new(closest),
                    },
                }
            })?;
        }
        Ok(())
    }

    /// Balances preferred leaders by reordering replicas, which copies no data.
    fn even_out_leader_counts(&mut self, partition: usize) -> bool {
        let mut brokers = self.assignments[partition].clone();
        let counts = |at: usize| self.loads.leaders.of(partition, brokers[at]);
        let others = (1..brokers.len()).filter(|at| self.is_taker(brokers[*at]));
        let least = others.min_by_key(|at| counts(*at));
        let Some(at) = least.filter(|at| is_evened(counts(0), counts(*at))) else {
            return false;
        };
        brokers.swap(0, at);
        self.assign(partition, brokers);
        true
    }
}
