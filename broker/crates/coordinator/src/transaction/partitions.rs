//! The partitions of one transaction. Topics are keyed by id in memory and by name in the log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use corelog_metadata::{MetadataImage, TopicImage};
use corelog_protocol::kafka::TransactionTopic;
use corelog_protocol::{PartitionIndex, TopicId};
use corelog_types::TopicPartition;

use super::TransactionError;

/// The maximum encoded size of one transaction's partitions.
pub(super) const BYTES_MAX: usize = 1 << 20;
/// Per-topic overhead in a record: two lengths and the tagged field count.
const TOPIC_BYTES: usize = 6;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Partitions {
    topics: BTreeMap<TopicId, TopicPartitionSet>,
    /// An upper bound on the encoded size.
    bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct TopicPartitionSet {
    name: Arc<str>,
    partitions: BTreeSet<PartitionIndex>,
}

impl Partitions {
    /// Loads the partitions that still exist. A recreated topic is mistaken for the old one, which
    /// is harmless: a marker has no effect where no transaction is open.
    pub(super) fn from_record(topics: &[TransactionTopic], image: &MetadataImage) -> Self {
        let mut found = Self::default();
        for TransactionTopic { name, partitions } in topics {
            let Some(topic) = image.topic(name) else {
                continue;
            };
            for &partition in partitions {
                if topic.partition(partition).is_some() {
                    found.insert(topic, partition);
                }
            }
        }
        found
    }

    pub(super) fn to_record(&self) -> Vec<TransactionTopic> {
        let topics = self.topics.values().map(|topic| TransactionTopic {
            name: topic.name.to_string(),
            partitions: topic.partitions.iter().copied().collect(),
        });
        topics.collect()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    pub(super) fn contains(&self, id: TopicPartition) -> bool {
        let topic = self.topics.get(&id.topic_id);
        topic.is_some_and(|topic| topic.partitions.contains(&id.partition))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = TopicPartition> {
        self.topics.iter().flat_map(|(&topic_id, topic)| {
            let partitions = topic.partitions.iter();
            partitions.map(move |&partition| TopicPartition {
                topic_id,
                partition,
            })
        })
    }

    /// Adds all partitions or none. Returns whether any was new.
    pub(super) fn add(
        &mut self,
        partitions: &[TopicPartition],
        image: &MetadataImage,
    ) -> Result<bool, TransactionError> {
        let mut added = Vec::new();
        let all_added = partitions.iter().try_for_each(|&id| {
            let topic = image.topic_by_id(id.topic_id);
            let topic = topic.filter(|topic| topic.partition(id.partition).is_some());
            let topic = topic.ok_or(TransactionError::UnknownPartition(id))?;
            if self.insert(topic, id.partition) {
                added.push(id);
            }
            match self.bytes {
                ..=BYTES_MAX => Ok(()),
                _ => Err(TransactionError::TooManyPartitions {
                    max_bytes: BYTES_MAX,
                }),
            }
        });
        if all_added.is_err() {
            added.iter().for_each(|&id| self.remove(id));
        }
        all_added.map(|()| !added.is_empty())
    }

    pub(super) fn remove(&mut self, id: TopicPartition) {
        let Some(topic) = self.topics.get_mut(&id.topic_id) else {
            return;
        };
        if topic.partitions.remove(&id.partition) {
            self.bytes -= size_of::<PartitionIndex>();
        }
        if topic.partitions.is_empty() {
            self.bytes -= TOPIC_BYTES + topic.name.len();
            self.topics.remove(&id.topic_id);
        }
        if self.topics.is_empty() {
            assert_eq!(self.bytes, 0, "an empty set has no encoded size");
            // An emptied map keeps its last node, which is larger than all the rest of an idle id.
            self.topics = BTreeMap::new();
        }
    }

    /// Returns whether the partition was new.
    fn insert(&mut self, topic: &TopicImage, partition: PartitionIndex) -> bool {
        let of_topic = self.topics.entry(topic.id).or_insert_with(|| {
            self.bytes += TOPIC_BYTES + topic.name.len();
            TopicPartitionSet {
                name: Arc::clone(&topic.name),
                partitions: BTreeSet::new(),
            }
        });
        let is_new = of_topic.partitions.insert(partition);
        if is_new {
            self.bytes += size_of::<PartitionIndex>();
        }
        is_new
    }
}
