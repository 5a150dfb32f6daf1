//! The ShareAcknowledge request and response.

pub use super::share_fetch::{AcknowledgementBatch, LeaderIdAndEpoch, NodeEndpoint};
use crate::TopicId;
use crate::kafka::message::{fields, message};

message! {
    ShareAcknowledgeRequest<'a>, 1..=2, flexible from 0;
    pub struct ShareAcknowledgeRequest<'a> {
        group_id: Option<&'a str> [0..];
        member_id: Option<&'a str> [0..];
        share_session_epoch: i32 [0..];
        is_renew_ack: bool [2..];
        topics: Vec<AcknowledgeTopic> [0..];
    }
    pub struct AcknowledgeTopic {
        topic_id: TopicId [0..];
        partitions: Vec<AcknowledgePartition> [0..];
    }
    pub struct AcknowledgePartition {
        partition_index: i32 [0..];
        acknowledgement_batches: Vec<AcknowledgementBatch> [0..];
    }
}

message! {
    ShareAcknowledgeResponse<'a>, 1..=2, flexible from 0;
    pub struct ShareAcknowledgeResponse<'a> {
        throttle_time_ms: i32 [0..];
        error_code: i16 [0..];
        error_message: Option<&'a str> [0..];
        acquisition_lock_timeout_ms: i32 [2..];
        responses: Vec<ShareAcknowledgeTopicResponse<'a>> [0..];
        node_endpoints: Vec<NodeEndpoint<'a>> [0..];
    }
    pub struct ShareAcknowledgeTopicResponse<'a> {
        topic_id: TopicId [0..];
        partitions: Vec<PartitionData<'a>> [0..];
    }
    pub struct PartitionData<'a> {
        partition_index: i32 [0..];
        error_code: i16 [0..];
        error_message: Option<&'a str> [0..];
        current_leader: LeaderIdAndEpoch [0..];
    }
}
