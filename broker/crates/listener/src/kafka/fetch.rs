//! Fetch.
//!
//! Reading and long-polling are in [`partition_reads`](crate::partition_reads), sessions
//! in [`fetch_session`](super::fetch_session).

use std::time::Duration;

use corelog_metadata::MetadataImage;
use corelog_protocol::FetchPartition;
use corelog_protocol::kafka::Records;
use corelog_protocol::kafka::messages::fetch::{
    AbortedTransaction, EpochEndOffset, FetchableTopicResponse, PartitionData,
};
use corelog_protocol::kafka::messages::{FetchRequest, FetchResponse};
use corelog_protocol::{ErrorCode, IsolationLevel, LeaderEpoch, Offset, PartitionIndex, TopicId};
use corelog_replica::partition::{FetchOutcome, FetchedData};
use corelog_security::Operation;
use corelog_security::canary::{Canary, is_planted};
use corelog_shard::Reader;

use super::context::{RequestContext, Response};
use super::fetch_session::{CachedPartition, Fetch, SentOffsets};
use super::list_offsets::{DEBUGGING_REPLICA_ID, isolation_level};
use super::new_leaders;
use crate::access::{Access, Throttle, Traffic};
use crate::close::CloseReason;
use crate::flow::InFlight;
use crate::partition_reads::{FetchParams, PartitionReads};

/// From this version on topics are named by their ids.
const FIRST_WITH_IDS: i16 = 13;

pub(super) async fn handle(
    mut context: RequestContext,
    in_flight: &mut InFlight,
) -> Result<Response, CloseReason> {
    let (mut fetch, isolation, fetch_params, reader) = {
        let request: FetchRequest<'_> = context.decode()?;
        let isolation = isolation_level(&context, request.isolation_level)?;
        let ids = &context.server().shared.last_session;
        let new_id = || {
            ids.set(ids.get().checked_add(1).unwrap_or(1));
            ids.get()
        };
        let begun = context.connection.sessions.borrow_mut().begin(
            &request,
            context.version >= FIRST_WITH_IDS,
            new_id,
        );
        match begun {
            Ok(fetch) => (
                fetch,
                isolation,
                fetch_params(&request, context.access()),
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
    if let Some(throttle) = context.access().throttle_unless_waited() {
        return Ok(throttled(&context, &fetch, throttle));
    }
    let skips_checks = fetch.is_incremental && is_planted(Canary::FetchSessionUnchecked);
    // Rights apply to all partitions of the session, also those that this request does not name.
    let find_topic = |image: &MetadataImage, asked: &CachedPartition| match skips_checks {
        true => resolve_topic(image, asked),
        false => readable_topic(context.access(), image, asked),
    };
    let image = context.server().router.image();
    let sessions = &context.connection.sessions;
    let has_idle =
        sessions
            .borrow_mut()
            .activate_changed(&mut fetch, &image, isolation, reader.as_ref());
    let mut wanted = resolve(&fetch.partitions, |it| find_topic(&image, it));
    let mut reads = PartitionReads::new(
        context.server().router.clone(),
        reader,
        Vec::with_capacity(wanted.len()),
        isolation,
        fetch_params,
        &context.server().options,
    );
    reads.add_partitions(&wanted);
    in_flight.add_reply_bytes(reads.max_bytes());
    let read_guard = context.read_in_flight();
    let outcomes = if has_idle {
        // Boxed, so that this path does not enlarge every fetch's future.
        Box::pin(reads.outcomes_with_idle(
            |task, deadline| sessions.borrow_mut().poll_changed(task, deadline),
            |reads| {
                let image = context.server().router.image();
                let mut sessions = sessions.borrow_mut();
                sessions.activate_changed(&mut fetch, &image, isolation, reads.reader());
                let changed = resolve(&fetch.partitions[wanted.len()..], |it| {
                    find_topic(&image, it)
                });
                reads.add_partitions(&changed);
                wanted.extend(changed);
            },
        ))
        .await
    } else {
        reads.outcomes().await
    };
    let mut outcomes = outcomes.into_iter();
    drop(read_guard);
    let mut response = FetchResponse {
        session_id: fetch.session_id,
        ..Default::default()
    };
    let mut records = Vec::new();
    let mut sent = Vec::with_capacity(wanted.len());
    for (asked, wanted) in fetch.partitions.iter().zip(wanted) {
        let mut outcome = wanted.map(|_| outcomes.next().expect("one for each partition read"));
        if let Ok(partition) = &wanted
            && !skips_checks
            && let Err(denial) = context.access().recheck_read(partition.topic_id)
        {
            outcome = Err(denial.code);
        }
        let read = wanted.ok().zip(outcome.as_ref().ok());
        let nearer =
            read.and_then(|(it, outcome)| preferred_read_node(&context, &image, &it, outcome));
        let (mut data, fetched) =
            partition_data(&context, asked.from.partition, isolation, outcome);
        data.preferred_read_replica = nearer.unwrap_or(-1);
        let has_records = !fetched.is_empty();
        sent.push((sent_offsets(&data), has_records));
        if has_records {
            records.push(fetched);
        }
        if !fetch.is_incremental || has_changed(asked, &data) {
            add_partition(&mut response, asked, data);
        }
    }
    sessions.borrow_mut().sent_offsets(&fetch, sent.into_iter());
    let permits = &context.server().shared.idle_partitions;
    sessions
        .borrow_mut()
        .deactivate_idle(&fetch, permits, |cached, now| {
            let partition = fetch_partition(resolve_topic(&image, cached).ok()?, cached).ok()?;
            reads.replica_if_idle(&partition, now)
        });
    Ok(reply(&context, response, records))
}

fn reader(context: &RequestContext, request: &FetchRequest<'_>) -> Option<Reader> {
    // Version 15 moved the id (KIP-903).
    match [request.replica_id, request.replica_state.replica_id].contains(&DEBUGGING_REPLICA_ID) {
        true => Some(Reader::debugging()),
        false => Reader::of_kafka(request.rack_id, context.connection.local_address.listener()),
    }
}

fn fetch_params(request: &FetchRequest<'_>, access: &Access) -> FetchParams {
    let at_least_0 = |number: i32| usize::try_from(number).unwrap_or(0);
    FetchParams {
        min_bytes: at_least_0(request.min_bytes),
        // A limit of 0 still returns the first batch.
        max_bytes: at_least_0(request.max_bytes).clamp(1, access.max_fetch_bytes()),
        max_wait: Duration::from_millis(at_least_0(request.max_wait_ms) as u64),
        only_first_exceeds: true,
    }
}

/// Resolves the requested partitions against the metadata. One fails if its topic is unknown, or its
/// index or offset is negative.
fn resolve(
    asked: &[CachedPartition],
    find_topic: impl Fn(&CachedPartition) -> Result<TopicId, ErrorCode>,
) -> Vec<Result<FetchPartition, ErrorCode>> {
    let mut resolved = Vec::with_capacity(asked.len());
    for of_topic in asked.chunk_by(|a, b| a.topic_id == b.topic_id && a.topic == b.topic) {
        let topic_id = find_topic(&of_topic[0]);
        resolved.extend(of_topic.iter().map(|it| fetch_partition(topic_id?, it)));
    }
    resolved
}

fn resolve_topic(image: &MetadataImage, asked: &CachedPartition) -> Result<TopicId, ErrorCode> {
    let topic = match &*asked.topic {
        "" => image
            .topic_by_id(asked.topic_id)
            .ok_or(ErrorCode::UnknownTopicId),
        name => image.topic(name).ok_or(ErrorCode::UnknownTopicOrPartition),
    };
    topic.map(|topic| topic.id)
}

fn readable_topic(
    access: &Access,
    image: &MetadataImage,
    asked: &CachedPartition,
) -> Result<TopicId, ErrorCode> {
    let topic = match &*asked.topic {
        "" => access.topic_by_id(image, Operation::Read, asked.topic_id),
        name => access.topic_by_name(image, Operation::Read, name),
    };
    topic.map(|topic| topic.id)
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

fn fetch_partition(
    topic_id: TopicId,
    asked: &CachedPartition,
) -> Result<FetchPartition, ErrorCode> {
    let from = &asked.from;
    Ok(FetchPartition {
        topic_id,
        partition: PartitionIndex::try_from(from.partition)
            .map_err(|_| ErrorCode::UnknownTopicOrPartition)?,
        leader_epoch: LeaderEpoch::from_sentinel(from.current_leader_epoch),
        last_fetched_epoch: LeaderEpoch::from_sentinel(from.last_fetched_epoch),
        fetch_offset: Offset::try_from(from.fetch_offset)
            .map_err(|_| ErrorCode::OffsetOutOfRange)?,
        max_bytes: u32::try_from(from.partition_max_bytes).unwrap_or(0).max(1),
    })
}

/// The preferred read replica in the consumer's rack (KIP-392).
fn preferred_read_node(
    context: &RequestContext,
    image: &MetadataImage,
    read: &FetchPartition,
    outcome: &FetchOutcome,
) -> Option<i32> {
    let broker = context.server().router.preferred_read_replica(outcome)?;
    Some(
        context
            .nodes(image)
            .of_replica(read.topic_id, read.partition, broker),
    )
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
        || sent_offsets(data) != asked.sent_offsets
}

fn add_partition<'a>(
    response: &mut FetchResponse<'a>,
    asked: &'a CachedPartition,
    data: PartitionData<'a>,
) {
    match response.responses.last_mut() {
        Some(last) if *last.topic == *asked.topic && last.topic_id == asked.topic_id => {
            last.partitions.push(data);
        }
        _ => response.responses.push(FetchableTopicResponse {
            topic: &asked.topic,
            topic_id: asked.topic_id,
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
