//! The ShareGroupHeartbeat request and response.

pub use super::consumer_group_heartbeat::{Assignment, TopicPartitions};
use crate::kafka::message::{fields, message};

message! {
    ShareGroupHeartbeatRequest<'a>, 1..=1, flexible from 0;
    pub struct ShareGroupHeartbeatRequest<'a> {
        group_id: &'a str [0..];
        member_id: &'a str [0..];
        member_epoch: i32 [0..];
        rack_id: Option<&'a str> [0..];
        subscribed_topic_names: Option<Vec<&'a str>> [0..];
    }
}

message! {
    ShareGroupHeartbeatResponse<'a>, 1..=1, flexible from 0;
    pub struct ShareGroupHeartbeatResponse<'a> {
        throttle_time_ms: i32 [0..];
        error_code: i16 [0..];
        error_message: Option<&'a str> [0..];
        member_id: Option<&'a str> [0..];
        member_epoch: i32 [0..];
        heartbeat_interval_ms: i32 [0..];
        assignment: Option<Box<Assignment>> [0..];
    }
}
