//! The AlterShareGroupOffsets request and response.

use crate::TopicId;
use crate::kafka::message::{fields, message};

message! {
    AlterShareGroupOffsetsRequest<'a>, 0..=0, flexible from 0;
    pub struct AlterShareGroupOffsetsRequest<'a> {
        group_id: &'a str [0..];
        topics: Vec<AlterShareGroupOffsetsRequestTopic<'a>> [0..];
    }
    pub struct AlterShareGroupOffsetsRequestTopic<'a> {
        topic_name: &'a str [0..];
        partitions: Vec<AlterShareGroupOffsetsRequestPartition> [0..];
    }
    pub struct AlterShareGroupOffsetsRequestPartition {
        partition_index: i32 [0..];
        start_offset: i64 [0..];
    }
}

message! {
    AlterShareGroupOffsetsResponse<'a>, 0..=0, flexible from 0;
    pub struct AlterShareGroupOffsetsResponse<'a> {
        throttle_time_ms: i32 [0..];
        error_code: i16 [0..];
        error_message: Option<&'a str> [0..];
        responses: Vec<AlterShareGroupOffsetsResponseTopic<'a>> [0..];
    }
    pub struct AlterShareGroupOffsetsResponseTopic<'a> {
        topic_name: &'a str [0..];
        topic_id: TopicId [0..];
        partitions: Vec<AlterShareGroupOffsetsResponsePartition<'a>> [0..];
    }
    pub struct AlterShareGroupOffsetsResponsePartition<'a> {
        partition_index: i32 [0..];
        error_code: i16 [0..];
        error_message: Option<&'a str> [0..];
    }
}
