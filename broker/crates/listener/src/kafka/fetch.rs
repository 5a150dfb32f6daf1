//! Fetch.
//!
//! Reading and long-polling are in [`FetchSession`](corelog_shard::FetchSession), session ids and
//! epochs in [`fetch_session`](super::fetch_session).

use std::time::Duration;

use corelog_protocol::FetchPartition;
use corelog_protocol::kafka::Records;
use corelog_protocol::kafka::messages::fetch::{
    AbortedTransaction, EpochEndOffset, FetchableTopicResponse, PartitionData,
};
use corelog_protocol::kafka::messages::{FetchRequest, FetchResponse};
use corelog_protocol::{ErrorCode, IsolationLevel};
use corelog_replica::partition::{FetchOutcome, FetchedData};
use corelog_security::Operation;
use corelog_security::canary::{Canary, is_planted};
use corelog_shard::{FetchParams, Reader};

use super::context::{RequestContext, Response};
use super::fetch_partitions::{CachedPartition, SentOffsets, Topic};
use super::fetch_session::Fetch;
use super::list_offsets::{DEBUGGING_REPLICA_ID, isolation_level};
use super::new_leaders;
use crate::access::{Throttle, Traffic};
use crate::close::CloseReason;
use crate::fetch_limits;
use crate::flow::InFlight;

/// From this version on topics are named by their ids.
const FIRST_WITH_IDS: i16 = 13;

pub(super) async fn handle(
    mut context: RequestContext,
    in_flight: &mut InFlight,
) -> Result<Response, CloseReason> {
    let (mut fetch, mut params, reader) = {
        let request: FetchRequest<'_> = context.decode()?;
        let isolation = isolation_level(&context, request.isolation_level)?;
        if request.replica_id.max(request.replica_state.replica_id) >= 0
            && context
                .access()
                .check_cluster(Operation::ClusterAction)
                .is_err()
        {
            return Ok(deny_follower(&context, &request, isolation));
        }
        let ids = &context.server().shared.last_session;
        let new_id = || {
            ids.set(ids.get().checked_add(1).unwrap_or(1));
            ids.get()
        };
        let begun = context.connection.sessions.borrow_mut().begin(
            &request,
            context.version >= FIRST_WITH_IDS,
            context.access(),
            new_id,
        );
        match begun {
            Ok(fetch) => (
                fetch,
                fetch_params(&context, &request, isolation),
                reader(&context, &request),
            ),
            Err(code) => {
                return Ok(context.reply(&FetchResponse {
                    error_code: context.record_error(code),
                    ..Default::default()
                }));
            }
        }
    };
    context.release_body();
    let sessions = &context.connection.sessions;
    if let Some(throttle) = context.access().throttle_unless_waited() {
        let response = throttled(&context, &fetch, throttle);
        sessions.borrow_mut().end(fetch);
        return Ok(response);
    }
    let poll_delay = fetch_limits::poll_delay(fetch.reservation, &mut params);
    in_flight.add_reply_bytes(params.max_bytes);
    let _read_guard = context.read_in_flight();
    let outcomes = fetch.partitions.fetch(params, reader.as_ref()).await;
    let response = respond(&context, &fetch, params.isolation, outcomes);
    // A right withdrawn during the wait may be back by the next fetch, which must then clear the error.
    fetch.partitions.check_topics(context.access());
    sessions.borrow_mut().end(fetch);
    if let (Some(delay), Response::Reply(reply)) = (poll_delay, &response)
        && reply.records.is_empty()
    {
        Box::pin(corelog_runtime::sleep(delay)).await;
    }
    Ok(response)
}

fn respond(
    context: &RequestContext,
    fetch: &Fetch,
    isolation: IsolationLevel,
    outcomes: Vec<(usize, FetchOutcome)>,
) -> Response {
    let mut response = FetchResponse {
        session_id: fetch.session_id,
        ..Default::default()
    };
    let mut records = Vec::new();
    let skips_checks = fetch.is_incremental && is_planted(Canary::FetchSessionUnchecked);
    fetch
        .partitions
        .for_each(outcomes, fetch.is_incremental, |cached, mut read| {
            if let Ok((position, _)) = &read
                && !skips_checks
                && let Err(denial) = context.access().recheck_read(position.topic_id)
            {
                read = Err(denial.code);
            }
            if let Ok((position, outcome)) = &read
                && let Ok(fetched) = &outcome.result
            {
                context.connection.record_traffic(
                    position.topic_id,
                    position.partition,
                    fetched.data.len(),
                );
            }
            let nearer = read
                .as_ref()
                .ok()
                .and_then(|(position, outcome)| preferred_read_node(context, position, outcome));
            let outcome = read.map(|(_, outcome)| outcome);
            let (mut data, fetched) =
                partition_data(context, cached.from.partition, isolation, outcome);
            data.preferred_read_replica = nearer.unwrap_or(-1);
            if !fetched.is_empty() {
                records.push(fetched);
            }
            if !fetch.is_incremental || has_changed(cached, &data) {
                cached.sent_offsets.set(sent_offsets(&data));
                add_partition(&mut response, &cached.topic, data);
            }
        });
    reply(context, response, records)
}

/// Fails every partition, as Kafka does. A client with a session is first made to name them all.
#[cold]
fn deny_follower(
    context: &RequestContext,
    request: &FetchRequest<'_>,
    isolation: IsolationLevel,
) -> Response {
    if request.session_epoch > 0 {
        return context.reply(&FetchResponse {
            error_code: context.record_error(ErrorCode::FetchSessionIdNotFound),
            ..Default::default()
        });
    }
    let deny = |partition| {
        partition_data(
            context,
            partition,
            isolation,
            Err(ErrorCode::TopicAuthorizationFailed),
        )
        .0
    };
    let topics = request.topics.iter().map(|topic| FetchableTopicResponse {
        topic: topic.topic,
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .iter()
            .map(|it| deny(it.partition))
            .collect(),
    });
    let response = FetchResponse {
        responses: topics.collect(),
        ..Default::default()
    };
    reply(context, response, Vec::new())
}

fn reader(context: &RequestContext, request: &FetchRequest<'_>) -> Option<Reader> {
    // Version 15 moved the id (KIP-903).
    match [request.replica_id, request.replica_state.replica_id].contains(&DEBUGGING_REPLICA_ID) {
        true => Some(Reader::debugging()),
        false => Reader::of_kafka(request.rack_id, context.connection.local_address.listener()),
    }
}

fn fetch_params(
    context: &RequestContext,
    request: &FetchRequest<'_>,
    isolation: IsolationLevel,
) -> FetchParams {
    let at_least_0 = |number: i32| usize::try_from(number).unwrap_or(0);
    let params = FetchParams {
        isolation,
        min_bytes: at_least_0(request.min_bytes),
        // A limit of 0 still returns the first batch.
        max_bytes: at_least_0(request.max_bytes).clamp(1, context.access().max_fetch_bytes()),
        max_wait: Duration::from_millis(at_least_0(request.max_wait_ms) as u64),
        only_first_exceeds: true,
    };
    fetch_limits::limit(params, &context.server().router, &context.server().options)
}

/// The empty response to a client that is over its quota (KIP-219). It opens no session, because a
/// session's first response must have every partition.
fn throttled(context: &RequestContext, fetch: &Fetch, throttle: Throttle) -> Response {
    context.connection.throttle.set(Some(throttle));
    context.reply(&FetchResponse {
        throttle_time_ms: throttle.remaining_ms().max(1),
        session_id: if fetch.is_incremental {
            fetch.session_id
        } else {
            0
        },
        ..Default::default()
    })
}

/// The preferred read replica in the consumer's rack (KIP-392).
fn preferred_read_node(
    context: &RequestContext,
    read: &FetchPartition,
    outcome: &FetchOutcome,
) -> Option<i32> {
    let broker = context.server().router.preferred_read_replica(outcome)?;
    Some(context.nodes(&context.server().router.image()).of_replica(
        read.topic_id,
        read.partition,
        broker,
    ))
}

/// Builds one partition's response, and returns it with the records.
fn partition_data(
    context: &RequestContext,
    partition: i32,
    isolation: IsolationLevel,
    outcome: Result<FetchOutcome, ErrorCode>,
) -> (PartitionData<'static>, FetchedData) {
    let mut data = PartitionData {
        partition_index: partition,
        high_watermark: -1,
        aborted_transactions: (isolation == IsolationLevel::ReadCommitted).then(Vec::new),
        records: Records::Here(&[]),
        ..Default::default()
    };
    let outcome = match outcome {
        Ok(outcome) => outcome,
        Err(code) => {
            data.error_code = context.record_error(code);
            return (data, FetchedData::Empty);
        }
    };
    data.error_code = context.record_error(outcome.error_code());
    let Ok(fetched) = outcome.result else {
        return (data, FetchedData::Empty);
    };
    if let Some(marks) = outcome.marks {
        data.high_watermark = marks.high_watermark.get();
        data.last_stable_offset = marks.last_stable_offset.get();
        data.log_start_offset = marks.log_start_offset.get();
    }
    if let Some((epoch, end_offset)) = fetched.diverging_epoch {
        data.diverging_epoch = EpochEndOffset {
            epoch: epoch.get(),
            end_offset: end_offset.get(),
        };
    }
    if let Some(aborted) = &mut data.aborted_transactions {
        aborted.extend(fetched.aborted.iter().map(|it| AbortedTransaction {
            producer_id: it.producer_id.get(),
            first_offset: it.first_offset.get(),
        }));
        // Kafka sends these in marker order, but kafkajs exposes aborted records unless they are
        // sorted by first offset.
        aborted.sort_unstable_by_key(|it| it.first_offset);
    }
    if !fetched.data.is_empty() {
        data.records = Records::Apart(fetched.data.len());
    }
    (data, fetched.data)
}

fn sent_offsets(data: &PartitionData<'_>) -> Option<SentOffsets> {
    // Errors are not cached, so they are repeated in incremental responses.
    (data.error_code == ErrorCode::None.code()).then_some(SentOffsets {
        high_watermark: data.high_watermark,
        last_stable_offset: data.last_stable_offset,
        log_start_offset: data.log_start_offset,
    })
}

/// Whether an incremental response must include the partition.
fn has_changed(asked: &CachedPartition, data: &PartitionData<'_>) -> bool {
    matches!(data.records, Records::Apart(_))
        || data.diverging_epoch != EpochEndOffset::default()
        || data.preferred_read_replica >= 0
        || sent_offsets(data).is_none()
        || sent_offsets(data) != asked.sent_offsets.get()
}

fn add_partition<'a>(response: &mut FetchResponse<'a>, topic: &'a Topic, data: PartitionData<'a>) {
    match response.responses.last_mut() {
        Some(last) if *last.topic == *topic.name && last.topic_id == topic.id => {
            last.partitions.push(data);
        }
        _ => response.responses.push(FetchableTopicResponse {
            topic: &topic.name,
            topic_id: topic.id,
            partitions: vec![data],
        }),
    }
}

fn reply(
    context: &RequestContext,
    mut response: FetchResponse<'_>,
    records: Vec<FetchedData>,
) -> Response {
    let bytes = || records.iter().map(|it| it.len()).sum();
    if let Some(throttle) = context.access().charge(Traffic::Fetch, bytes) {
        context.connection.throttle.set(Some(throttle));
        response.throttle_time_ms = throttle.remaining_ms();
    }
    if new_leaders::fetch_needs_hints(context, &response) {
        let image = context.server().router.latest_image();
        let response = new_leaders::in_fetch(context, &image, response);
        return context.reply_with(&response, records);
    }
    context.reply_with(&response, records)
}
