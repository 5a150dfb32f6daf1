//! AddPartitionsToTxn. Versions 4 and 5 are omitted: Kafka uses them only between brokers.

use crate::kafka::message::{fields, message};

message! {
    AddPartitionsToTxnRequest<'a>, 0..=3, flexible from 3;
    pub struct AddPartitionsToTxnRequest<'a> {
        transactional_id: &'a str [0..];
        producer_id: i64 [0..];
        producer_epoch: i16 [0..];
        topics: Vec<AddPartitionsToTxnTopic<'a>> [0..];
    }
    pub struct AddPartitionsToTxnTopic<'a> {
        name: &'a str [0..];
        partitions: Vec<i32> [0..];
    }
}

message! {
    AddPartitionsToTxnResponse<'a>, 0..=3, flexible from 3;
    pub struct AddPartitionsToTxnResponse<'a> {
        throttle_time_ms: i32 [0..];
        results_by_topic: Vec<AddPartitionsToTxnTopicResult<'a>> [0..];
    }
    pub struct AddPartitionsToTxnTopicResult<'a> {
        name: &'a str [0..];
        results_by_partition: Vec<AddPartitionsToTxnPartitionResult> [0..];
    }
    pub struct AddPartitionsToTxnPartitionResult {
        partition_index: i32 [0..];
        partition_error_code: i16 [0..];
    }
}
