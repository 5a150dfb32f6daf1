//! Places the new partitions of one topic.
//!
//! Its leaders are spread evenly. Ties go to the rack with the fewest leaders of the topic, then to
//! the broker with the fewest leaders overall. The second replica, which leads after a failover,
//! varies so that a failed broker's load spreads too.
//!
//! Each broker leads a consecutive range of partitions, because partitions without slots map to
//! shards round-robin by index ([`shard_of`]). Assigned round-robin to three brokers with three shards
//! each, all of a broker's leaders would land on one shard.
//!
//! [`shard_of`]: corelog_metadata::shard_of

use std::ops::Range;

use corelog_collections::DynSort;
use corelog_metadata::Replicas;
use corelog_protocol::BrokerId;

use super::{Assignment, Planner, Room};
use crate::cluster::BrokerState;
use crate::disk::NoRoom;

impl Planner<'_> {
    /// Returns the replicas of the `new` partitions. A draining or fenced broker is the last resort:
    /// without it, no topic with a replica on every broker could be created in a rolling restart.
    ///
    /// # Panics
    /// The cluster has fewer than `factor` brokers.
    pub(crate) fn create(&mut self, new: Range<usize>, factor: usize) -> Vec<Replicas> {
        let mut leaders = Vec::new();
        for partition in new.clone() {
            let leader = self.start_on_leader(partition, factor);
            if !leaders.contains(&leader) {
                leaders.push(leader);
            }
        }
        for partition in new.clone().filter(|_| factor > 1) {
            self.add_followers(partition, factor);
        }
        let mut placed = Vec::from_iter(new.map(|it| self.replicas(it)));
        placed.dyn_sort_by_key(|replicas| leaders.iter().position(|it| *it == replicas[0]));
        placed
    }

    /// Gives an empty partition the first of its `factor` replicas.
    pub(crate) fn start_on_leader(&mut self, partition: usize, factor: usize) -> BrokerId {
        let brokers = 0..self.cluster.brokers.len();
        let state = |it: usize| self.cluster.brokers[it].state;
        let fill = |it: usize| self.fill(it, partition, Room::Any);
        let mut of_racks = vec![0; brokers.len()];
        for broker in brokers.clone() {
            of_racks[self.racks[broker]] += self.loads.leaders.of(partition, broker).0;
        }
        // A disk that gets a replica anyway may as well lead, which takes no more space.
        let serving = brokers
            .clone()
            .filter(|it| state(*it) == BrokerState::Serving);
        let mut fills = Vec::from_iter(serving.map(fill));
        fills.sort_unstable();
        let best_known = fills.iter().flatten().next().copied();
        let needed = fills
            .into_iter()
            .take(factor)
            .max()
            .flatten()
            .max(best_known);
        let leader = brokers.min_by_key(|&it| {
            let (of_topic, in_all) = self.loads.leaders.of(partition, it);
            let space = (self.is_exhausted(it), fill(it).max(needed));
            (state(it), space, of_topic, of_racks[self.racks[it]], in_all)
        });
        let leader = leader.expect("the cluster has a broker");
        self.assign(partition, Assignment::from([leader]));
        self.id(leader)
    }

    fn add_followers(&mut self, partition: usize, factor: usize) {
        let mut replicas = self.assignments[partition].clone();
        let (leader, among) = (
            replicas[0],
            Vec::from_iter(self.brokers_from(replicas.first())),
        );
        while replicas.len() < factor {
            let follower = self.best_taker(&among, partition, &replicas, Room::Any);
            replicas.push(follower.expect("the cluster has enough brokers"));
        }
        replicas[1..].dyn_sort_by_key(|it| {
            (
                self.cluster.brokers[*it].state,
                self.times_second(leader, *it),
            )
        });
        *self
            .second_replicas
            .entry((leader, replicas[1]))
            .or_default() += 1;
        self.assign(partition, replicas);
    }

    pub(super) fn times_second(&self, leader: usize, follower: usize) -> usize {
        self.second_replicas
            .get(&(leader, follower))
            .copied()
            .unwrap_or(0)
    }

    /// The figures of the leader's disk, if no replica of the partition could take a record.
    pub(crate) fn unwritable(&self, partition: usize) -> Option<NoRoom> {
        let replicas = &self.assignments[partition];
        let leader = *replicas.first()?;
        self.no_room(leader, self.loads.disk(leader))
            .filter(|_| replicas.iter().all(|it| self.is_exhausted(*it)))
    }
}
