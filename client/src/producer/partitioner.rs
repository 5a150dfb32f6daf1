//! Chooses a record's partition.

use std::sync::atomic::Ordering;

use corelog_protocol::{PartitionIndex, partition_for_key};
use rand::RngExt;

use super::shared::TopicAccumulators;
use crate::config::{KeyHash, Partitioner, ProducerSettings};
use crate::error::ProduceError;
use crate::record::ProducerRecord;

/// Maps a record without an explicit partition, and the topic's partition count, to a partition.
/// `None` leaves the choice to the `partitioner` setting.
pub(super) type CustomPartitioner =
    Box<dyn Fn(&ProducerRecord<'_>, usize) -> Option<PartitionIndex> + Send + Sync>;

/// Where a record goes.
pub(super) struct Choice {
    pub(super) index: usize,
    by: Rule,
}

#[derive(Clone, Copy)]
enum Rule {
    /// Chosen by the caller or by the key's hash.
    Fixed,
    Sticky,
    /// Holds the value of the round-robin counter.
    RoundRobin(u32),
}

impl Choice {
    /// Whether to switch partitions instead of opening a new batch.
    #[inline]
    pub(super) fn is_sticky(&self) -> bool {
        matches!(self.by, Rule::Sticky)
    }

    /// Advances the round-robin counter after an append. A record that waits and chooses again does
    /// not skip a partition, and concurrent records share one turn.
    #[inline]
    pub(super) fn was_taken(&self, topic: &TopicAccumulators) {
        if let Rule::RoundRobin(turn) = self.by {
            let (next, relaxed) = (turn.wrapping_add(1), Ordering::Relaxed);
            // Failure means that a concurrent record has already advanced it.
            let _ = topic
                .next_round
                .compare_exchange(turn, next, relaxed, relaxed);
        }
    }
}

/// An explicit partition, else the custom partitioner's, else the key's, else the partitioner's.
#[inline]
pub(super) fn choose(
    record: &ProducerRecord<'_>,
    topic: &TopicAccumulators,
    settings: &ProducerSettings,
    custom: Option<&CustomPartitioner>,
) -> Result<Choice, ProduceError> {
    let count = topic.accumulators.len();
    let fixed = |index| Choice {
        index,
        by: Rule::Fixed,
    };
    let named = record
        .partition
        .or_else(|| custom.and_then(|custom| custom(record, count)));
    if let Some(partition) = named {
        return usize::try_from(partition.get())
            .ok()
            .filter(|index| *index < count)
            .map(fixed)
            .ok_or_else(|| ProduceError::NoSuchPartition {
                topic: record.topic.to_owned(),
                partition,
                partitions: count,
            });
    }
    if let Some(index) = record
        .key
        .and_then(|key| of_key(key, settings.key_hash, count))
    {
        return Ok(fixed(index));
    }
    Ok(match settings.partitioner {
        Partitioner::Sticky => Choice {
            index: topic.or_available(topic.sticky.load(Ordering::Relaxed) as usize % count),
            by: Rule::Sticky,
        },
        Partitioner::RoundRobin => {
            let turn = topic.next_round.load(Ordering::Relaxed);
            Choice {
                index: topic.round_robin_index(turn as usize),
                by: Rule::RoundRobin(turn),
            }
        }
    })
}

/// Hashes a key to a partition. `None` for an empty key with CRC-32.
#[inline]
fn of_key(key: &[u8], hash: KeyHash, count: usize) -> Option<usize> {
    match hash {
        KeyHash::Murmur2 => {
            let partitions = i32::try_from(count).expect("partition counts are i32 on the wire");
            let partition = partition_for_key(key, partitions);
            Some(
                usize::try_from(partition.get())
                    .expect("a partition for a key is between 0 and the number of partitions"),
            )
        }
        KeyHash::Crc32 => (!key.is_empty()).then(|| crc32fast::hash(key) as usize % count),
    }
}

/// Picks another sticky partition at random, preferring one that has a leader.
pub(super) fn switch_sticky_partition(topic: &TopicAccumulators, from: usize) -> usize {
    let count = topic.accumulators.len();
    if count == 1 {
        return from;
    }
    let start = (from + rand::rng().random_range(1..count)) % count;
    let index = (0..count)
        .map(|step| (start + step) % count)
        .find(|index| *index != from && topic.accumulators[*index].has_route())
        .unwrap_or_else(|| topic.or_available(start));
    topic.sticky.store(
        u32::try_from(index).expect("partition counts are i32 on the wire"),
        Ordering::Relaxed,
    );
    index
}

#[cfg(test)]
mod tests {
    use super::{KeyHash, of_key};

    const COUNTS: [usize; 5] = [1, 3, 8, 50, 1000];

    fn assert_partitions(hash: KeyHash, key: &[u8], expected: [usize; 5]) {
        let found = COUNTS.map(|count| of_key(key, hash, count));
        assert_eq!(found, expected.map(Some), "{}", key.escape_ascii());
    }

    #[test]
    fn keys_lie_where_kafkas_java_client_puts_them() {
        // What `BuiltInPartitioner.partitionForKey` of kafka-clients 4.4.0 returns.
        for (key, expected) in [
            ("", [0, 0, 1, 31, 681]),
            ("a", [0, 1, 4, 24, 524]),
            ("ab", [0, 2, 2, 34, 434]),
            ("abc", [0, 0, 3, 7, 107]),
            ("abcd", [0, 2, 4, 0, 100]),
            ("customer-7", [0, 1, 7, 11, 111]),
            ("21", [0, 0, 4, 40, 340]),
            ("foobar", [0, 0, 6, 16, 166]),
            ("Grüße", [0, 0, 7, 9, 359]),
            ("a-little-bit-longer-string", [0, 2, 3, 19, 819]),
            ("0123456789abcdef0123456789abcdef0", [0, 0, 6, 18, 118]),
        ] {
            assert_partitions(KeyHash::Murmur2, key.as_bytes(), expected);
        }
        let bytes = [0xff, 0x80, 0, 1, 0xfe];
        assert_partitions(KeyHash::Murmur2, &bytes, [0, 2, 0, 34, 184]);
    }

    #[test]
    fn keys_lie_where_librdkafka_puts_them_if_that_is_asked_for() {
        // zlib's CRC-32, modulo the number of partitions: `rd_kafka_msg_partitioner_consistent`.
        for (key, expected) in [
            ("a", [0, 0, 3, 7, 907]),
            ("abc", [0, 0, 2, 28, 578]),
            ("customer-7", [0, 2, 0, 20, 520]),
            ("21", [0, 1, 4, 32, 532]),
            ("foobar", [0, 2, 5, 19, 69]),
            ("Grüße", [0, 0, 1, 47, 97]),
        ] {
            assert_partitions(KeyHash::Crc32, key.as_bytes(), expected);
        }
        assert_eq!(of_key(b"", KeyHash::Crc32, 8), None, "an empty key is none");
    }
}
