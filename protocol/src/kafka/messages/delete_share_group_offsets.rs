//! The DeleteShareGroupOffsets request and response.

use crate::TopicId;
use crate::kafka::message::{fields, message};

message! {
    DeleteShareGroupOffsetsRequest<'a>, 0..=0, flexible from 0;
    pub struct DeleteShareGroupOffsetsRequest<'a> {
        group_id: &'a str [0..];
        topics: Vec<DeleteShareGroupOffsetsRequestTopic<'a>> [0..];
    }
    pub struct DeleteShareGroupOffsetsRequestTopic<'a> {
        topic_name: &'a str [0..];
    }
}

message! {
    DeleteShareGroupOffsetsResponse<'a>, 0..=0, flexible from 0;
    pub struct DeleteShareGroupOffsetsResponse<'a> {
        throttle_time_ms: i32 [0..];
        error_code: i16 [0..];
        error_message: Option<&'a str> [0..];
        responses: Vec<DeleteShareGroupOffsetsResponseTopic<'a>> [0..];
    }
    pub struct DeleteShareGroupOffsetsResponseTopic<'a> {
        topic_name: &'a str [0..];
        topic_id: TopicId [0..];
        error_code: i16 [0..];
        error_message: Option<&'a str> [0..];
    }
}
