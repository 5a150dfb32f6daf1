//! Gives new partitions the shards with the fewest leaders of their topic, then with the fewest
//! replicas of it, and then with the fewest of all topics.

use std::collections::BTreeMap;

use corelog_metadata::{BrokerLoad, PartitionImage, ShardLoads, Slot, TopicImage, shard_of};
use corelog_protocol::{BrokerId, PartitionIndex, TopicId};

use super::choices;

/// Adds the `new` partitions to `loads`. `existing` is their topic, unless that is new too.
pub(crate) fn choose_slots(
    loads: &mut ShardLoads,
    existing: Option<&TopicImage>,
    new: &mut [PartitionImage],
) {
    let mut of_topic = BTreeMap::<BrokerId, Vec<BrokerLoad>>::new();
    for broker in new.iter().flat_map(|it| &it.replicas) {
        let empty = || vec![BrokerLoad::default(); loads.of(*broker).len()];
        of_topic.entry(*broker).or_insert_with(empty);
    }
    of_topic.retain(|_, shards| !shards.is_empty());
    if let Some(topic) = existing {
        for (index, partition) in topic.indexed_partitions() {
            count(&mut of_topic, topic.id, index, partition);
        }
    }
    for partition in new {
        partition.placement.first_slot = Some(choose(loads, &of_topic, &partition.replicas));
        // Given a slot, neither the topic's id nor the index matters.
        let (id, index) = (TopicId::ZERO, PartitionIndex::ZERO);
        count(&mut of_topic, id, index, partition);
        loads.add(id, index, std::slice::from_ref(partition));
    }
}

fn count(
    of_topic: &mut BTreeMap<BrokerId, Vec<BrokerLoad>>,
    topic: TopicId,
    index: PartitionIndex,
    partition: &PartitionImage,
) {
    for (place, broker) in partition.target().enumerate() {
        if let Some(shards) = of_topic.get_mut(&broker) {
            let shard = shard_of(topic, index, partition.slot(), shards.len() as u16);
            shards[usize::from(shard.get())].add_replica(place == 0);
        }
    }
}

fn choose(
    loads: &ShardLoads,
    of_topic: &BTreeMap<BrokerId, Vec<BrokerLoad>>,
    replicas: &[BrokerId],
) -> Slot {
    let known = replicas.iter();
    let known = known.filter_map(|it| Some((&of_topic.get(it)?[..], loads.of(*it))));
    let brokers = Vec::from_iter(known);
    let Some(&(topic_on_leader, all_on_leader)) = brokers.first() else {
        return Slot(0);
    };
    let at = |shards: &[BrokerLoad], slot: Slot| {
        shards[usize::from(slot.shard(shards.len() as u16).get())]
    };
    let cost = |slot| {
        let (mut of_topic, mut in_all) = (0, at(all_on_leader, slot).leaders);
        for (topic, all) in &brokers {
            of_topic += at(topic, slot).replicas;
            in_all += at(all, slot).replicas;
        }
        (at(topic_on_leader, slot).leaders, of_topic, in_all)
    };
    let shard_counts = Vec::from_iter(brokers.iter().map(|(it, _)| it.len() as u16));
    let best = choices(&shard_counts).min_by_key(|(first, _)| cost(*first));
    let (first, range) = best.expect("there is a slot");
    let leader = replicas[0].get().cast_unsigned();
    Slot::within(range, at(all_on_leader, first).leaders, leader)
}
