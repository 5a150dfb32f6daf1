//! Fetch.
//!
//! Reading and long-polling are in [`FetchSession`](corelog_shard::FetchSession), session ids and
//! epochs in [`fetch_session`](super::fetch_session).

use std::time::Duration;

use corelog_protocol::FetchPartition;
use corelog_protocol::kafka::messages::fetch::{
    self, AbortedTransaction, EpochEndOffset, FetchTopic, FetchableTopicResponse, PartitionData,
};
use corelog_protocol::kafka::messages::{FetchRequest, FetchResponse};
use corelog_protocol::kafka::{Field, ReadError, Records, reader_of};
use corelog_protocol::{ErrorCode, IsolationLevel};
use corelog_replica::partition::{FetchOutcome, FetchedData};
use corelog_security::Operation;
use corelog_security::canary::{Canary, is_planted};
use corelog_shard::{FetchParams, Reader};
use corelog_types::TopicPartition;

use super::context::{RequestContext, Response};
use super::fetch_partitions::{CachedPartition, PartitionResult, SentOffsets};
use super::fetch_reply::FetchReply;
use super::fetch_session::Fetch;
use super::list_offsets::{DEBUGGING_REPLICA_ID, isolation_level};
use super::request::{Started, answered};
use super::responses::Answered;
use super::topic_list::TopicList;
use crate::access::Throttle;
use crate::fetch_limits;
use crate::flow::{InFlight, ReadInFlight};

/// From this version on topics are named by their ids.
const FIRST_WITH_IDS: i16 = 13;
/// Clients of later versions leave a follower at an error.
const LAST_OF_OLD_LIBRDKAFKA: i16 = 11;

/// A fetch that is resolved against its session, and has yet to read.
pub(super) struct BegunFetch {
    context: RequestContext,
    in_flight: InFlight,
    read_guard: ReadInFlight,
    resolved: Resolved,
}

struct Resolved {
    fetch: Fetch,
    params: FetchParams,
    reader: Option<Reader>,
}

pub(super) fn begin(mut context: RequestContext, body: &[u8], in_flight: InFlight) -> Started {
    let spares = &context.server().shared.fetch_requests;
    let mut topics = spares.take();
    let resolved = resolve(&context, body, &mut topics);
    spares.put(topics);
    context.release_body();
    match resolved {
        Ok(resolved) => Started::Fetch(BegunFetch {
            read_guard: context.read_in_flight(),
            context,
            in_flight,
            resolved,
        }),
        Err(response) => Started::Answered(answered(Ok(response), in_flight)),
    }
}

/// The error is the response to a fetch that reads nothing.
fn resolve(
    context: &RequestContext,
    body: &[u8],
    topics: &mut TopicList<fetch::FetchPartition>,
) -> Result<Resolved, Response> {
    let request = decode(body, context.version, topics);
    let request = request.map_err(|error| Response::close(context.bad_request(error)))?;
    let isolation = isolation_level(context, request.isolation_level).map_err(Response::close)?;
    if request.replica_id.max(request.replica_state.replica_id) >= 0
        && context
            .access()
            .check_cluster(Operation::ClusterAction)
            .is_err()
    {
        return Err(deny_follower(context, &request, topics, isolation));
    }
    let ids = &context.server().shared.last_session;
    let new_id = || {
        ids.set(ids.get().checked_add(1).unwrap_or(1));
        ids.get()
    };
    let mut sessions = context.connection.sessions.borrow_mut();
    let names_topics_by_id = context.version >= FIRST_WITH_IDS;
    let begun = sessions.begin(
        &request,
        topics,
        names_topics_by_id,
        context.access(),
        new_id,
    );
    let fetch = begun.map_err(|code| {
        context.reply(&FetchResponse {
            error_code: context.record_error(code),
            ..Default::default()
        })
    })?;
    if let Some(throttle) = context.access().throttle_unless_waited() {
        let response = throttled(context, &fetch, throttle);
        sessions.end(fetch);
        return Err(response);
    }
    Ok(Resolved {
        fetch,
        params: fetch_params(context, &request, isolation),
        reader: reader(context, &request),
    })
}

/// Decodes a request, whose topics go to `topics`.
fn decode<'a>(
    body: &'a [u8],
    version: i16,
    topics: &mut TopicList<fetch::FetchPartition>,
) -> Result<FetchRequest<'a>, ReadError> {
    let mut reader = reader_of::<FetchRequest<'_>>(body, version);
    FetchRequest::read_each(&mut reader, version, |reader| {
        let topic = FetchTopic::read_each(reader, version, |reader| {
            Field::read(reader, "partitions", version).map(|it| topics.push(it))
        })?;
        topics.end_topic(topic.topic, topic.topic_id);
        Ok(())
    })
}

pub(super) async fn run(mut begun: BegunFetch) -> Answered {
    let (
        context,
        Resolved {
            fetch,
            params,
            reader,
        },
    ) = (&begun.context, &mut begun.resolved);
    let poll_delay = fetch_limits::poll_delay(fetch.reservation, params);
    begun.in_flight.add_reply_bytes(params.max_bytes);
    let mut builder = ReplyBuilder {
        context,
        reader: reader.as_ref(),
        isolation: params.isolation,
        is_incremental: fetch.is_incremental,
        reply: None,
    };
    let add = |cached: &CachedPartition, read| builder.add(cached, read);
    fetch
        .partitions
        .fetch(*params, reader.as_ref(), fetch.is_incremental, add)
        .await;
    let reply = builder.finish(fetch.session_id);
    // A right withdrawn during the wait may be back by the next fetch, which must then clear the error.
    fetch.partitions.check_topics(context.access());
    context
        .connection
        .sessions
        .borrow_mut()
        .end(begun.resolved.fetch);
    if let Some(delay) = poll_delay.filter(|_| !reply.has_records()) {
        Box::pin(corelog_runtime::sleep(delay)).await;
    }
    drop(begun.read_guard);
    answered(Ok(Response::Fetch(reply)), begun.in_flight)
}

/// Collects the partitions of a response.
struct ReplyBuilder<'a> {
    context: &'a RequestContext,
    reader: Option<&'a Reader>,
    isolation: IsolationLevel,
    is_incremental: bool,
    /// `None` until the first partition, so that a waiting fetch holds no buffers.
    reply: Option<Box<FetchReply>>,
}

impl ReplyBuilder<'_> {
    /// Rights are checked after a partition is read. Later partitions may still wait for the disk.
    fn add(&mut self, cached: &CachedPartition, mut read: PartitionResult) {
        let (context, reader, isolation) = (self.context, self.reader, self.isolation);
        let skips_checks = self.is_incremental && is_planted(Canary::FetchSessionUnchecked);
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
        let nearer = read.as_ref().ok().and_then(|(position, outcome)| {
            preferred_read_node(context, reader, position, outcome)
        });
        let id = read.as_ref().ok().map(|(position, _)| TopicPartition {
            topic_id: position.topic_id,
            partition: position.partition,
        });
        let outcome = read.map(|(_, outcome)| outcome);
        let (mut data, fetched) =
            partition_data(context, cached.from.partition, isolation, outcome);
        data.preferred_read_replica = nearer.unwrap_or(-1);
        if !self.is_incremental || has_changed(cached, &data) {
            cached.sent_offsets.set(sent_offsets(&data));
            let spares = &context.server().shared.fetch_replies;
            let reply = self.reply.get_or_insert_with(|| spares.take());
            reply.push(&cached.topic.name, cached.topic.id, data);
            if let Some(id) = id {
                reply.push_records(id, fetched);
            }
        }
    }

    fn finish(self, session_id: i32) -> Box<FetchReply> {
        let context = self.context;
        let spares = &context.server().shared.fetch_replies;
        let mut reply = self.reply.unwrap_or_else(|| spares.take());
        (reply.reply_to, reply.session_id) = (context.reply_to(), session_id);
        let throttle = context.access().charge_fetch(reply.record_bytes());
        reply.throttle_time_ms = throttle.map_or(0, Throttle::remaining_ms);
        if throttle.is_some() {
            context.connection.throttle.set(throttle);
        }
        reply
    }
}

/// Fails every partition, as Kafka does. A client with a session is first made to name them all.
#[cold]
fn deny_follower(
    context: &RequestContext,
    request: &FetchRequest<'_>,
    topics: &TopicList<fetch::FetchPartition>,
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
    let topics = topics
        .iter()
        .map(|(topic, topic_id, partitions)| FetchableTopicResponse {
            topic,
            topic_id,
            partitions: partitions.iter().map(|it| deny(it.partition)).collect(),
        });
    context.reply(&FetchResponse {
        responses: topics.collect(),
        ..Default::default()
    })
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

/// The preferred read replica in the consumer's rack (KIP-392), or the leader if that cannot serve it.
fn preferred_read_node(
    context: &RequestContext,
    reader: Option<&Reader>,
    read: &FetchPartition,
    outcome: &FetchOutcome,
) -> Option<i32> {
    let router = &context.server().router;
    let reader = reader.filter(|_| context.version == LAST_OF_OLD_LIBRDKAFKA);
    let leader = || router.leader_to_return_to(reader?, outcome);
    let broker = router.preferred_read_replica(outcome).or_else(leader)?;
    Some(context.nodes(&context.server().router.image()).of_replica(
        read.topic_id,
        read.partition,
        broker,
    ))
}

/// Builds one partition's response, and returns it with the records.
#[inline(always)]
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
