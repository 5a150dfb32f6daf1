//! The key of a partition.

use corelog_protocol::{PartitionIndex, TopicId};

use crate::FieldReader;

/// One partition of one topic, named by the topic's id: a topic deleted and created again under
/// the same name is another topic.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
pub struct TopicPartition {
    /// The topic.
    pub topic_id: TopicId,
    /// The partition's number within the topic.
    pub partition: PartitionIndex,
}

impl TopicPartition {
    /// The encoding in journals and checkpoints: the topic id, then the partition index.
    #[doc(hidden)]
    pub fn put(self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(self.topic_id.as_bytes());
        bytes.extend_from_slice(&self.partition.get().to_le_bytes());
    }

    /// Reads what [`TopicPartition::put`] wrote.
    #[doc(hidden)]
    pub fn take(fields: &mut FieldReader<'_>) -> Option<TopicPartition> {
        Some(TopicPartition {
            topic_id: TopicId::from_bytes(fields.array()?),
            partition: PartitionIndex::try_from(fields.i32()?).ok()?,
        })
    }
}

impl std::fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic_id, self.partition)
    }
}
