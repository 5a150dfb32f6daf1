//! The DescribeShareGroupOffsets request and response.

use crate::TopicId;
use crate::kafka::message::{fields, message};

message! {
    DescribeShareGroupOffsetsRequest<'a>, 0..=1, flexible from 0;
    pub struct DescribeShareGroupOffsetsRequest<'a> {
        groups: Vec<DescribeShareGroupOffsetsRequestGroup<'a>> [0..];
    }
    pub struct DescribeShareGroupOffsetsRequestGroup<'a> {
        group_id: &'a str [0..];
        topics: Option<Vec<DescribeShareGroupOffsetsRequestTopic<'a>>> [0..];
    }
    pub struct DescribeShareGroupOffsetsRequestTopic<'a> {
        topic_name: &'a str [0..];
        partitions: Vec<i32> [0..];
    }
}

message! {
    DescribeShareGroupOffsetsResponse<'a>, 0..=1, flexible from 0;
    pub struct DescribeShareGroupOffsetsResponse<'a> {
        throttle_time_ms: i32 [0..];
        groups: Vec<DescribeShareGroupOffsetsResponseGroup<'a>> [0..];
    }
    pub struct DescribeShareGroupOffsetsResponseGroup<'a> {
        group_id: &'a str [0..];
        topics: Vec<DescribeShareGroupOffsetsResponseTopic<'a>> [0..];
        error_code: i16 [0..];
        error_message: Option<&'a str> [0..];
    }
    pub struct DescribeShareGroupOffsetsResponseTopic<'a> {
        topic_name: &'a str [0..];
        topic_id: TopicId [0..];
        partitions: Vec<DescribeShareGroupOffsetsResponsePartition<'a>> [0..];
    }
    pub struct DescribeShareGroupOffsetsResponsePartition<'a> {
        partition_index: i32 [0..];
        start_offset: i64 [0..];
        leader_epoch: i32 [0..];
        lag: i64 [1..] = -1;
        error_code: i16 [0..];
        error_message: Option<&'a str> [0..];
    }
}
