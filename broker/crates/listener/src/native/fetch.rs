//! Handles the native Fetch request. See [`FetchSession`], whose slots are the positions in the
//! request.

use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::native::messages::{
    FetchPartition, FetchPartitionResponse, FetchRequest, FetchResponse,
};
use corelog_protocol::native::{ApiKey, Message};
use corelog_replica::partition::{FetchOutcome, FetchedData};
use corelog_security::Operation;
use corelog_shard::{FetchParams, FetchSession, Reservation, Router};
use corelog_types::{ApiError, TopicPartition};

use super::connection::Connection;
use super::outbox::Reply;
use super::reply_order::ResponseSequence;
use super::request::{Completion, Order, Response, Started, reject, rejected};
use super::throttling;
use crate::access::{Access, Traffic};
use crate::fetch_limits::{self, is_oversized};
use crate::flow::{InFlight, ReadInFlight};
use crate::response_part::Part;
use crate::spares::{Reusable, clear};

/// A fetch that has its place in the connection's order.
pub(super) struct BegunFetch {
    connection: Rc<Connection>,
    correlation_id: u32,
    in_flight: InFlight,
    partitions: Vec<FetchPartition>,
    denied: Vec<Denied>,
    params: FetchParams,
    sequence: ResponseSequence,
    read_guard: ReadInFlight,
}

/// The table of a response or a push, and the record batches that follow it.
pub(super) struct FetchReply {
    pub(super) response: FetchResponse,
    pub(super) payload: Vec<Part>,
}

pub(super) fn begin(
    connection: &Rc<Connection>,
    correlation_id: u32,
    metadata: &[u8],
    mut in_flight: InFlight,
) -> Started {
    let mut fetch = match FetchRequest::decode(metadata) {
        Ok(fetch) => fetch,
        Err(error) => {
            let frame = (ApiKey::Fetch.code(), correlation_id);
            return rejected(connection, frame, in_flight, reject(error));
        }
    };
    let Connection { server, access, .. } = &**connection;
    let touched = fetch.partitions.iter().map(topic_partition);
    let sequence = connection.fetch_order.borrow_mut().admit(touched);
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
    let params = fetch_limits::limit(params, &server.router, &server.options);
    in_flight.add_reply_bytes(params.max_bytes);
    Started::Fetch(BegunFetch {
        connection: Rc::clone(connection),
        correlation_id,
        in_flight,
        partitions: fetch.partitions,
        denied,
        params,
        sequence,
        read_guard: connection.flow.read_in_flight(),
    })
}

pub(super) async fn run(mut begun: BegunFetch) -> Completion {
    let connection = &*begun.connection;
    if let Some(throttle) = connection.access.throttle(Traffic::Fetch) {
        Box::pin(throttling::delay(&begun.connection, throttle)).await;
    }
    let mut session = session_for(connection, &begun.partitions);
    let reservation = session.reserve(session.slots(), 0);
    let poll_delay = fetch_limits::poll_delay(reservation, &mut begun.params);
    let mut changed = session.fetch(begun.params).await;
    let outcomes = all_outcomes(&session, &mut changed);
    let reply = reply(connection, &begun.partitions, outcomes, begun.denied);
    session.recycle(changed);
    let kept = (reservation == Reservation::Kept).then_some(session);
    connection.last_fetch.set(kept);
    let bytes = reply.payload.iter().map(Part::len).sum();
    connection.access.charge_fetch(bytes);
    if let Some(delay) = poll_delay.filter(|_| bytes == 0) {
        Box::pin(corelog_runtime::sleep(delay)).await;
    }
    drop(begun.read_guard);
    Completion {
        api: ApiKey::Fetch.code(),
        correlation_id: begun.correlation_id,
        in_flight: begun.in_flight,
        response: Response::Ordered(Order::Fetch, begun.sequence, Reply::Fetch(reply)),
    }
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
fn all_outcomes(
    session: &FetchSession,
    changed: &mut Vec<(usize, FetchOutcome)>,
) -> impl Iterator<Item = FetchOutcome> {
    let mut changed = changed.drain(..).peekable();
    let outcome = move |slot| match changed.next_if(|it| it.0 == slot) {
        Some((_, outcome)) => Some(outcome),
        None => session.unchanged(slot),
    };
    (0..session.slots()).map_while(outcome)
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
    connection: &Connection,
    partitions: &[FetchPartition],
    outcomes: impl Iterator<Item = FetchOutcome>,
    denied: Vec<Denied>,
) -> Box<FetchReply> {
    let Connection { server, access, .. } = connection;
    let mut reply = server.shared.fetch_replies.take();
    let mut read = partitions.iter().zip(outcomes).map(|(partition, outcome)| {
        let outcome = match access.recheck_read(partition.topic_id) {
            Ok(()) => outcome,
            Err(denial) => FetchOutcome::rejected(denial, None),
        };
        (topic_partition(partition), outcome)
    });
    let count = partitions.len() + denied.len();
    let mut denied = denied.into_iter().peekable();
    for position in 0..count {
        let (partition, outcome) = match denied.next_if(|it| it.position == position) {
            Some(it) => (it.partition, FetchOutcome::rejected(it.denial, None)),
            None => read.next().expect("a partition is denied or read"),
        };
        access.record_error(outcome.error_code());
        reply.add(&server.router, partition, outcome);
    }
    reply
}

impl FetchReply {
    pub(super) fn add(
        &mut self,
        router: &Router,
        partition: TopicPartition,
        outcome: FetchOutcome,
    ) {
        let (response, data) = partition_response(router, partition, outcome);
        self.response.partitions.push(response);
        if !data.is_empty() {
            self.payload.push(Part::Records(partition, data));
        }
    }
}

impl Default for FetchReply {
    fn default() -> Self {
        let partitions = Vec::new();
        Self {
            response: FetchResponse { partitions },
            payload: Vec::new(),
        }
    }
}

impl Reusable for FetchReply {
    fn recycle(&mut self) -> Option<usize> {
        Some(clear(&mut self.response.partitions) + clear(&mut self.payload))
    }
}

fn partition_response(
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
