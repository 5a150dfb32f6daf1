//! Users write results as literals, for instance in their mocks. This file stops compiling if one
//! of these structs gains a field or `#[non_exhaustive]`.

use corelog_client::{
    ClusterDescription, ConsumerBatch, DeliveryLatency, GroupDescription, GroupMember,
    ListedOffset, PartitionInfo, ProducerMetrics, RecordMetadata, SettledRecords, TopicListing,
    TransactionDescription,
};
use corelog_protocol::kafka::ReadError;
use corelog_protocol::record::RecordError;

macro_rules! literals {
    ($($name:ident { $($field:ident),* })*) => {
        $(let _: fn($name) -> $name = |it| $name { $($field: it.$field),* };)*
    };
}

#[test]
fn released_structs_can_be_written_as_literals() {
    literals! {
        ClusterDescription { cluster_id, controller, brokers }
        ConsumerBatch { topic, partition, bytes, position }
        DeliveryLatency { mean, p50, p90, p99, p999, max }
        GroupDescription {
            group, kind, state, epoch, assignment_epoch, assignor, coordinator, members
        }
        GroupMember {
            member_id, instance_id, rack_id, client_id, client_host, epoch, topic_names,
            topic_pattern, assigned, target
        }
        ListedOffset { offset, timestamp }
        PartitionInfo { partition, leader, leader_shard, leader_epoch, replicas, in_sync_replicas }
        ProducerMetrics {
            records, batches, bytes, requests, retries, errors, buffered_bytes, latency
        }
        ReadError { field, position, problem }
        RecordError { index, problem }
        RecordMetadata { topic, partition, offset, timestamp }
        SettledRecords { partition, records, result }
        TopicListing { name, id, internal, durability, partitions }
        TransactionDescription {
            transactional_id, state, producer_id, producer_epoch, timeout, started, partitions
        }
    }
}
