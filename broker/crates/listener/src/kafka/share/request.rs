//! Handles ShareFetch and ShareAcknowledge requests.

use std::time::Duration;

use corelog_coordinator::share::Acknowledgement;
use corelog_protocol::PartitionIndex;
use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::kafka::messages::{ShareAcknowledgeRequest, ShareFetchRequest, share_fetch};
use corelog_protocol::{ErrorCode, TopicId};
use corelog_shard::share::ShareFetchParams;
use corelog_types::ApiError;

use super::reply::ShareReply;
use crate::close::CloseReason;
use crate::fetch_limits;
use crate::kafka::context::{RequestContext, Response};
use crate::share::{
    CLOSING_EPOCH, Member, NamedPartition, OPENING_EPOCH, SessionChange, SessionKey, SessionNode,
    ShareRequest, invalid,
};

/// Values of `share_acquire_mode` (KIP-1206).
const BATCH_OPTIMIZED: i8 = 0;
const RECORD_LIMIT: i8 = 1;

pub(in crate::kafka) async fn handle(mut context: RequestContext) -> Result<Response, CloseReason> {
    let request = match context.api {
        KafkaApi::ShareFetch => of_fetch(&context, context.decode()?),
        _ => of_acknowledge(&context, context.decode()?),
    };
    context.release_copied_body();
    let connection = &context.connection;
    let member = Member {
        access: context.access(),
        flow: &connection.flow,
        owned: &connection.share_sessions,
        index: &context.options().share_sessions,
    };
    let result = match request {
        // The connection keeps its first reason.
        Ok(request) => member.serve(request).await.ok_or(CloseReason::PeerClosed)?,
        Err(error) => Err(error),
    };
    if let Ok(served) = &result {
        for partition in &served.partitions {
            if let Some(records) = &partition.records {
                let index = PartitionIndex::new(partition.index);
                connection.record_traffic(partition.topic_id, index, records.len());
            }
        }
        if served.throttle.is_some() {
            connection.throttle.set(served.throttle);
        }
    }
    Ok(Response::Share(ShareReply::new(&context, result)))
}

fn of_fetch(
    context: &RequestContext,
    request: ShareFetchRequest<'_>,
) -> Result<ShareRequest, ApiError> {
    let key = session_key(context, request.group_id, request.member_id)?;
    let fetch = fetch_params(context, &request)?;
    let mut partitions = Vec::new();
    for topic in request.topics {
        for it in topic.partitions {
            let batches = it.acknowledgement_batches;
            partitions.push(named(topic.topic_id, it.partition_index, batches));
        }
    }
    Ok(ShareRequest {
        key,
        epoch: request.share_session_epoch,
        is_renew: request.is_renew_ack,
        fetch,
        partitions,
        change: SessionChange::AddAndForget(request.forgotten_topics_data),
    })
}

fn of_acknowledge(
    context: &RequestContext,
    request: ShareAcknowledgeRequest<'_>,
) -> Result<ShareRequest, ApiError> {
    let key = session_key(context, request.group_id, request.member_id)?;
    if request.share_session_epoch == OPENING_EPOCH {
        return Err(ApiError::new(
            ErrorCode::InvalidShareSessionEpoch,
            "only a fetch can open a share session",
        ));
    }
    let mut partitions = Vec::new();
    for topic in request.topics {
        for it in topic.partitions {
            let batches = it.acknowledgement_batches;
            partitions.push(named(topic.topic_id, it.partition_index, batches));
        }
    }
    Ok(ShareRequest {
        key,
        epoch: request.share_session_epoch,
        is_renew: request.is_renew_ack,
        fetch: None,
        partitions,
        change: SessionChange::None,
    })
}

fn session_key(
    context: &RequestContext,
    group: Option<&str>,
    member: Option<&str>,
) -> Result<SessionKey, ApiError> {
    let node = SessionNode::Kafka(context.node_of(context.router().shard_id()));
    SessionKey::new(context.access(), node, group, member)
}

fn fetch_params(
    context: &RequestContext,
    request: &ShareFetchRequest<'_>,
) -> Result<Option<ShareFetchParams>, ApiError> {
    let limits = [
        request.max_wait_ms,
        request.min_bytes,
        request.max_bytes,
        request.max_records,
    ];
    if request.is_renew_ack && limits != [0; 4] {
        return Err(invalid(
            "a fetch that renews locks must have 0 in MaxWaitMs, MinBytes, MaxBytes and MaxRecords",
        ));
    }
    let is_record_limit = match request.share_acquire_mode {
        BATCH_OPTIMIZED => false,
        RECORD_LIMIT => true,
        _ => return Err(invalid("the acquire mode is neither 0 nor 1")),
    };
    let at_least_0 = |number: i32| u32::try_from(number).unwrap_or(0);
    let [max_wait_ms, min_bytes, max_bytes, max_records] = limits.map(at_least_0);
    if max_records == 0 || request.share_session_epoch == CLOSING_EPOCH {
        return Ok(None);
    }
    let max_bytes =
        fetch_limits::max_bytes(max_bytes as usize, context.router(), context.options());
    Ok(Some(ShareFetchParams {
        max_wait: Duration::from_millis(max_wait_ms.into()).min(fetch_limits::MAX_WAIT),
        min_bytes: min_bytes as usize,
        // A limit of 0 still returns the first batch.
        max_bytes: max_bytes.clamp(1, context.access().max_fetch_bytes()),
        max_records,
        batch_size: at_least_0(request.batch_size),
        is_record_limit,
    }))
}

fn named(
    topic_id: TopicId,
    index: i32,
    batches: Vec<share_fetch::AcknowledgementBatch>,
) -> NamedPartition {
    let batches = batches.into_iter().map(|it| Acknowledgement {
        first_offset: it.first_offset,
        last_offset: it.last_offset,
        types: it.acknowledge_types,
    });
    NamedPartition {
        topic_id,
        index,
        batches: batches.collect(),
    }
}
