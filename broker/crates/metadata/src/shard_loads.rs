//! What is assigned to each shard of each registered broker. An image updates it with each record,
//! so that creating a topic visits no other topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use corelog_collections::InsertAll;
use corelog_protocol::{BrokerId, PartitionIndex, TopicId};

use super::{BrokerLoad, PartitionImage, TopicImage, shard_of};

/// Clones share each broker's loads until they change.
#[derive(Clone, Default, PartialEq, Debug)]
#[non_exhaustive]
pub struct ShardLoads(BTreeMap<BrokerId, Arc<[BrokerLoad]>>);

impl ShardLoads {
    /// By shard id. Empty for a broker that is not registered.
    pub fn of(&self, broker: BrokerId) -> &[BrokerLoad] {
        self.0.get(&broker).map_or(&[], |loads| loads)
    }

    /// Counts a topic's consecutive partitions, the first of which has the index `first`.
    pub fn add(&mut self, topic: TopicId, first: PartitionIndex, partitions: &[PartitionImage]) {
        self.update(topic, first, partitions, BrokerLoad::add_replica);
    }

    pub(super) fn remove(&mut self, topic: &TopicImage) {
        self.update(
            topic.id,
            PartitionIndex::ZERO,
            &topic.partitions,
            BrokerLoad::remove_replica,
        );
    }

    /// Recounts a broker's replicas if its shard count has changed.
    pub(super) fn register<'a>(
        &mut self,
        broker: BrokerId,
        shards: u16,
        topics: impl Iterator<Item = &'a TopicImage>,
    ) {
        if self.of(broker).len() == usize::from(shards) {
            return;
        }
        let loads = vec![BrokerLoad::default(); shards.into()];
        let mut recounted = Self([(broker, loads.into())].into_iter().insert_all());
        for topic in topics {
            recounted.add(topic.id, PartitionIndex::ZERO, &topic.partitions);
        }
        self.0.extend(recounted.0);
    }

    pub(super) fn unregister(&mut self, broker: BrokerId) {
        self.0.remove(&broker);
    }

    fn update(
        &mut self,
        topic: TopicId,
        first: PartitionIndex,
        partitions: &[PartitionImage],
        change: fn(&mut BrokerLoad, bool),
    ) {
        for (partition, index) in partitions.iter().zip(first.get()..) {
            for (place, broker) in partition.target().enumerate() {
                if let Some(loads) = self.0.get_mut(&broker).filter(|it| !it.is_empty()) {
                    let shard = shard_of(
                        topic,
                        PartitionIndex::new(index),
                        partition.slot(),
                        loads.len() as u16,
                    );
                    change(
                        &mut Arc::make_mut(loads)[usize::from(shard.get())],
                        place == 0,
                    );
                }
            }
        }
    }
}
