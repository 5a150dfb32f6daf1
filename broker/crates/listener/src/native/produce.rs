//! Produce: submits record batches to their partitions.
//!
//! The payload is split by partition without being parsed. Each partition validates its own
//! batches, and fails independently.

use std::future::poll_fn;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use corelog_protocol::native::messages::{
    ProducePartitionResponse, ProduceRequest, ProduceResponse,
};
use corelog_protocol::native::{ApiKey, DecodeError};
use corelog_protocol::{Acks, ErrorCode};
use corelog_replica::partition::{
    Batches, BatchesRef, ProduceCommand, ProduceOutcome, ProduceOutcomes, ProduceProtocol,
};
use corelog_runtime::{Instant, turn_time};
use corelog_security::Operation;
use corelog_types::{ApiError, TopicPartition};

use super::connection::Connection;
use super::outbox::Reply;
use super::reply_order::ResponseSequence;
use super::request::{Completion, Order, Response, Started, reject, rejected};
use super::{throttling, transactions};
use crate::MAX_TIMEOUT;
use crate::access::{Throttle, Traffic};
use crate::close::CloseReason;
use crate::flow::InFlight;
use crate::receive_budget::ReceiveCharge;
use crate::spares::{Reusable, clear};
use crate::transactions::check_acks;

/// As in Kafka's protocol. It outlasts a slow leader change.
const ACKS_ZERO_MIN_TIMEOUT_MS: u32 = 30_000;

pub(super) struct ProduceFrame<'a> {
    pub(super) correlation_id: u32,
    pub(super) metadata: &'a [u8],
    pub(super) payload: &'a [u8],
    /// `None` if the payload lies in the receive buffer.
    pub(super) shared_payload: Option<&'a Bytes>,
    /// See [`Frame::partition_batches`](super::framing::Frame::partition_batches).
    pub(super) partition_batches: Vec<Batches>,
    /// Where its timeout starts.
    pub(super) arrived_at: Instant,
}

/// A produce's partitions, from their submission until the response is encoded.
pub(super) struct PendingProduce {
    /// Only names the partitions until the produce is complete.
    pub(super) response: ProduceResponse,
    outcomes: Rc<ProduceOutcomes>,
}

/// A produce that waits for its partitions.
pub(super) struct InFlightProduce {
    pub(super) pending: Box<PendingProduce>,
    correlation_id: u32,
    /// `None` at acks=0.
    pub(super) sequence: Option<ResponseSequence>,
    charge: Option<ReceiveCharge>,
    in_flight: InFlight,
}

/// Submits each partition's batches. Offsets are assigned in call order. Only a produce that exceeds its
/// quota needs a future.
pub(super) fn start(
    connection: &Rc<Connection>,
    mut frame: ProduceFrame<'_>,
    charge: Option<ReceiveCharge>,
    in_flight: InFlight,
) -> Started {
    let batches = frame.partition_batches.iter().map(|it| it.len());
    let bytes = || frame.payload.len() + batches.sum::<usize>();
    let throttle = connection.access.charge(Traffic::Produce, bytes);
    if throttle.is_some() {
        // It may have waited behind throttled requests, which the client does not count.
        frame.arrived_at = turn_time();
    }
    let (correlation_id, mut pending) = (
        frame.correlation_id,
        connection.server.shared.produces.take(),
    );
    let sequence = match submit(connection, frame, &mut pending) {
        Ok(sequence) => sequence,
        Err(rejection) => {
            let frame = (ApiKey::Produce.code(), correlation_id);
            return rejected(connection, frame, in_flight, rejection);
        }
    };
    let produce = InFlightProduce {
        pending,
        correlation_id,
        sequence,
        charge,
        in_flight,
    };
    if let Some(throttle) = throttle {
        return Started::Running(Box::pin(throttled(
            Rc::clone(connection),
            produce,
            throttle,
        )));
    }
    produce.pending.outcomes.notify(connection);
    connection.produces.borrow_mut().push_back(produce);
    Started::Queued
}

/// Returns the response's place in the connection's order, unless there is no response.
fn submit(
    connection: &Connection,
    frame: ProduceFrame<'_>,
    pending: &mut PendingProduce,
) -> Result<Option<ResponseSequence>, ApiError> {
    let produce = ProduceRequest::decode(frame.metadata).map_err(reject)?;
    let (acks, access) = (produce.acks, &connection.access);
    connection.flow.half_close.admit_produce(acks)?;
    let txn_producer = produce.transactional_id.map(|id| {
        access.check_transactional_id(Operation::Write, id)?;
        check_acks(acks)?;
        transactions::txn_producer(id, connection.accepted_at)
    });
    let txn_producer = txn_producer.transpose()?;
    let (named, found) = (produce.payload_length(), frame.payload.len());
    if frame.partition_batches.is_empty() && named != found as u64 {
        return Err(reject(DecodeError::PayloadLength { named, found }));
    }
    // At acks=0 nobody waits for a response, and a timeout would lose the records.
    let deadline = match acks {
        Acks::None => deadline(
            turn_time(),
            produce.timeout_ms.max(ACKS_ZERO_MIN_TIMEOUT_MS),
        ),
        _ => deadline(frame.arrived_at, produce.timeout_ms),
    };
    let has_timed_out = connection.flow.has_backpressure();
    let (mut payload, mut partition_batches) = (frame.payload, frame.partition_batches.into_iter());
    let partitions = &mut pending.response.partitions;
    let mute = |backpressure| connection.flow.mute_until(backpressure);
    let router = &connection.server.router;
    router.route_produce(ProduceProtocol::Native, txn_producer, mute, |routing| {
        let mut entries = produce.partitions().peekable();
        while let Some(entry) = entries.next() {
            if let Some(next) = entries.peek() {
                routing.prefetch(TopicPartition {
                    topic_id: next.topic_id,
                    partition: next.partition,
                });
            }
            let batches = partition_batches
                .next()
                .map(BatchesRef::Owned)
                .unwrap_or_else(|| {
                    let bytes = payload
                        .split_off(..entry.length as usize)
                        .expect("the lengths add up");
                    BatchesRef::InRequest(bytes, frame.shared_payload)
                });
            access.usage.count_batch(entry.length as usize);
            let (topic_id, partition) = (entry.topic_id, entry.partition);
            partitions.push(ProducePartitionResponse::refused(
                topic_id,
                partition,
                ErrorCode::None,
                None,
            ));
            let command = ProduceCommand {
                topic_partition: TopicPartition {
                    topic_id,
                    partition,
                },
                // At acks=0 no response tells the client of a new epoch.
                leader_epoch: entry.leader_epoch.filter(|_| acks != Acks::None),
                acks,
                batches,
                deadline,
            };
            let ticket = pending.outcomes.ticket();
            match access.check_topic_id(Operation::Write, topic_id) {
                Ok(()) if has_timed_out => ticket.reject(waited_too_long()),
                Ok(()) => routing.submit(command, ticket),
                Err(denial) => ticket.reject(denial),
            }
        }
    });
    let touched = partitions.iter().map(|it| TopicPartition {
        topic_id: it.topic_id,
        partition: it.partition,
    });
    let admit = || connection.produce_order.borrow_mut().admit(touched);
    Ok((acks != Acks::None).then(admit))
}

fn waited_too_long() -> ApiError {
    ApiError::new(
        ErrorCode::RequestTimedOut,
        "the records timed out waiting behind earlier appends of this connection, and were not \
         appended",
    )
}

/// How long a produce waits for the queues that its connection has filled.
pub(super) fn admission_deadline(metadata: &[u8], arrived_at: Instant) -> Option<Instant> {
    let produce = ProduceRequest::decode(metadata).ok()?;
    (produce.acks != Acks::None).then(|| deadline(arrived_at, produce.timeout_ms))
}

pub(super) fn deadline(start: Instant, timeout_ms: u32) -> Instant {
    start + Duration::from_millis(timeout_ms.into()).min(MAX_TIMEOUT)
}

/// Delays the response to a produce that exceeded its quota. The request keeps its share of the
/// connection's in-flight limits, which slows down `acks=0` too, but not of the shard's memory.
async fn throttled(
    connection: Rc<Connection>,
    mut produce: InFlightProduce,
    throttle: Throttle,
) -> Completion {
    poll_fn(|context| produce.pending.outcomes.poll_complete(context)).await;
    produce.charge = None;
    throttling::delay(&connection, throttle).await;
    produce.complete(&connection)
}

/// Moves the responses of the produces that are complete towards the outbox.
pub(super) fn enqueue_completed(connection: &Connection) {
    let mut skipped = 0;
    let mut next = || {
        let mut produces = connection.produces.borrow_mut();
        skipped += produces
            .range(skipped..)
            .position(|it| it.pending.outcomes.is_complete())?;
        produces.remove(skipped)
    };
    while let Some(produce) = next() {
        produce.complete(connection).enqueue_reply(connection);
    }
}

impl InFlightProduce {
    fn complete(self, connection: &Connection) -> Completion {
        let (server, half_close) = (&connection.server, &connection.flow.half_close);
        let mut pending = self.pending;
        let mut failure = None;
        for (slot, response) in pending.response.partitions.iter_mut().enumerate() {
            let outcome = pending.outcomes.take(slot);
            connection.access.record_error(outcome.error_code());
            match self.sequence {
                Some(_) => fill_in(response, outcome),
                None => {
                    let here = server.router.broker_id();
                    half_close.record_outcome(response.partition.get(), outcome.hint, here);
                    failure = outcome.result.err().or(failure);
                }
            }
        }
        let response = match self.sequence {
            Some(sequence) => Response::Ordered(Order::Produce, sequence, Reply::Produce(pending)),
            // At acks=0 a failure can only be reported by closing the connection.
            None => {
                server.shared.produces.put(pending);
                let close = failure.map(CloseReason::AcksZeroFailure);
                close.map_or(Response::Nothing, Response::Close)
            }
        };
        Completion {
            api: ApiKey::Produce.code(),
            correlation_id: self.correlation_id,
            in_flight: self.in_flight,
            response,
        }
    }
}

fn fill_in(response: &mut ProducePartitionResponse, outcome: ProduceOutcome) {
    match outcome.result {
        Ok(produced) => {
            response.base_offset = produced.base_offset;
            response.last_offset = produced.last_offset;
            response.log_append_time = produced.log_append_time;
        }
        Err(rejection) => {
            response.error = rejection.code;
            response.error_message = Some(rejection.message.into_owned());
        }
    }
    if let Some(marks) = outcome.marks {
        response.log_start_offset = marks.log_start_offset;
        response.high_watermark = marks.high_watermark;
        response.leader_epoch = marks.leader_epoch;
        response.durability = marks.durability;
    }
    response.hint = outcome.hint;
}

impl Default for PendingProduce {
    fn default() -> Self {
        let partitions = Vec::new();
        Self {
            response: ProduceResponse { partitions },
            outcomes: Rc::default(),
        }
    }
}

impl PendingProduce {
    /// See [`TurnHook::prefetch`](corelog_runtime::TurnHook::prefetch).
    #[inline]
    pub(super) fn prefetch(&self, depth: usize) {
        match depth {
            0 => corelog_runtime::prefetch(self),
            1 => {
                corelog_runtime::prefetch_bytes(self.response.partitions.as_ptr(), 1);
                self.outcomes.prefetch(0);
            }
            _ => self.outcomes.prefetch(1),
        }
    }
}

impl Reusable for PendingProduce {
    fn recycle(&mut self) -> Option<usize> {
        Some(clear(&mut self.response.partitions) + self.outcomes.recycle()?)
    }
}
