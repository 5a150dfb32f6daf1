//! Fetch. See [`FetchSession`], whose slots are the positions in the request.

use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::native::messages::{
    FetchPartition, FetchPartitionResponse, FetchRequest, FetchResponse,
};
use corelog_replica::partition::{FetchOutcome, FetchedData};
use corelog_security::Operation;
use corelog_shard::{FetchParams, FetchSession, Reservation, Router};
use corelog_types::{ApiError, TopicPartition};

use super::connection::Connection;
use super::outbox::{Payload, Reply};
use super::receiver::Request;
use super::reply_order::TouchedPartitions;
use super::request::{Order, Response, decode};
use super::throttling;
use crate::access::{Access, Traffic};
use crate::fetch_limits::{self, is_oversized};

pub(super) fn start(
    connection: &Rc<Connection>,
    request: &mut Request,
) -> Result<impl Future<Output = Response> + use<>, ApiError> {
    let mut fetch: FetchRequest = decode(request)?;
    let Connection { server, access, .. } = &**connection;
    let partitions = TouchedPartitions::new(fetch.partitions.iter().map(topic_partition));
    let denied = remove_denied(access, &mut fetch.partitions);
    let params = FetchParams {
        isolation: fetch.isolation,
        min_bytes: fetch.min_bytes as usize,
        max_bytes: (fetch.max_bytes as usize).min(access.max_fetch_bytes()),
        max_wait: match denied.is_empty() {
            true => Duration::from_millis(fetch.max_wait_ms.into()),
            false => Duration::ZERO,
        },
        only_first_exceeds: false,
    };
    let mut params = fetch_limits::limit(params, &server.router, &server.options);
    request.in_flight.add_reply_bytes(params.max_bytes);
    let response_sequence = connection.fetch_order.borrow_mut().admit(partitions);
    let read_guard = connection.flow.read_in_flight();
    let connection = Rc::clone(connection);
    Ok(async move {
        let Connection { server, access, .. } = &*connection;
        if let Some(throttle) = access.throttle(Traffic::Fetch) {
            Box::pin(throttling::delay(&connection, throttle)).await;
        }
        let mut session = session_for(&connection, &fetch.partitions);
        let reservation = session.reserve(session.slots(), 0);
        let poll_delay = fetch_limits::poll_delay(reservation, &mut params);
        let changed = session.fetch(params).await;
        let mut outcomes = all_outcomes(&session, changed);
        connection
            .last_fetch
            .set((reservation == Reservation::Kept).then_some(session));
        for (partition, outcome) in fetch.partitions.iter().zip(&mut outcomes) {
            if let Err(denial) = access.recheck_read(partition.topic_id) {
                *outcome = FetchOutcome::rejected(denial, None);
            }
            server.record_error(outcome.error_code());
        }
        for it in &denied {
            server.record_error(it.denial.code);
        }
        let reply = reply(&server.router, &fetch.partitions, outcomes, denied);
        let bytes = || reply.payload().iter().map(FetchedData::len).sum();
        access.charge(Traffic::Fetch, bytes);
        if let Some(delay) = poll_delay.filter(|_| bytes() == 0) {
            Box::pin(corelog_runtime::sleep(delay)).await;
        }
        drop(read_guard);
        Response::Ordered(Order::Fetch, response_sequence, reply)
    })
}

fn session_for(connection: &Connection, partitions: &[FetchPartition]) -> Box<FetchSession> {
    let last = connection.last_fetch.take();
    let mut session = last
        .filter(|it| !is_oversized(it.slots(), partitions.len()))
        .unwrap_or_else(|| Box::new(FetchSession::new(&connection.server.router)));
    session.set_reader(connection.reader());
    for (slot, position) in partitions.iter().enumerate() {
        session.set(slot, *position);
        session.move_to_back(slot);
    }
    for slot in partitions.len()..session.slots() {
        session.remove(slot);
    }
    session
}

/// One outcome for each partition, in order.
fn all_outcomes(session: &FetchSession, changed: Vec<(usize, FetchOutcome)>) -> Vec<FetchOutcome> {
    let mut changed = changed.into_iter().peekable();
    let outcome = |slot| match changed.next_if(|it| it.0 == slot) {
        Some((_, outcome)) => Some(outcome),
        None => session.unchanged(slot),
    };
    (0..session.slots()).map_while(outcome).collect()
}

pub(super) fn topic_partition(partition: &FetchPartition) -> TopicPartition {
    TopicPartition {
        topic_id: partition.topic_id,
        partition: partition.partition,
    }
}

/// A partition that the client may not read.
struct Denied {
    /// In the request.
    position: usize,
    partition: TopicPartition,
    denial: ApiError,
}

fn remove_denied(access: &Access, partitions: &mut Vec<FetchPartition>) -> Vec<Denied> {
    let (mut denied, mut seen) = (Vec::new(), 0);
    partitions.retain(|partition| {
        seen += 1;
        let Err(denial) = access.check_topic_id(Operation::Read, partition.topic_id) else {
            return true;
        };
        denied.push(Denied {
            position: seen - 1,
            partition: topic_partition(partition),
            denial,
        });
        false
    });
    denied
}

fn reply(
    router: &Router,
    partitions: &[FetchPartition],
    outcomes: Vec<FetchOutcome>,
    denied: Vec<Denied>,
) -> Reply {
    let count = outcomes.len() + denied.len();
    let mut payload = Payload::with_capacity(count);
    let mut read = partitions.iter().map(topic_partition).zip(outcomes);
    let mut denied = denied.into_iter().peekable();
    let partitions = (0..count)
        .map(|position| {
            let (partition, outcome) = match denied.next_if(|it| it.position == position) {
                Some(it) => (it.partition, FetchOutcome::rejected(it.denial, None)),
                None => read.next().expect("a partition is denied or read"),
            };
            let (response, data) = partition_response(router, partition, outcome);
            payload.push(data);
            response
        })
        .collect();
    Reply::Fetch(FetchResponse { partitions }, payload)
}

/// One partition's part of a reply or a push.
pub(super) fn partition_response(
    router: &Router,
    topic_partition: TopicPartition,
    outcome: FetchOutcome,
) -> (FetchPartitionResponse, FetchedData) {
    let (error, nearer) = (
        outcome.error_code(),
        router.preferred_read_replica(&outcome),
    );
    let (message, fetched) = match outcome.result {
        Ok(fetched) => (None, fetched),
        Err(rejection) => (Some(rejection.message.into_owned()), Default::default()),
    };
    let mut response = FetchPartitionResponse::refused(
        topic_partition.topic_id,
        topic_partition.partition,
        error,
        message,
    );
    if let Some(marks) = outcome.marks {
        response.high_watermark = marks.high_watermark;
        response.last_stable_offset = marks.last_stable_offset;
        response.log_start_offset = marks.log_start_offset;
        response.leader_epoch = marks.leader_epoch;
    }
    response.diverging_epoch = fetched.diverging_epoch;
    response.aborted = fetched.aborted;
    response.length = u32::try_from(fetched.data.len()).expect("max_bytes is a u32");
    response.preferred_replica = nearer;
    response.hint = outcome.hint;
    (response, fetched.data)
}
