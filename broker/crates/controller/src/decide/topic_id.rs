//! Chooses a new topic's id, which determines its first shard on every broker ([`shard_of`]), so
//! that its replicas land on the least loaded shards.

use std::collections::BTreeMap;

use corelog_metadata::{BrokerLoad, PartitionImage, ShardLoads, shard_of};
use corelog_protocol::{BrokerId, PartitionIndex, TopicId};

/// Bounds the search: if the brokers' shard counts differ, no id may be the best for all. If they
/// are equal, fewer than one search in 100,000 misses the best first shard.
const DRAWS_PER_SHARD: usize = 12;

pub(super) fn choose_topic_id(
    loads: &ShardLoads,
    partitions: &[PartitionImage],
    new_id: &mut dyn FnMut() -> TopicId,
) -> TopicId {
    let costs = costs(loads, partitions);
    let cost_of = |id| -> usize {
        let first = |shards| usize::from(shard_of(id, PartitionIndex::ZERO, shards).get());
        costs
            .iter()
            .map(|(shards, costs)| costs[first(*shards)])
            .sum()
    };
    let least: usize = costs.values().filter_map(|it| it.iter().min()).sum();
    let most_shards = costs.values().map(Vec::len).max().unwrap_or(0);
    let mut best = new_id();
    for _ in 1..DRAWS_PER_SHARD * most_shards {
        if cost_of(best) == least {
            break;
        }
        best = std::cmp::min_by_key(best, new_id(), |id| cost_of(*id));
    }
    best
}

/// For each shard count and each first shard: how many replicas the new replicas would share their
/// shards with, plus how many leaders the new leaders would.
fn costs(loads: &ShardLoads, partitions: &[PartitionImage]) -> BTreeMap<u16, Vec<usize>> {
    // By broker and distance from the first shard.
    let mut added = BTreeMap::<(BrokerId, usize), BrokerLoad>::new();
    for (index, partition) in partitions.iter().enumerate() {
        for (place, broker) in partition.target().enumerate() {
            if let Some(distance) = index.checked_rem(loads.of(broker).len()) {
                added
                    .entry((broker, distance))
                    .or_default()
                    .add_replica(place == 0);
            }
        }
    }
    let mut costs = BTreeMap::new();
    for ((broker, distance), added) in added {
        let shards = loads.of(broker);
        let costs = costs
            .entry(shards.len() as u16)
            .or_insert_with(|| vec![0; shards.len()]);
        for (cost, load) in costs.iter_mut().zip(shards.iter().cycle().skip(distance)) {
            *cost += added.replicas * load.replicas + added.leaders * load.leaders;
        }
    }
    costs
}
