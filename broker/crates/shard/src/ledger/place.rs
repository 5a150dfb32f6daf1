//! FindCoordinator: maps a group id or transactional id to a partition of its internal topic, and
//! so to a broker and shard.

use corelog_metadata::command::{self, NewTopic};
use corelog_protocol::{BrokerId, ErrorCode, PartitionIndex, RouteHint, ShardId};
use corelog_types::{Refusal, TopicPartition};

use super::unavailable;
use crate::Router;
use crate::partitions::Slot;
use crate::state::ShardState;

/// `max.message.bytes` of the internal topics. One change to a large group must fit in a batch.
const MAX_DECISION_BYTES: usize = 16 << 20;

/// Where a group or a transactional id is coordinated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CoordinatorPlace {
    pub broker: BrokerId,
    pub shard: ShardId,
    /// The coordinator's log.
    pub partition: TopicPartition,
}

impl CoordinatorPlace {
    pub(crate) fn route(self) -> RouteHint {
        RouteHint {
            broker: self.broker,
            shard: self.shard,
        }
    }

    /// The NOT_COORDINATOR error for a request sent to the wrong broker.
    pub(crate) fn not_here(self) -> Refusal {
        let words = format!("the coordinator is on broker {}: ask there", self.broker);
        Refusal::new(ErrorCode::NotCoordinator, words)
    }
}

/// How a key's Java `hashCode` is made non-negative.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Spread {
    /// By its absolute value, as in Kafka.
    AsInKafka,
    /// By clearing the sign bit: see `MetadataImage::groups_lie_as_in_kafka`.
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
    pub(crate) fn ledger_of(
        &self,
        name: &str,
        key: &str,
        spread: Spread,
    ) -> Result<CoordinatorPlace, Refusal> {
        let image = self.image();
        let Some(topic) = image.topic(name) else {
            return Err(unavailable(&format!("topic {name} is not there yet")));
        };
        let partition = partition_of(key, topic.partitions.len(), spread);
        let ledger = TopicPartition {
            topic_id: topic.id,
            partition,
        };
        let Some(RouteHint { broker, shard }) = self.leader_of(&image, ledger) else {
            return Err(unavailable(&format!("{name}-{partition} has no leader")));
        };
        Ok(CoordinatorPlace {
            broker,
            shard,
            partition: ledger,
        })
    }

    /// The error for a request routed to a partition that has no coordinator on this shard.
    pub(crate) fn no_coordinator(&self, ledger: TopicPartition) -> Refusal {
        match self.partitions.get(ledger) {
            Some(Slot::Unusable(refusal)) => Refusal::new(
                ErrorCode::CoordinatorNotAvailable,
                format!(
                    "the coordinator's records cannot be read: {}",
                    refusal.message
                ),
            ),
            _ => Refusal::new(
                ErrorCode::NotCoordinator,
                "the coordinator is starting or has moved: try again",
            ),
        }
    }
}

impl Router {
    /// Creates the internal topic `name` unless it exists.
    pub(crate) async fn make_ledgers(
        &self,
        name: &str,
        topic: impl FnOnce() -> NewTopic,
    ) -> Result<(), Refusal> {
        if self.image().topic(name).is_some() {
            return Ok(());
        }
        let command = command::Command::CreateTopics {
            topics: vec![topic()],
            validate_only: false,
        };
        let refuse = |reason: String| {
            Refusal::new(
                ErrorCode::CoordinatorNotAvailable,
                format!("topic {name} cannot be created: {reason}"),
            )
        };
        match self.control(command).await {
            Ok(command::Outcome::CreateTopics(created)) => match created.into_iter().next() {
                // Another shard or broker was faster.
                Some(Err(error)) if error.code == ErrorCode::TopicAlreadyExists => Ok(()),
                Some(Err(error)) => Err(refuse(error.message)),
                _ => Ok(()),
            },
            Ok(outcome) => unreachable!("topics were created, and it says {outcome:?}"),
            Err(error) => Err(refuse(error.to_string())),
        }
    }
}

fn partition_of(key: &str, partitions: usize, spread: Spread) -> PartitionIndex {
    let hash = key.encode_utf16().fold(0_i32, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(i32::from(unit))
    });
    let hash = match spread {
        Spread::AsInKafka => hash.checked_abs().unwrap_or(0),
        Spread::Masked => hash & i32::MAX,
    };
    let position = hash as usize % partitions.max(1);
    PartitionIndex::new(i32::try_from(position).expect("a topic has fewer than 2^31 partitions"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Covers Kafka 4.4's mapping, and the masked one that older data directories use.
    #[test]
    fn a_key_lies_where_kafka_would_put_it() {
        let partition = |key: &str| partition_of(key, 50, Spread::AsInKafka).get();
        // The hash is -344717035.
        let negative = "of-protocol-consumer";
        assert_eq!(partition(negative), 35);
        assert_eq!(partition_of(negative, 50, Spread::Masked).get(), 13);
        assert_eq!(partition(""), 0);
        assert_eq!(partition("a"), 97 % 50);
        assert_eq!(partition("ab"), (97 * 31 + 98) % 50);
        // "polygenelubricants".hashCode() is i32::MIN, whose absolute value does not exist.
        assert_eq!(partition("polygenelubricants"), 0);
    }
}
