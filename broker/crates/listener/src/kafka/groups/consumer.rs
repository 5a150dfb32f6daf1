//! ConsumerGroupHeartbeat: the consumer protocol (KIP-848).

use corelog_collections::InsertAll;
use corelog_coordinator::group::consumer::{
    Heartbeat, HeartbeatEpoch, HeartbeatReply, Partitions, TopicPartition,
};
use corelog_coordinator::group::coordinator::{self, Command};
use corelog_protocol::kafka::messages::consumer_group_heartbeat::{Assignment, TopicPartitions};
use corelog_protocol::kafka::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use corelog_protocol::{ErrorCode, PartitionIndex};
use corelog_types::{ApiError, GroupId};

use super::{call_coordinator, client_host, new_uuid};
use crate::close::CloseReason;
use crate::groups::{check_text, group_id, member_id};
use crate::kafka::context::{RequestContext, Response};

pub(in crate::kafka) async fn heartbeat(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: ConsumerGroupHeartbeatRequest<'_> = context.decode()?;
    let result = match parse_request(context, &request) {
        Ok((group, heartbeat)) => {
            call_coordinator(context, group, Command::Heartbeat(heartbeat)).await
        }
        Err(rejection) => Err(rejection),
    };
    Ok(match &result {
        Ok(coordinator::Response::Heartbeat(reply)) => context.reply(&response_to(reply)),
        Ok(other) => unreachable!("unexpected response: {other:?}"),
        Err(rejection) => context.reply(&ConsumerGroupHeartbeatResponse {
            error_code: context.record_error(rejection.code),
            error_message: Some(&rejection.message),
            ..Default::default()
        }),
    })
}

fn parse_request(
    context: &RequestContext,
    request: &ConsumerGroupHeartbeatRequest<'_>,
) -> Result<(GroupId, Heartbeat), ApiError> {
    /// In version 0 the coordinator generates the member id.
    const FIRST_WITH_OWN_ID: i16 = 1;
    const JOIN: i32 = 0;
    if request.group_id.is_empty() {
        let message = "the group id is empty: set group.id";
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    check_text("client id", &context.client_id)?;
    let epoch = HeartbeatEpoch::from_wire(request.member_epoch)
        .map_err(|error| ApiError::new(error.code(), error.to_string()))?;
    let generates_id = request.member_id.is_empty() && request.member_epoch == JOIN;
    let id = match generates_id && context.version < FIRST_WITH_OWN_ID {
        true => member_id(&new_uuid().to_string())?,
        false => member_id(request.member_id)?,
    };
    let owned = |text: Option<&str>| text.map(str::to_owned);
    let names = request.subscribed_topic_names.as_ref();
    let heartbeat = Heartbeat {
        member_id: id,
        epoch,
        instance_id: owned(request.instance_id),
        rack_id: owned(request.rack_id),
        client_id: context.client_id.clone(),
        client_host: client_host(context),
        rebalance_timeout_ms: (request.rebalance_timeout_ms != -1)
            .then_some(request.rebalance_timeout_ms),
        subscribed_topic_names: names
            .map(|names| names.iter().map(|name| (*name).to_owned()).insert_all()),
        subscribed_topic_regex: owned(request.subscribed_topic_regex),
        server_assignor: owned(request.server_assignor),
        owned: match &request.topic_partitions {
            Some(topics) => Some(partitions(topics)?),
            None => None,
        },
        classic: None,
        requester: context.access().requester(),
    };
    Ok((group_id(request.group_id)?, heartbeat))
}

fn partitions(topics: &[TopicPartitions]) -> Result<Partitions, ApiError> {
    let mut partitions = Partitions::new();
    for topic in topics {
        for &partition in &topic.partitions {
            let partition = PartitionIndex::try_from(partition)
                .map_err(|error| ApiError::new(ErrorCode::InvalidRequest, error.to_string()))?;
            partitions.insert(TopicPartition {
                topic_id: topic.topic_id,
                partition,
            });
        }
    }
    Ok(partitions)
}

fn response_to(reply: &HeartbeatReply) -> ConsumerGroupHeartbeatResponse<'_> {
    ConsumerGroupHeartbeatResponse {
        member_id: Some(reply.member_id.as_str()),
        member_epoch: reply.member_epoch,
        heartbeat_interval_ms: i32::try_from(reply.heartbeat_interval.as_millis())
            .unwrap_or(i32::MAX),
        assignment: reply.assignment.as_ref().map(assignment),
        ..Default::default()
    }
}

pub(in crate::kafka) fn assignment(assigned: &Partitions) -> Box<Assignment> {
    let topics = by_topic(assigned).map(|(topic_id, partitions)| TopicPartitions {
        topic_id,
        partitions,
    });
    Box::new(Assignment {
        topic_partitions: topics.collect(),
    })
}

/// Groups the sorted set by topic.
pub fn by_topic(
    partitions: &Partitions,
) -> impl Iterator<Item = (corelog_protocol::TopicId, Vec<i32>)> {
    let mut topics: Vec<(corelog_protocol::TopicId, Vec<i32>)> = Vec::new();
    for found in partitions {
        match topics.last_mut() {
            Some((id, partitions)) if *id == found.topic_id => {
                partitions.push(found.partition.get());
            }
            _ => topics.push((found.topic_id, vec![found.partition.get()])),
        }
    }
    topics.into_iter()
}
