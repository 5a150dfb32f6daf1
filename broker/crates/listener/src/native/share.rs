//! Translates ShareGroupHeartbeat and ShareFetch requests for [`crate::share`].

use std::rc::Rc;
use std::time::Duration;

use corelog_coordinator::group::share::ShareHeartbeat;
use corelog_coordinator::share::Acknowledgement;
use corelog_protocol::PartitionIndex;
use corelog_protocol::native::messages::{
    AcknowledgeType, AcquiredRecords, ShareFetchPartition, ShareFetchRequest, ShareFetchResponse,
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use corelog_runtime::timeout;
use corelog_shard::share::ShareFetchParams;
use corelog_types::{ApiError, TopicPartition};
use futures_util::future::LocalBoxFuture;

use super::connection::Connection;
use super::groups::{by_topic, millis};
use super::outbox::Reply;
use super::receiver::Request;
use super::request::{Response, decode};
use super::throttling;
use crate::fetch_limits;
use crate::groups::member_id;
use crate::response_part::Part;
use crate::share::{
    self, CLOSING_EPOCH, Member, NamedPartition, PartitionResult, Served, SessionChange,
    SessionKey, SessionNode, ShareRequest, code_and_message,
};

/// The table of a response, and the record batches that follow it.
pub(super) struct ShareFetchReply {
    pub(super) response: ShareFetchResponse,
    pub(super) payload: Vec<Part>,
}

pub(super) async fn heartbeat(
    connection: Rc<Connection>,
    request: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    let client = connection.group_member();
    let heartbeat = member_id(&request.member_id).map(|member_id| ShareHeartbeat {
        member_id,
        member_epoch: request.member_epoch,
        rack_id: request.rack_id,
        subscribed_topic_names: request.topic_names,
        client_id: client.client_id,
        client_host: client.client_host,
    });
    let (result, hint) = share::heartbeat(&connection.access, &request.group, heartbeat).await;
    let mut response = ShareGroupHeartbeatResponse::default();
    response.hint = hint;
    match result {
        Ok(reply) => {
            response.member_epoch = reply.member_epoch;
            response.heartbeat_interval_ms = millis(reply.heartbeat_interval);
            response.assignment = reply.assignment.as_ref().map(by_topic);
        }
        Err(rejection) => {
            connection.access.record_error(rejection.code);
            response.error = rejection.code;
            response.error_message = Some(rejection.message.into_owned());
        }
    }
    response
}

pub(super) fn begin_fetch(
    connection: &Rc<Connection>,
    request: &mut Request,
) -> Result<LocalBoxFuture<'static, Response>, ApiError> {
    let asked = translate(connection, &decode(request)?)?;
    if let Some(params) = asked.fetch {
        request.in_flight.add_reply_bytes(params.max_bytes);
    }
    Ok(Box::pin(fetch(Rc::clone(connection), asked)))
}

async fn fetch(connection: Rc<Connection>, request: ShareRequest) -> Response {
    let member = Member {
        access: &connection.access,
        flow: &connection.flow,
        owned: &connection.share_sessions,
        index: &connection.server.options.share_sessions,
    };
    let served = match member.serve(request).await {
        Some(Ok(served)) => served,
        Some(Err(rejection)) => {
            connection.access.record_error(rejection.code);
            return Response::Reply(Reply::error(rejection));
        }
        None => return Response::Nothing,
    };
    let (throttle, longest_delay) = (served.throttle, served.lock_duration / 3);
    let reply = to_reply(served);
    // Records are never held back, and the member must get the time to renew its locks.
    if let Some(throttle) = throttle.filter(|_| reply.payload.is_empty()) {
        let _ = timeout(
            longest_delay,
            Box::pin(throttling::delay(&connection, throttle)),
        )
        .await;
    }
    Response::Reply(Reply::ShareFetch(reply))
}

fn translate(
    connection: &Connection,
    request: &ShareFetchRequest,
) -> Result<ShareRequest, ApiError> {
    let Connection { server, access, .. } = connection;
    let node = SessionNode::Native(server.router.shard_id());
    let key = SessionKey::new(access, node, Some(&request.group), Some(&request.member_id))?;
    let max_bytes =
        fetch_limits::max_bytes(request.max_bytes as usize, &server.router, &server.options);
    let params = ShareFetchParams {
        max_wait: Duration::from_millis(request.max_wait_ms.into()).min(fetch_limits::MAX_WAIT),
        min_bytes: 1,
        max_bytes: max_bytes.clamp(1, access.max_fetch_bytes()),
        max_records: request.max_records,
        batch_size: request.max_records,
        is_record_limit: true,
    };
    let mut wanted = Vec::new();
    for topic in &request.partitions {
        wanted.extend(topic.partitions.iter().map(|partition| TopicPartition {
            topic_id: topic.topic_id,
            partition: *partition,
        }));
    }
    let acknowledged = request.acknowledgements.iter().map(|it| NamedPartition {
        topic_id: it.topic_id,
        index: it.partition.get(),
        batches: vec![Acknowledgement {
            first_offset: it.first_offset.get(),
            last_offset: it.last_offset.get(),
            types: vec![it.acknowledge_type.id()],
        }],
    });
    let mut types = request
        .acknowledgements
        .iter()
        .map(|it| it.acknowledge_type);
    Ok(ShareRequest {
        key,
        epoch: request.session_epoch,
        is_renew: types.any(|it| it == AcknowledgeType::Renew),
        fetch: (request.max_records > 0 && request.session_epoch != CLOSING_EPOCH)
            .then_some(params),
        partitions: acknowledged.collect(),
        change: SessionChange::Replace(wanted),
    })
}

fn to_reply(served: Served) -> Box<ShareFetchReply> {
    let (mut response, mut payload) = (ShareFetchResponse::default(), Vec::new());
    response.lock_duration_ms = millis(served.lock_duration);
    for result in served.partitions {
        response.partitions.push(to_partition(&result));
        payload.extend(result.records);
    }
    Box::new(ShareFetchReply { response, payload })
}

fn to_partition(result: &PartitionResult) -> ShareFetchPartition {
    let owned = |error| {
        let (code, message) = code_and_message(error);
        (code, message.map(str::to_owned))
    };
    let mut it = ShareFetchPartition::new(result.topic_id, PartitionIndex::new(result.index));
    (it.error, it.error_message) = owned(&result.fetch_error);
    (it.acknowledge_error, it.acknowledge_error_message) = owned(&result.acknowledge_error);
    for range in &result.acquired {
        let mut acquired = AcquiredRecords::default();
        (acquired.first_offset, acquired.last_offset) = (range.first_offset, range.last_offset);
        acquired.delivery_count = range.delivery_count;
        it.acquired.push(acquired);
    }
    let length = result.records.as_ref().map_or(0, Part::len);
    it.length = u32::try_from(length).expect("max_bytes is a u32");
    it
}
