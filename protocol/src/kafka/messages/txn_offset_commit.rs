//! TxnOffsetCommit. From version 5 on it needs no AddOffsetsToTxn before it (KIP-890).

use crate::TopicId;
use crate::kafka::message::{fields, message};

message! {
    TxnOffsetCommitRequest<'a>, 0..=6, flexible from 3;
    pub struct TxnOffsetCommitRequest<'a> {
        transactional_id: &'a str [0..];
        group_id: &'a str [0..];
        producer_id: i64 [0..];
        producer_epoch: i16 [0..];
        generation_id_or_member_epoch: i32 [3..] = -1;
        member_id: &'a str [3..];
        group_instance_id: Option<&'a str> [3..];
        topics: Vec<TxnOffsetCommitRequestTopic<'a>> [0..];
    }
    pub struct TxnOffsetCommitRequestTopic<'a> {
        name: &'a str [0..=5];
        topic_id: TopicId [6..];
        partitions: Vec<TxnOffsetCommitRequestPartition<'a>> [0..];
    }
    pub struct TxnOffsetCommitRequestPartition<'a> {
        partition_index: i32 [0..];
        committed_offset: i64 [0..];
        committed_leader_epoch: i32 [2..] = -1;
        committed_metadata: Option<&'a str> [0..];
    }
}

message! {
    TxnOffsetCommitResponse<'a>, 0..=6, flexible from 3;
    pub struct TxnOffsetCommitResponse<'a> {
        throttle_time_ms: i32 [0..];
        topics: Vec<TxnOffsetCommitResponseTopic<'a>> [0..];
    }
    pub struct TxnOffsetCommitResponseTopic<'a> {
        name: &'a str [0..=5];
        topic_id: TopicId [6..];
        partitions: Vec<TxnOffsetCommitResponsePartition> [0..];
    }
    pub struct TxnOffsetCommitResponsePartition {
        partition_index: i32 [0..];
        error_code: i16 [0..];
    }
}
