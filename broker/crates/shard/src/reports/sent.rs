//! Counts the bytes and records sent to consumers.
//!
//! A fetch may read a partition several times before it responds, so the data is counted when it is
//! sent: on the partition if this shard owns it, otherwise in a table of forwarded fetches.

use std::cell::RefCell;
use std::collections::BTreeMap;

use corelog_metadata::MetadataImage;
use corelog_protocol::Offset;
use corelog_replica::partition::{FetchedData, next_offset};
use corelog_telemetry::metrics::{ForwardedFetchStats, Sent};
use corelog_types::TopicPartition;

use crate::replicas::PartitionSlot;
use crate::routing::router::Router;

/// Totals for other shards' partitions, one entry each.
#[derive(Default)]
pub(crate) struct ForwardedFetches(RefCell<BTreeMap<TopicPartition, Sent>>);

impl ForwardedFetches {
    fn add(&self, id: TopicPartition, sent: Sent) {
        *self.0.borrow_mut().entry(id).or_default() += sent;
    }

    /// The bytes of each partition that `image` has.
    pub(crate) fn bytes(&self, image: &MetadataImage) -> Vec<(TopicPartition, u64)> {
        let sent = self.0.borrow();
        let existing = (sent.iter()).filter(|(id, _)| image.topic_by_id(id.topic_id).is_some());
        existing.map(|(id, sent)| (*id, sent.bytes)).collect()
    }

    /// Returns the totals, dropping those of deleted topics.
    pub(crate) fn stats(&self, image: &MetadataImage) -> Vec<ForwardedFetchStats> {
        let mut sent = self.0.borrow_mut();
        sent.retain(|id, _| image.topic_by_id(id.topic_id).is_some());
        let named = sent.iter().filter_map(|(id, sent)| {
            Some(ForwardedFetchStats {
                topic: image.topic_by_id(id.topic_id)?.name.clone(),
                partition: id.partition,
                sent: *sent,
            })
        });
        named.collect()
    }
}

impl Router {
    /// Counts `data`, fetched from offset `from`, as sent to a client.
    pub(crate) fn count_sent(&self, id: TopicPartition, from: Offset, data: &FetchedData) {
        let Some(next_offset) = next_offset(data) else {
            return;
        };
        let sent = Sent {
            bytes: data.len() as u64,
            records: next_offset.get().abs_diff(from.get()),
        };
        match self.shard.replicas.get(id) {
            Some(PartitionSlot::Open(partition)) => partition.count_sent(sent),
            _ => {
                let metrics = &self.shard.metrics;
                metrics.fetch_bytes.add(sent.bytes);
                metrics.fetch_records.add(sent.records);
                self.shard.mesh.forwarded_fetches().add(id, sent);
            }
        }
    }
}
