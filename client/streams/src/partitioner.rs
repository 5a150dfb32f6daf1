//! The rules by which keys are placed in partitions.

use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use corelog_protocol::{PartitionIndex, partition_for_key};

/// Maps a key's bytes to its partition, like Kafka's `StreamPartitioner`. The
/// [guide](crate#partitioners) says where one is needed.
#[derive(Clone, Default)]
#[non_exhaustive]
pub enum StreamPartitioner {
    /// The default of Java's client and of Corelog's, and librdkafka's `murmur2_random`.
    #[default]
    Murmur2,
    /// librdkafka's default, `consistent_random`, and so that of kcat and of Confluent's clients
    /// for Python, Go and .NET. An empty key is in partition 0, as with `consistent`.
    Crc32,
    /// From [`custom`](Self::custom).
    #[non_exhaustive]
    Custom {
        /// What identifies it.
        name: Arc<str>,
        /// Its function.
        partition_of: Arc<PartitionOf>,
    },
}

type PartitionOf = dyn Fn(&[u8], usize) -> usize + Send + Sync;

impl StreamPartitioner {
    /// A function of a key's bytes and the number of partitions, whose result is taken modulo that
    /// number.
    ///
    /// Partitioners with equal names count as equal, also from one version of a program to the
    /// next. So change the name whenever the function places a key elsewhere.
    pub fn custom(
        name: &str,
        partition_of: impl Fn(&[u8], usize) -> usize + Send + Sync + 'static,
    ) -> Self {
        Self::Custom {
            name: name.into(),
            partition_of: Arc::new(partition_of),
        }
    }

    /// The partition of a key.
    ///
    /// # Panics
    /// If `partitions` is not from 1 to `i32::MAX`.
    #[inline]
    pub fn partition(&self, key: &[u8], partitions: usize) -> PartitionIndex {
        let count = i32::try_from(partitions).expect("a number of partitions is an i32");
        let hash = match self {
            Self::Murmur2 => return partition_for_key(key, count),
            Self::Crc32 => crc32fast::hash(key) as usize,
            Self::Custom { partition_of, .. } => partition_of(key, partitions),
        };
        PartitionIndex::new((hash % partitions) as i32)
    }

    /// It enters a sub-topology's fingerprint, so its wording is a stored format.
    pub(crate) fn name(&self) -> String {
        match self {
            Self::Murmur2 => "Murmur2".to_owned(),
            Self::Crc32 => "Crc32".to_owned(),
            Self::Custom { name, .. } => format!("custom({name})"),
        }
    }
}

// No state can be left half changed in a function of its arguments alone.
impl UnwindSafe for StreamPartitioner {}
impl RefUnwindSafe for StreamPartitioner {}

impl PartialEq for StreamPartitioner {
    fn eq(&self, other: &Self) -> bool {
        self.name() == other.name()
    }
}

impl Eq for StreamPartitioner {}

impl fmt::Debug for StreamPartitioner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_lie_where_other_clients_put_them() {
        let of = |it: StreamPartitioner| [3, 8, 1000].map(|n| it.partition(b"customer-7", n).get());
        assert_eq!(of(StreamPartitioner::Murmur2), [1, 7, 111]);
        assert_eq!(of(StreamPartitioner::Crc32), [2, 0, 520]);
        let by_length = StreamPartitioner::custom("length", |key, _| key.len());
        assert_eq!(of(by_length), [1, 2, 10]);
    }
}
