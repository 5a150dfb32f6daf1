//! The partitions of one transaction. Topics are held by their ids, and recorded by their names.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use corelog_metadata::{MetadataImage, TopicImage};
use corelog_protocol::kafka::TransactionTopic;
use corelog_protocol::{PartitionIndex, TopicId};
use corelog_types::TopicPartition;

use super::TransactionError;

/// What the partitions of one transaction may take of its record.
pub(super) const BYTES_MAX: usize = 1 << 20;
/// Of a topic in a record, beside its name and partitions: two lengths and the count of its tags.
const TOPIC_BYTES: usize = 6;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Partitions {
    topics: BTreeMap<TopicId, OfTopic>,
    /// What they take of a record, at most.
    bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct OfTopic {
    name: Arc<str>,
    partitions: BTreeSet<PartitionIndex>,
}

impl Partitions {
    /// Those of a record that are still there. A topic that was made again under its name is taken for the
    /// old one, which does no harm: a marker ends nothing where nothing is open.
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

    /// Adds all of them or none. False if none was new.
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
            // An emptied map keeps its last node, which is larger than all the rest of an idle id.
            self.topics = BTreeMap::new();
        }
    }

    /// False if it was there.
    fn insert(&mut self, topic: &TopicImage, partition: PartitionIndex) -> bool {
        let of_topic = self.topics.entry(topic.id).or_insert_with(|| {
            self.bytes += TOPIC_BYTES + topic.name.len();
            OfTopic {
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
