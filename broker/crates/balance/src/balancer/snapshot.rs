//! Builds the planner's input from the image, the measurements and the balancer's timers.

use std::collections::BTreeSet;

use corelog_collections::InsertAll;
use corelog_metadata::{BrokerRegistration, PartitionImage};
use corelog_protocol::BrokerId;
use corelog_types::TopicPartition;

use super::{Balancer, Inputs, Move, starts_backoff};
use crate::canary::{Canary, is_planted};
use crate::cluster::{Broker, BrokerState, Cluster, Mobility, Partition};
use crate::disk::Disk;

impl Balancer {
    pub(super) fn snapshot(&self, inputs: &Inputs, cancelled: &[Move]) -> Cluster {
        let disks = self.measurements.disks_in(&inputs.image);
        let brokers = inputs.image.brokers.values();
        let brokers = brokers.map(|it| self.broker(inputs, it, disks.get(&it.id).copied()));
        let cancelled: BTreeSet<_> = cancelled.iter().map(|it| it.id).insert_all();
        let is_full = |broker: BrokerId| {
            let disk = disks
                .get(&broker)
                .filter(|_| self.measurements.has_report(broker));
            disk.is_some_and(|it| it.is_above_ceiling(inputs.settings.disk_limits))
        };
        let partitions = inputs.partitions().map(|(id, topic, state)| {
            let has_reported = |it: &BrokerId| self.measurements.replica(*it, id).is_some();
            let has_size = state.in_sync_replicas.iter().any(has_reported);
            let mut partition = Partition {
                is_pinned: state.placement.is_pinned,
                is_resting: self.is_resting(inputs, id, state),
                is_unproven: state.unproven_since().is_some(),
                mobility: mobility(state, has_size && !cancelled.contains(&id), &is_full),
                ..self.measurements.partition(id, topic, state)
            };
            if state.departs_from_pin() && !is_planted(Canary::PinKeepsReplacement) {
                partition
                    .pinned_to
                    .clone_from(&state.placement.original_order);
            }
            if is_planted(Canary::MovesUnderWayNotCounted) {
                partition.replicas = state.origin().collect();
            }
            partition
        });
        Cluster::new(
            brokers.collect(),
            partitions.collect(),
            inputs.settings.disk_limits,
        )
    }

    fn broker(
        &self,
        inputs: &Inputs,
        registered: &BrokerRegistration,
        disk: Option<Disk>,
    ) -> Broker {
        let id = registered.id;
        let disk = disk.filter(|_| self.measurements.has_report(id));
        let mut broker = Broker::registered(registered, disk);
        broker.avoid_if(inputs.is_unfit(id) || disk.is_none() || self.stalled_at.contains_key(&id));
        if self.is_dead(inputs, id) {
            broker.state = BrokerState::Dead;
        }
        broker
    }

    fn is_resting(&self, inputs: &Inputs, id: TopicPartition, state: &PartitionImage) -> bool {
        let moved_at = self.moved_at.get(&id).copied().unwrap_or_default();
        (state.placement.moved_by).is_some_and(starts_backoff)
            && inputs.now - moved_at < inputs.settings.backoff
    }
}

impl Inputs {
    pub(super) fn is_unfit(&self, broker: BrokerId) -> bool {
        self.avoided.contains(&broker) || self.image.demotions.contains_key(&broker)
    }
}

fn mobility(
    state: &PartitionImage,
    is_known: bool,
    is_full: &dyn Fn(BrokerId) -> bool,
) -> Mobility {
    // An election is proven once all replicas are in sync, but one on a full disk cannot catch up.
    let is_stuck = |it: &BrokerId| !state.in_sync_replicas.contains(it) && is_full(*it);
    let awaits_proof = state.unproven_since().is_some() && !state.replicas.iter().any(is_stuck);
    if state.leader.is_none() {
        Mobility::Leaderless
    } else if state.is_reassigning() && state.placement.moved_by.is_none() {
        Mobility::Reassigning
    } else if !is_known {
        Mobility::NotNow
    } else if state.successor.is_some() || awaits_proof {
        Mobility::OnlyOffDeadBrokers
    } else if state.is_reassigning() {
        Mobility::Moving
    } else {
        Mobility::Any
    }
}
