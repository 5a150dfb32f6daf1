//! The ShareGroupDescribe request and response.

pub use super::consumer_group_describe::{Assignment, TopicPartitions};
use crate::kafka::message::{fields, message};

message! {
    ShareGroupDescribeRequest<'a>, 1..=1, flexible from 0;
    pub struct ShareGroupDescribeRequest<'a> {
        group_ids: Vec<&'a str> [0..];
        include_authorized_operations: bool [0..];
    }
}

message! {
    ShareGroupDescribeResponse<'a>, 1..=1, flexible from 0;
    pub struct ShareGroupDescribeResponse<'a> {
        throttle_time_ms: i32 [0..];
        groups: Vec<DescribedGroup<'a>> [0..];
    }
    pub struct DescribedGroup<'a> {
        error_code: i16 [0..];
        error_message: Option<&'a str> [0..];
        group_id: &'a str [0..];
        group_state: &'a str [0..];
        group_epoch: i32 [0..];
        assignment_epoch: i32 [0..];
        assignor_name: &'a str [0..];
        members: Vec<Member<'a>> [0..];
        authorized_operations: i32 [0..] = -2147483648;
    }
    pub struct Member<'a> {
        member_id: &'a str [0..];
        rack_id: Option<&'a str> [0..];
        member_epoch: i32 [0..];
        client_id: &'a str [0..];
        client_host: &'a str [0..];
        subscribed_topic_names: Vec<&'a str> [0..];
        assignment: Assignment<'a> [0..];
    }
}
