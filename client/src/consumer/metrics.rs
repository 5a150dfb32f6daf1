//! What a consumer has received, and how far it is behind.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use corelog_protocol::Offset;

use super::shared::Shared;
use crate::record::TopicPartition;

/// A live view of a consumer, which any task can read while that consumer runs. Reading sends no
/// request.
#[derive(Clone)]
pub struct ConsumerMetrics {
    counters: Arc<Counters>,
    /// Does not keep the consumer's connections open.
    consumer: Weak<Shared>,
    first_unfinished: Option<Arc<FirstUnfinished>>,
}

type FirstUnfinished = dyn Fn(&TopicPartition) -> Option<Offset> + Send + Sync;

#[derive(Default)]
pub(super) struct Counters {
    records: AtomicU64,
    bytes: AtomicU64,
}

/// How far a consumer is in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionMetrics {
    /// The partition.
    pub partition: TopicPartition,
    /// The offset of the first record that a handler has not finished, or that awaits its
    /// [mark](crate::Progress). Otherwise that of the next record that a poll returns. `None` while it
    /// is being looked up.
    pub position: Option<Offset>,
    /// See [`Consumer::known_end_offset`](crate::Consumer::known_end_offset).
    pub end_offset: Option<Offset>,
}

impl ConsumerMetrics {
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        Self {
            counters: Arc::clone(&shared.counters),
            consumer: Arc::downgrade(shared),
            first_unfinished: None,
        }
    }

    /// Counts polled records as lag until the application has finished them.
    pub(crate) fn until_finished(self, first_unfinished: Arc<FirstUnfinished>) -> Self {
        let first_unfinished = Some(first_unfinished);
        Self {
            first_unfinished,
            ..self
        }
    }

    /// The records in all batches that have arrived, whether or not they were polled.
    #[must_use]
    pub fn received_records(&self) -> u64 {
        self.counters.records.load(Ordering::Relaxed)
    }

    /// The bytes of those batches, compressed.
    #[must_use]
    pub fn received_bytes(&self) -> u64 {
        self.counters.bytes.load(Ordering::Relaxed)
    }

    /// The assigned partitions, sorted. Empty once the consumer has ended.
    #[must_use]
    pub fn partitions(&self) -> Vec<PartitionMetrics> {
        let Some(shared) = self.consumer.upgrade() else {
            return Vec::new();
        };
        let assignment = shared.assignment();
        let partitions = assignment.partitions().into_iter();
        let metrics = partitions.map(|partition| PartitionMetrics {
            position: assignment.position(&partition),
            end_offset: assignment.known_end(&partition),
            partition,
        });
        let mut metrics = Vec::from_iter(metrics);
        drop(assignment);
        if let Some(first_unfinished) = &self.first_unfinished {
            for it in &mut metrics {
                it.position = first_unfinished(&it.partition).or(it.position);
            }
        }
        metrics
    }

    /// The largest [lag](PartitionMetrics::lag) that is known, like Kafka's `records-lag-max`.
    #[must_use]
    pub fn max_lag(&self) -> Option<u64> {
        self.partitions()
            .iter()
            .filter_map(PartitionMetrics::lag)
            .max()
    }
}

impl PartitionMetrics {
    /// The offsets between the position and the end offset. As in Kafka, the end offset comes with
    /// fetched records, so the lag of a consumer that has stopped polling does not grow here. Alert
    /// on the broker's metrics for that.
    #[must_use]
    pub fn lag(&self) -> Option<u64> {
        let distance = self.end_offset?.distance_from(self.position?);
        Some(distance.try_into().unwrap_or(0))
    }
}

impl Counters {
    pub(super) fn add(&self, records: u64, bytes: usize) {
        self.records.fetch_add(records, Ordering::Relaxed);
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

impl fmt::Debug for ConsumerMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConsumerMetrics")
            .field("received_records", &self.received_records())
            .field("received_bytes", &self.received_bytes())
            .field("partitions", &self.partitions())
            .finish()
    }
}
