//! Limits the moves that start together, by the replica copies that each broker is receiving.

use std::collections::BTreeMap;

use corelog_protocol::BrokerId;
use corelog_types::TopicPartition;

use super::{Balancer, Inputs, Move};
use crate::copies::copying;
use crate::urgency::Urgency;

/// The most moves that start together, as Kafka limits its preferred elections. Nothing else limits
/// those that copy nothing, and the controller's thread decides, stores and logs each.
const MOVES_MAX: usize = 1_000;
/// This many empty replicas count as one copy. Each costs only a directory and some metadata.
const EMPTY_PER_COPY: usize = 64;

/// What each broker is receiving, counted in empty replicas.
#[derive(Default)]
struct Incoming(BTreeMap<BrokerId, BTreeMap<Urgency, usize>>);

impl Balancer {
    /// Takes those of a round's `deferred` moves that can start now. Planning anew for every few
    /// copies would make the work of filling a broker quadratic.
    pub fn take_startable(&self, inputs: &Inputs, deferred: &mut Vec<Move>) -> Vec<Move> {
        let mut incoming = self.incoming(inputs);
        let limit = |broker: &BrokerId| {
            let shards = inputs.image.brokers.get(broker).map_or(1, |it| it.shards);
            inputs.settings.copies_max(shards) * EMPTY_PER_COPY
        };
        let can_start = |it: &mut Move| {
            let urgency = Urgency::of_move(&inputs.image, it);
            let new = it.to.iter().filter(|broker| !it.from.contains(broker));
            let can_start =
                (new.clone()).all(|broker| incoming.before(*broker, urgency) < limit(broker));
            if can_start {
                new.for_each(|broker| incoming.add(*broker, urgency, self.weight(inputs, it.id)));
            }
            can_start
        };
        Vec::from_iter(deferred.extract_if(.., can_start).take(MOVES_MAX))
    }

    /// Counts all copies, whoever has asked for them. A partition without a leader does not count:
    /// it may stay so for good, and would keep all others from its target.
    fn incoming(&self, inputs: &Inputs) -> Incoming {
        let mut incoming = Incoming::default();
        for (id, _, state) in inputs.partitions() {
            for target in copying(state).filter(|_| state.leader.is_some()) {
                let urgency = Urgency::of_copy(&inputs.image, id, target);
                incoming.add(target, urgency, self.weight(inputs, id));
            }
        }
        incoming
    }

    /// A partition counts as empty only if its leader has reported so in the last round.
    fn weight(&self, inputs: &Inputs, id: TopicPartition) -> usize {
        let found = inputs.image.partition(id.topic_id, id.partition);
        match found.and_then(|(_, state)| self.measurements.replica(state.leader?, id)) {
            Some(replica) if replica.size_bytes == 0 => 1,
            _ => EMPTY_PER_COPY,
        }
    }
}

impl Incoming {
    fn add(&mut self, broker: BrokerId, urgency: Urgency, weight: usize) {
        let of_broker = self.0.entry(broker).or_default();
        *of_broker.entry(urgency).or_default() += weight;
    }

    /// What a move of this urgency waits for.
    fn before(&self, broker: BrokerId, urgency: Urgency) -> usize {
        let of_broker = self.0.get(&broker);
        of_broker.map_or(0, |it| it.range(..=urgency).map(|(_, weight)| weight).sum())
    }
}
