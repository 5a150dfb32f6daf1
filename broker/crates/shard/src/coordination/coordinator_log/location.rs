//! FindCoordinator: maps a group id or transactional id to a partition of its internal topic, and
//! so to a broker and shard.

use corelog_metadata::command::{self, NewTopic};
use corelog_protocol::{BrokerId, ErrorCode, PartitionIndex, RouteHint, ShardId};
use corelog_types::{ApiError, TopicPartition};

use super::unavailable;
use crate::Router;
use crate::replicas::PartitionSlot;
use crate::state::ShardState;

/// `max.message.bytes` of the internal topics. For `__consumer_offsets`, only older brokers
/// enforce it.
const MAX_DECISION_BYTES: usize = 16 << 20;

/// Where a group or a transactional id is coordinated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CoordinatorLocation {
    pub broker: BrokerId,
    pub shard: ShardId,
    /// The coordinator's log.
    pub partition: TopicPartition,
}

impl CoordinatorLocation {
    pub(crate) fn route(self) -> RouteHint {
        RouteHint {
            broker: self.broker,
            shard: self.shard,
        }
    }

    /// The NOT_COORDINATOR error for a request sent to the wrong broker.
    pub(crate) fn not_here(self) -> ApiError {
        let text = format!("the coordinator is on broker {}: ask there", self.broker);
        ApiError::new(ErrorCode::NotCoordinator, text)
    }
}

/// How a key's Java `hashCode` is made non-negative.
#[derive(Clone, Copy, Debug)]
pub(crate) enum KeyPartitioning {
    /// By its absolute value, as in Kafka.
    Absolute,
    /// By clearing the sign bit: see `MetadataImage::kafka_group_partitioning`.
    Masked,
}

/// The definition of a coordinator's internal topic.
pub(crate) fn compacted_topic(name: &str, partitions: u32, segment_bytes: u64) -> NewTopic {
    let config = |name: &str, value: String| (name.to_owned(), value);
    NewTopic {
        name: name.to_owned(),
        partitions: i32::try_from(partitions).ok(),
        replication_factor: None,
        assignment: None,
        configs: vec![
            config("cleanup.policy", "compact".to_owned()),
            config("segment.bytes", segment_bytes.to_string()),
            config("max.message.bytes", MAX_DECISION_BYTES.to_string()),
        ],
        id: None,
    }
}

impl ShardState {
    /// Locates the coordinator of `key` in the internal topic `name`, using the current image.
    pub(crate) fn locate_coordinator(
        &self,
        name: &str,
        key: &str,
        partitioning: KeyPartitioning,
    ) -> Result<CoordinatorLocation, ApiError> {
        let image = self.image();
        let Some(topic) = image.topic(name) else {
            return Err(unavailable(&format!("topic {name} is not there yet")));
        };
        let partition = partition_of(key, topic.partitions.len(), partitioning);
        let coordinator_log = TopicPartition {
            topic_id: topic.id,
            partition,
        };
        let Some(RouteHint { broker, shard }) = self.leader_of(&image, coordinator_log) else {
            return Err(unavailable(&format!("{name}-{partition} has no leader")));
        };
        Ok(CoordinatorLocation {
            broker,
            shard,
            partition: coordinator_log,
        })
    }

    /// The error for a request routed to a partition that has no coordinator on this shard.
    pub(crate) fn no_coordinator(&self, coordinator_log: TopicPartition) -> ApiError {
        match self.replicas.get(coordinator_log) {
            Some(PartitionSlot::Offline(rejection)) => ApiError::new(
                ErrorCode::CoordinatorNotAvailable,
                format!(
                    "the coordinator's records cannot be read: {}",
                    rejection.message
                ),
            ),
            _ => ApiError::new(
                ErrorCode::NotCoordinator,
                "the coordinator is starting or has moved: try again",
            ),
        }
    }
}

impl Router {
    /// Creates the internal topic `name` unless it exists.
    pub(crate) async fn ensure_internal_topic(
        &self,
        name: &str,
        topic: impl FnOnce() -> NewTopic,
    ) -> Result<(), ApiError> {
        if self.image().topic(name).is_some() {
            return Ok(());
        }
        let command = command::Command::CreateTopics {
            topics: vec![topic()],
            validate_only: false,
        };
        let reject = |reason: String| {
            ApiError::new(
                ErrorCode::CoordinatorNotAvailable,
                format!("topic {name} cannot be created: {reason}"),
            )
        };
        match self.send_to_controller(command).await {
            Ok(command::Outcome::CreateTopics(created)) => match created.into_iter().next() {
                // Another shard or broker was faster.
                Some(Err(error)) if error.code == ErrorCode::TopicAlreadyExists => Ok(()),
                Some(Err(error)) => Err(reject(error.message)),
                _ => Ok(()),
            },
            Ok(outcome) => unreachable!("unexpected response to CreateTopics: {outcome:?}"),
            Err(error) => Err(reject(error.to_string())),
        }
    }
}

fn partition_of(key: &str, partitions: usize, partitioning: KeyPartitioning) -> PartitionIndex {
    let hash = key.encode_utf16().fold(0_i32, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(i32::from(unit))
    });
    let hash = match partitioning {
        KeyPartitioning::Absolute => hash.checked_abs().unwrap_or(0),
        KeyPartitioning::Masked => hash & i32::MAX,
    };
    let position = hash as usize % partitions.max(1);
    PartitionIndex::new(i32::try_from(position).expect("a topic has fewer than 2^31 partitions"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Covers Kafka 4.4's mapping, and the masked one that older data directories use.
    #[test]
    fn a_key_maps_to_the_same_partition_as_in_kafka() {
        let partition = |key: &str| partition_of(key, 50, KeyPartitioning::Absolute).get();
        // The hash is -344717035.
        let negative = "of-protocol-consumer";
        assert_eq!(partition(negative), 35);
        assert_eq!(
            partition_of(negative, 50, KeyPartitioning::Masked).get(),
            13
        );
        assert_eq!(partition(""), 0);
        assert_eq!(partition("a"), 97 % 50);
        assert_eq!(partition("ab"), (97 * 31 + 98) % 50);
        // "polygenelubricants".hashCode() is i32::MIN, whose absolute value does not exist.
        assert_eq!(partition("polygenelubricants"), 0);
    }
}
