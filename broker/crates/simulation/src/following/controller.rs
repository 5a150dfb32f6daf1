//! A minimal controller for one partition: live brokers, the ISR, the ELR (KIP-966) and the leader.

use std::collections::BTreeMap;

use corelog_protocol::{BrokerId, LeaderEpoch, RouteHint, ShardId};
use corelog_replica::partition::{Assignment, IsrChange, Leader};

use super::pick;

#[derive(Clone, Debug)]
pub(super) struct Metadata {
    pub(super) replicas: Vec<BrokerId>,
    pub(super) leader: Option<BrokerId>,
    pub(super) leader_epoch: LeaderEpoch,
    partition_epoch: i32,
    pub(super) in_sync: Vec<BrokerId>,
    /// The ELR: replicas that left the ISR as it fell below the minimum, and so hold everything
    /// committed.
    eligible: Vec<BrokerId>,
    minimum: usize,
    pub(super) is_recovering: bool,
    /// The broker epochs of the unfenced brokers.
    live: BTreeMap<BrokerId, i64>,
    registrations: i64,
}

impl Metadata {
    pub(super) fn new(replicas: Vec<BrokerId>, minimum: usize) -> Self {
        Self {
            leader: None,
            leader_epoch: LeaderEpoch::ZERO,
            partition_epoch: 0,
            in_sync: replicas.clone(),
            eligible: Vec::new(),
            minimum,
            is_recovering: false,
            live: BTreeMap::new(),
            registrations: 0,
            replicas,
        }
    }

    /// The assignment for a broker process with this broker epoch; `None` if it is not registered
    /// yet.
    pub(super) fn assignment(&self, broker: BrokerId, epoch: Option<i64>) -> Assignment<'_> {
        let shard = ShardId::new(0);
        Assignment {
            broker,
            leader: match self.leader {
                Some(leader) if leader != broker => Leader::Other(RouteHint {
                    broker: leader,
                    shard,
                }),
                Some(_) if epoch.is_some_and(|it| self.is_live(broker, it)) => Leader::This,
                _ => Leader::Nobody,
            },
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            replicas: &self.replicas,
            min_in_sync: self.minimum,
            mirror: None,
            reversed_end: None,
            in_sync_replicas: &self.in_sync,
            is_recovering: self.is_recovering,
        }
    }

    pub(super) fn is_live(&self, broker: BrokerId, epoch: i64) -> bool {
        self.live.get(&broker) == Some(&epoch)
    }

    /// The ISR and the ELR.
    pub(super) fn isr_and_elr(&self) -> impl Iterator<Item = BrokerId> {
        self.in_sync.iter().chain(&self.eligible).copied()
    }

    /// Assigns a new broker epoch. If the broker's previous process was the leader, holds an
    /// election.
    pub(super) fn register(&mut self, broker: BrokerId) -> i64 {
        self.registrations += 1;
        self.unfence(broker, self.registrations);
        if self.leader == Some(broker) {
            self.elect();
        }
        self.registrations
    }

    pub(super) fn unfence(&mut self, broker: BrokerId, epoch: i64) {
        self.live.insert(broker, epoch);
        if self.leader.is_none() {
            self.elect();
        }
    }

    pub(super) fn fence(&mut self, broker: BrokerId) {
        self.live.remove(&broker);
        self.remove(broker);
        if self.leader == Some(broker) {
            self.elect();
        }
    }

    /// Fences a broker that has lost data, and removes it from the ELR.
    pub(super) fn fence_after_data_loss(&mut self, broker: BrokerId) {
        self.fence(broker);
        self.eligible.retain(|it| *it != broker);
    }

    /// Elects any live ISR member, possibly the current leader, or else a live ELR member.
    pub(super) fn elect(&mut self) {
        let live = |among: &[BrokerId]| {
            let live = among
                .iter()
                .copied()
                .filter(|it| self.live.contains_key(it));
            Some(live.collect::<Vec<_>>()).filter(|live| !live.is_empty())
        };
        let among = live(&self.in_sync)
            .or_else(|| live(&self.eligible).filter(|_| self.in_sync.is_empty()));
        self.lead(among.map(|among| pick(&among)));
    }

    pub(super) fn elect_uncleanly(&mut self, broker: BrokerId) {
        if self.live.contains_key(&broker) {
            (self.in_sync, self.eligible, self.is_recovering) = (Vec::new(), Vec::new(), true);
            self.lead(Some(broker));
        }
    }

    /// Applies an ISR change. Returns false if it is rejected although its epochs are current.
    pub(super) fn change(&mut self, change: &IsrChange) -> bool {
        if (change.leader_epoch, change.partition_epoch)
            != (self.leader_epoch, self.partition_epoch)
        {
            return true;
        }
        if !change
            .joining
            .iter()
            .all(|(broker, epoch)| self.is_live(*broker, *epoch))
        {
            return false;
        }
        change
            .joining
            .iter()
            .for_each(|(broker, _)| self.add(*broker));
        change
            .leaving
            .iter()
            .for_each(|broker| self.remove(*broker));
        true
    }

    fn lead(&mut self, leader: Option<BrokerId>) {
        self.leader = leader;
        self.leader_epoch = LeaderEpoch::new(self.leader_epoch.get() + 1);
        self.partition_epoch += 1;
        if let Some(leader) = leader.filter(|it| !self.in_sync.contains(it)) {
            self.add(leader);
        }
    }

    fn add(&mut self, broker: BrokerId) {
        self.partition_epoch += 1;
        self.in_sync.push(broker);
        let is_short = self.in_sync.len() < self.minimum;
        self.eligible.retain(|it| is_short && *it != broker);
    }

    fn remove(&mut self, broker: BrokerId) {
        if self.in_sync.contains(&broker) {
            self.partition_epoch += 1;
            self.in_sync.retain(|it| *it != broker);
            if self.in_sync.len() < self.minimum {
                self.eligible.push(broker);
            }
        }
    }
}
