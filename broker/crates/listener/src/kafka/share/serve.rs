//! Serves a ShareFetch or a ShareAcknowledge in its session.

use std::pin::pin;

use corelog_coordinator::share::Acknowledgement;
use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::{ErrorCode, PartitionIndex, TopicId};
use corelog_runtime::sleep;
use corelog_security::Operation;
use corelog_shard::share::{ShareOutcome, ShareSession};
use corelog_types::{ApiError, TopicPartition};
use futures_util::future::{Either, select};

use super::reply::ShareReply;
use super::request::{NamedPartition, ShareRequest};
use super::sessions::{CLOSING_EPOCH, OPENING_EPOCH};
use crate::access::Traffic;
use crate::close::CloseReason;
use crate::kafka::context::{RequestContext, Response};
use crate::response_part::Part;

pub(in crate::kafka) async fn handle(mut context: RequestContext) -> Result<Response, CloseReason> {
    let request = match context.api {
        KafkaApi::ShareFetch => ShareRequest::of_fetch(&context, context.decode()?),
        _ => ShareRequest::of_acknowledge(&context, context.decode()?),
    };
    context.release_copied_body();
    let mut reply = ShareReply::new(&context);
    let result = match request {
        Ok(request) => serve_while_open(&context, request, &mut reply).await?,
        Err(error) => Err(error),
    };
    if let Err(error) = result {
        reply.fail(error);
    }
    Ok(Response::Share(reply))
}

/// A fetch is abandoned when its connection closes. It would otherwise lock records for a member
/// that has gone, and delay the release of those that the member holds.
async fn serve_while_open(
    context: &RequestContext,
    request: ShareRequest,
    reply: &mut ShareReply,
) -> Result<Result<(), ApiError>, CloseReason> {
    let max_wait = request.fetch.as_ref().map(|it| it.max_wait);
    let serving = pin!(serve(context, request, reply));
    let Some(max_wait) = max_wait else {
        return Ok(serving.await);
    };
    let serving = pin!(async {
        let result = serving.await;
        // Clients repeat such a fetch without a backoff.
        if matches!(&result, Err(error) if error.code == ErrorCode::ShareSessionLimitReached) {
            sleep(max_wait).await;
        }
        result
    });
    let connection = &context.connection;
    let closing = pin!(connection.share_sessions.closing(&connection.flow));
    match select(serving, closing).await {
        Either::Left((result, _)) => Ok(result),
        // The connection keeps its first reason.
        Either::Right(_) => Err(CloseReason::PeerClosed),
    }
}

async fn serve(
    context: &RequestContext,
    request: ShareRequest,
    reply: &mut ShareReply,
) -> Result<(), ApiError> {
    let (router, access, epoch) = (context.router(), context.access(), request.epoch);
    let (owned, index) = (
        &context.connection.share_sessions,
        &context.options().share_sessions,
    );
    let (mut session, guard) = owned.take(router, index, &request.key, epoch)?;
    let updated = match context.api == KafkaApi::ShareFetch && epoch != CLOSING_EPOCH {
        true => update_partitions(context, &mut session, &request),
        false => Ok(()),
    };
    let acknowledgements = permitted_acknowledgements(context, request.partitions, epoch, reply);
    // Over its quota a member acquires nothing, but its acknowledgements count.
    let owed = request
        .fetch
        .as_ref()
        .and_then(|_| access.throttle_unless_waited());
    let fetch = request.fetch.filter(|_| owed.is_none() && updated.is_ok());
    let check_read = |topic| access.check_topic_id(Operation::Read, topic);
    let response = router
        .share_request(
            &mut session,
            acknowledgements,
            request.is_renew,
            fetch,
            &check_read,
        )
        .await;
    // A session that lacks a partition must end, but the finished jobs need not repeat.
    updated?;
    match epoch {
        CLOSING_EPOCH => router.close_share_session(*session).await,
        _ => guard.put_back(session, epoch),
    }
    reply.lock_duration = response.lock_duration;
    let mut bytes = 0;
    for outcome in response.partitions {
        bytes += add_outcome(context, outcome, reply);
    }
    let throttle = match bytes {
        0 => owed,
        _ => access.charge(Traffic::Fetch, || bytes),
    };
    if let Some(throttle) = throttle {
        reply.throttle_time_ms = throttle.remaining_ms().max(1);
        context.connection.throttle.set(Some(throttle));
    }
    Ok(())
}

/// Adds first, because a member names a partition that it leaves in order to acknowledge records.
fn update_partitions(
    context: &RequestContext,
    session: &mut ShareSession,
    request: &ShareRequest,
) -> Result<(), ApiError> {
    for id in request
        .partitions
        .iter()
        .filter_map(|it| partition_id(it.topic_id, it.index))
    {
        session.add(context.router(), id)?;
    }
    for topic in &request.forgotten {
        for id in topic
            .partitions
            .iter()
            .filter_map(|it| partition_id(topic.topic_id, *it))
        {
            session.forget(id);
        }
    }
    Ok(())
}

/// Answers the other acknowledgements in `reply`.
fn permitted_acknowledgements(
    context: &RequestContext,
    partitions: Vec<NamedPartition>,
    epoch: i32,
    reply: &mut ShareReply,
) -> Vec<(TopicPartition, Vec<Acknowledgement>)> {
    let mut permitted = Vec::new();
    for NamedPartition {
        topic_id,
        index,
        batches,
    } in partitions
    {
        let acknowledges = !batches.is_empty();
        match partition_id(topic_id, index) {
            None => {
                let error = ApiError::new(
                    ErrorCode::UnknownTopicOrPartition,
                    "the partition index is negative",
                );
                let partition = reply.add(topic_id, index);
                partition.acknowledge_error = acknowledges.then(|| error.clone());
                partition.fetch_error = Some(error);
            }
            Some(id) if acknowledges => {
                match context.access().check_topic_id(Operation::Read, topic_id) {
                    Ok(()) => permitted.push((id, batches)),
                    Err(denial) => reply.add(topic_id, index).acknowledge_error = Some(denial),
                }
            }
            // A session's first response has all its partitions.
            Some(_) if epoch == OPENING_EPOCH => _ = reply.add(topic_id, index),
            Some(_) => {}
        }
    }
    permitted
}

/// Returns the size of the records that will be sent.
fn add_outcome(context: &RequestContext, outcome: ShareOutcome, reply: &mut ShareReply) -> usize {
    let (id, bytes, access) = (outcome.id, outcome.data.len(), context.access());
    let partition = reply.add(id.topic_id, id.partition.get());
    partition.acknowledge_error = outcome.acknowledge_error;
    partition.fetch_error = outcome.fetch_error;
    if bytes == 0 {
        return 0;
    }
    // The right may have been withdrawn during the wait. The records' locks then expire.
    if let Err(denial) = access.recheck_read(id.topic_id) {
        partition.fetch_error = Some(denial);
        return 0;
    }
    context
        .connection
        .record_traffic(id.topic_id, id.partition, bytes);
    partition.acquired = outcome.acquired;
    partition.records = Some(Part::Records(id, outcome.data));
    bytes
}

fn partition_id(topic_id: TopicId, index: i32) -> Option<TopicPartition> {
    let partition = PartitionIndex::from_sentinel(index)?;
    Some(TopicPartition {
        topic_id,
        partition,
    })
}
