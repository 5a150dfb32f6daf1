//! Produce: queues record batches on their partitions.
//!
//! The payload is split by partition without being parsed. Each partition validates its own
//! batches, and fails independently.

use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::native::messages::{
    ProducePartition, ProducePartitionResponse, ProduceRequest, ProduceResponse,
};
use corelog_protocol::{Acks, ErrorCode};
use corelog_replica::partition::{Batches, ProduceCommand, ProduceOutcome, ProduceProtocol};
use corelog_runtime::{Instant, now};
use corelog_security::Operation;
use corelog_shard::{PendingProduce, ProduceRouting};
use corelog_types::{ApiError, TopicPartition};
use futures_util::future::Either;

use super::connection::Connection;
use super::outbox::Reply;
use super::receiver::Request;
use super::reply_order::TouchedPartitions;
use super::request::{Order, Response, reject};
use super::server::Server;
use super::{throttling, transactions};
use crate::MAX_TIMEOUT;
use crate::access::Throttle;
use crate::close::CloseReason;
use crate::transactions::check_acks;

/// Queues each partition's batches. Offsets are assigned in call order.
pub(super) fn start(
    connection: &Rc<Connection>,
    request: &mut Request,
) -> Result<impl Future<Output = Response> + use<>, ApiError> {
    let produce = ProduceRequest::decode(&request.metadata).map_err(reject)?;
    let (acks, access) = (produce.acks, &connection.access);
    let txn_producer = produce.transactional_id.map(|id| {
        access.check_transactional_id(Operation::Write, id)?;
        check_acks(acks)?;
        transactions::txn_producer(id, connection.accepted_at)
    });
    let txn_producer = txn_producer.transpose()?;
    // At acks=0 nobody waits for a response, and a timeout would lose the records.
    let start = if acks == Acks::None {
        now()
    } else {
        request.arrived_at
    };
    let deadline = deadline(start, produce.timeout_ms);
    let has_timed_out = connection.flow.has_backpressure();
    let router = &connection.server.router;
    let mut pending = Vec::with_capacity(produce.partition_count());
    let mut enqueue = |routing: &mut ProduceRouting<'_>,
                       entry: ProducePartition,
                       batches: Batches| {
        let topic_partition = TopicPartition {
            topic_id: entry.topic_id,
            partition: entry.partition,
        };
        let command = ProduceCommand {
            topic_partition,
            leader_epoch: entry.leader_epoch,
            acks,
            batches,
            deadline,
        };
        let produce = match access.check_topic_id(Operation::Write, entry.topic_id) {
            Ok(()) if has_timed_out => PendingProduce::rejected(ApiError::new(
                ErrorCode::RequestTimedOut,
                "the records have waited behind earlier appends of this connection, and were not appended",
            )),
            Ok(()) => routing.enqueue(command),
            Err(denial) => PendingProduce::rejected(denial),
        };
        pending.push((topic_partition, produce));
    };
    let mute = |backpressure| connection.flow.mute_until(backpressure);
    router.route_produce(ProduceProtocol::Native, txn_producer, mute, |routing| {
        if request.partition_batches.is_empty() {
            let partition_batches = produce.split_payload(&request.payload).map_err(reject)?;
            partition_batches.for_each(|(entry, batches)| enqueue(routing, entry, batches.into()));
        } else {
            let partition_batches = produce
                .partitions()
                .zip(request.partition_batches.drain(..));
            partition_batches.for_each(|(entry, batches)| enqueue(routing, entry, batches));
        }
        Ok::<_, ApiError>(())
    })?;
    let server = Rc::clone(&connection.server);
    if acks == Acks::None {
        return Ok(Either::Left(watch_acks_zero(server, pending)));
    }
    let partitions =
        TouchedPartitions::new(pending.iter().map(|&(topic_partition, _)| topic_partition));
    let response_sequence = connection.produce_order.borrow_mut().admit(partitions);
    Ok(Either::Right(async move {
        let mut partitions = Vec::with_capacity(pending.len());
        for (topic_partition, produce) in pending {
            let response = partition_response(topic_partition, produce.await);
            server.record_error(response.error);
            partitions.push(response);
        }
        let reply = Reply::Produce(ProduceResponse { partitions });
        Response::Ordered(Order::Produce, response_sequence, reply)
    }))
}

/// How long a produce waits for the queues that its connection has filled.
pub(super) fn admission_deadline(metadata: &[u8], arrived_at: Instant) -> Option<Instant> {
    let produce = ProduceRequest::decode(metadata).ok()?;
    (produce.acks != Acks::None).then(|| deadline(arrived_at, produce.timeout_ms))
}

fn deadline(start: Instant, timeout_ms: u32) -> Instant {
    start + Duration::from_millis(timeout_ms.into()).min(MAX_TIMEOUT)
}

/// Delays the response to a produce that exceeded its quota. The request keeps its share of the
/// connection's in-flight limits, which slows down `acks=0` too, but not of the shard's memory.
pub(super) fn throttled<F: Future<Output = Response>>(
    connection: &Rc<Connection>,
    request: &mut Request,
    throttle: Throttle,
    produce: F,
) -> impl Future<Output = Response> + use<F> {
    let (connection, charge) = (Rc::clone(connection), request.charge.take());
    (request.metadata, request.payload) = Default::default();
    async move {
        let response = produce.await;
        drop(charge);
        throttling::delay(&connection, throttle).await;
        response
    }
}

/// Awaits an acks=0 produce. A failure can only be reported by closing the connection.
async fn watch_acks_zero(
    server: Rc<Server>,
    pending: Vec<(TopicPartition, PendingProduce)>,
) -> Response {
    let mut response = Response::Nothing;
    for (_, produce) in pending {
        if let Err(rejection) = produce.await.result {
            server.record_error(rejection.code);
            response = Response::Close(CloseReason::AcksZeroFailure(rejection));
        }
    }
    response
}

fn partition_response(
    topic_partition: TopicPartition,
    outcome: ProduceOutcome,
) -> ProducePartitionResponse {
    let error = outcome.error_code();
    let (message, produced) = match outcome.result {
        Ok(produced) => (None, Some(produced)),
        Err(rejection) => (Some(rejection.message.into_owned()), None),
    };
    let mut response = ProducePartitionResponse::refused(
        topic_partition.topic_id,
        topic_partition.partition,
        error,
        message,
    );
    if let Some(produced) = produced {
        response.base_offset = produced.base_offset;
        response.last_offset = produced.last_offset;
        response.log_append_time = produced.log_append_time;
    }
    if let Some(marks) = outcome.marks {
        response.log_start_offset = marks.log_start_offset;
        response.high_watermark = marks.high_watermark;
        response.leader_epoch = marks.leader_epoch;
        response.durability = marks.durability;
    }
    response.hint = outcome.hint;
    response
}
