//! Handles ConsumerGroupHeartbeat requests.

use std::rc::Rc;
use std::time::Duration;

use corelog_collections::InsertAll;
use corelog_coordinator::group::consumer::{
    Heartbeat, HeartbeatEpoch, HeartbeatReply, Partitions, TopicPartition,
};
use corelog_coordinator::group::coordinator::{Command, Response};
use corelog_protocol::native::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use corelog_types::{ApiError, GroupId};

use super::error_parts;
use crate::access::Access;
use crate::groups::{self, check_text, group_id, member_id};

/// Member details that come from the connection instead of the request.
pub(in crate::native) struct ClientInfo {
    pub(in crate::native) client_id: String,
    pub(in crate::native) client_host: String,
}

pub(in crate::native) async fn heartbeat(
    access: Rc<Access>,
    sender: ClientInfo,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    let max_wait = Duration::from_millis(request.wait_ms.into());
    let (result, hint) = match parse_request(&access, sender, request) {
        Ok((group_id, heartbeat)) => {
            let command = Command::Heartbeat(heartbeat);
            groups::send(&access, group_id, command, max_wait).await
        }
        Err(rejection) => (Err(rejection), None),
    };
    let mut response = match result {
        Ok(Response::Heartbeat(reply)) => to_response(reply),
        Ok(other) => unreachable!("unexpected response: {other:?}"),
        Err(rejection) => {
            access.record_error(rejection.code);
            let (error, message) = error_parts(rejection);
            ConsumerGroupHeartbeatResponse::refused(error, message)
        }
    };
    response.hint = hint;
    response
}

fn parse_request(
    access: &Access,
    sender: ClientInfo,
    request: ConsumerGroupHeartbeatRequest,
) -> Result<(GroupId, Heartbeat), ApiError> {
    check_text("client id", &sender.client_id)?;
    let texts = [
        ("instance id", &request.instance_id),
        ("rack id", &request.rack_id),
        ("topic pattern", &request.topic_pattern),
        ("assignor", &request.assignor),
    ];
    for (what, text) in texts {
        check_text(what, text.as_deref().unwrap_or_default())?;
    }
    for name in request.topic_names.iter().flatten() {
        check_text("a topic's name", name)?;
    }
    let epoch = HeartbeatEpoch::from_wire(request.member_epoch)
        .map_err(|error| ApiError::new(error.code(), error.to_string()))?;
    let heartbeat = Heartbeat {
        member_id: member_id(&request.member_id)?,
        epoch,
        instance_id: request.instance_id,
        rack_id: request.rack_id,
        client_id: sender.client_id,
        client_host: sender.client_host,
        rebalance_timeout_ms: request
            .rebalance_timeout_ms
            .map(|millis| i32::try_from(millis).unwrap_or(i32::MAX)),
        subscribed_topic_names: request
            .topic_names
            .map(|names| names.into_iter().insert_all()),
        subscribed_topic_regex: request.topic_pattern,
        server_assignor: request.assignor,
        owned: request.owned.as_deref().map(partitions),
        classic: None,
        requester: access.requester(),
    };
    Ok((group_id(&request.group)?, heartbeat))
}

fn to_response(reply: HeartbeatReply) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse {
        error: corelog_protocol::ErrorCode::None,
        error_message: None,
        member_epoch: reply.member_epoch,
        heartbeat_interval_ms: millis(reply.heartbeat_interval),
        session_timeout_ms: millis(reply.session_timeout),
        assignment: reply.assignment.as_ref().map(by_topic),
        hint: None,
    }
}

pub(in crate::native) fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}

fn partitions(topics: &[TopicPartitions]) -> Partitions {
    let topics = topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|partition| TopicPartition {
            topic_id: topic.topic_id,
            partition: *partition,
        })
    });
    topics.insert_all()
}

/// Groups the sorted set by topic.
pub fn by_topic(partitions: &Partitions) -> Vec<TopicPartitions> {
    let mut topics: Vec<TopicPartitions> = Vec::new();
    for found in partitions {
        match topics.last_mut() {
            Some(topic) if topic.topic_id == found.topic_id => {
                topic.partitions.push(found.partition)
            }
            _ => topics.push(TopicPartitions {
                topic_id: found.topic_id,
                partitions: vec![found.partition],
            }),
        }
    }
    topics
}
