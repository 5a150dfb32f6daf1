//! Produce: submits record batches to their partitions.
//!
//! Only the request's framing is parsed here. Each partition validates its own batches, and fails
//! independently.

use std::ops::Range;
use std::rc::Rc;

use corelog_metadata::{MetadataImage, TopicImage};
use corelog_protocol::kafka::messages::produce::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceData,
    PartitionProduceResponse, TopicProduceData, TopicProduceResponse,
};
use corelog_protocol::kafka::messages::{ProduceRequest, ProduceResponse};
use corelog_protocol::kafka::{Field, KafkaApi, ReadError, WriteError, Writer, reader_of};
use corelog_protocol::{Acks, ErrorCode, PartitionIndex, TopicId};
use corelog_replica::partition::{
    BatchesRef, ProduceCommand, ProduceOutcome, ProduceOutcomes, ProduceProtocol,
};
use corelog_runtime::{Instant, turn_time};
use corelog_security::Operation;
use corelog_types::{ApiError, TopicPartition, TransactionalProducer};

use super::connection::Connection;
use super::context::{ReplyTo, Response};
use super::deadlines::Deadlines;
use super::new_leaders::{self, Leaders};
use super::request::Body;
use super::topic_list::TopicList;
use super::transactions;
use crate::access::{Throttle, Traffic};
use crate::close::CloseReason;
use crate::receive_budget::ReceiveCharge;
use crate::send_buffer::SendBuffer;
use crate::spares::Reusable;
use crate::transactions::check_acks;

/// From this version on topics are named by their ids.
pub(super) const FIRST_WITH_IDS: i16 = 13;

/// A produce that waits for its partitions, or for its turn to be sent.
#[derive(Default)]
pub struct PendingProduce {
    topics: TopicList<Partition>,
    /// In the order of `topics`.
    outcomes: Rc<ProduceOutcomes>,
    reply_to: ReplyTo,
    /// At acks=0 a failure can only be reported by closing the connection.
    pub(super) is_unacknowledged: bool,
    throttle: Option<Throttle>,
    charge: Option<ReceiveCharge>,
}

struct Partition {
    index: i32,
    /// In the request's body.
    records: Range<usize>,
    /// Set once the produce is complete.
    error_code: i16,
}

/// Submits each partition's batches. Offsets are assigned in call order. Nothing of a malformed request
/// is submitted.
pub(super) fn start(
    connection: &Rc<Connection>,
    reply_to: ReplyTo,
    body: Body<'_>,
    charge: ReceiveCharge,
    arrived_at: Instant,
) -> Response {
    let bytes = || {
        body.bytes.len()
            + body
                .partition_batches
                .iter()
                .map(|it| it.len())
                .sum::<usize>()
    };
    let throttle = connection.access.charge(Traffic::Produce, bytes);
    connection.throttle.set(throttle);
    let (mut pending, version) = (connection.server.shared.produces.take(), reply_to.version);
    let request = match decode(body.bytes, version, &mut pending.topics) {
        Ok(request) => request,
        Err(error) => {
            let api = KafkaApi::Produce;
            return Response::close(CloseReason::BadRequest {
                api,
                version,
                error,
            });
        }
    };
    pending.reply_to = reply_to;
    let acks = submit(connection, &request, body, arrived_at, &pending);
    pending.is_unacknowledged = acks == Acks::None;
    pending.throttle = throttle;
    pending.charge = Some(charge);
    pending.outcomes.notify(connection);
    Response::Produce(pending)
}

/// Decodes a request, whose topics go to `topics`.
#[inline]
fn decode<'a>(
    body: &'a [u8],
    version: i16,
    topics: &mut TopicList<Partition>,
) -> Result<ProduceRequest<'a>, ReadError> {
    let mut reader = reader_of::<ProduceRequest<'_>>(body, version);
    ProduceRequest::read_each(&mut reader, version, |reader| {
        let topic = TopicProduceData::read_each(reader, version, |reader| {
            let partition = PartitionProduceData::read(reader, "partition_data", version)?;
            let records = partition.records.unwrap_or(&body[..0]);
            let start = records.as_ptr().addr() - body.as_ptr().addr();
            topics.push(Partition {
                index: partition.index,
                records: start..start + records.len(),
                error_code: 0,
            });
            Ok(())
        })?;
        topics.end_topic(topic.name, topic.topic_id);
        Ok(())
    })
}

/// Returns the `acks` that apply.
fn submit(
    connection: &Connection,
    request: &ProduceRequest<'_>,
    body: Body<'_>,
    arrived_at: Instant,
    pending: &PendingProduce,
) -> Acks {
    let acks = i8::try_from(request.acks).ok().and_then(Acks::from_id);
    let router = &connection.server.router;
    let txn_producer = txn_producer(connection, pending.reply_to.version, request, acks);
    // At acks=0 nobody waits for a response, and a timeout would lose the records.
    let start = match acks {
        Some(Acks::None) => turn_time(),
        _ => arrived_at,
    };
    let produce_context = ProduceContext {
        connection,
        version: pending.reply_to.version,
        // An invalid `acks` still gets a response.
        acks: acks.unwrap_or(Acks::All),
        deadlines: Deadlines::new(start, request.timeout_ms),
        is_transactional: txn_producer
            .as_ref()
            .map(Option::is_some)
            .map_err(ApiError::clone),
    };
    let mut partition_batches = body.partition_batches.into_iter();
    let mute = |backpressure| connection.flow.mute_until(backpressure);
    let protocol = ProduceProtocol::Kafka {
        validates_compressed: connection.server.config.kafka_validate_compressed_batches,
    };
    router.route_produce(protocol, txn_producer.ok().flatten(), mute, |routing| {
        router.with_image(|image| {
            for (name, id, partitions) in pending.topics.iter() {
                let topic = produce_context.find(image, name, id);
                for (place, partition) in partitions.iter().enumerate() {
                    if let Some(next) = partitions.get(place + 1)
                        && let Ok(topic) = topic
                        && let Ok(partition) = PartitionIndex::try_from(next.index)
                    {
                        routing.prefetch(TopicPartition {
                            topic_id: topic.id,
                            partition,
                        });
                    }
                    let batches = match partition_batches.next() {
                        Some(batches) => BatchesRef::Owned(batches),
                        None => BatchesRef::InRequest(
                            &body.bytes[partition.records.clone()],
                            body.request,
                        ),
                    };
                    connection.access.usage.count_batch(batches.len());
                    let ticket = pending.outcomes.ticket();
                    match produce_context.command(topic, partition.index, batches) {
                        Ok(command) => routing.submit(command, ticket),
                        Err(rejection) => ticket.reject(rejection),
                    }
                }
            }
        });
    });
    produce_context.acks
}

/// The transactional sender, if the produce has one.
///
/// # Errors
/// `acks` or the transactional id is invalid, or no response can be sent. That fails every partition.
#[inline]
fn txn_producer(
    connection: &Connection,
    version: i16,
    request: &ProduceRequest<'_>,
    acks: Option<Acks>,
) -> Result<Option<TransactionalProducer>, ApiError> {
    let acks = acks.ok_or_else(|| invalid_acks(request.acks))?;
    connection.flow.half_close.admit_produce(acks)?;
    let Some(id) = request.transactional_id.filter(|id| !id.is_empty()) else {
        return Ok(None);
    };
    let authorized = connection
        .access
        .check_transactional_id(Operation::Write, id);
    // The short message, because every partition repeats it.
    authorized.map_err(|denial| ApiError::new(denial.code, denial.code.message()))?;
    check_acks(acks)?;
    transactions::txn_producer(connection, KafkaApi::Produce, version, id).map(Some)
}

#[cold]
fn invalid_acks(acks: i16) -> ApiError {
    let message = format!("acks is {acks}, it must be 0, 1 or -1");
    ApiError::new(ErrorCode::InvalidRequiredAcks, message)
}

/// State shared by all partitions of a request.
struct ProduceContext<'a> {
    connection: &'a Connection,
    version: i16,
    acks: Acks,
    deadlines: Deadlines,
    /// An error fails every partition.
    is_transactional: Result<bool, ApiError>,
}

impl ProduceContext<'_> {
    fn find<'a>(
        &self,
        image: &'a MetadataImage,
        name: &str,
        id: TopicId,
    ) -> Result<&'a TopicImage, ErrorCode> {
        let access = &self.connection.access;
        match self.version {
            FIRST_WITH_IDS.. => access.topic_by_id(image, Operation::Write, id),
            _ => access.topic_by_name(image, Operation::Write, name),
        }
    }

    #[inline]
    fn command<'a>(
        &self,
        topic: Result<&TopicImage, ErrorCode>,
        index: i32,
        batches: BatchesRef<'a>,
    ) -> Result<ProduceCommand<BatchesRef<'a>>, ApiError> {
        let is_transactional = self.is_transactional.clone()?;
        let topic = topic.map_err(|code| ApiError::new(code, code.message()))?;
        let index = PartitionIndex::try_from(index).map_err(|error| {
            ApiError::new(ErrorCode::UnknownTopicOrPartition, error.to_string())
        })?;
        self.connection
            .record_traffic(topic.id, index, batches.len());
        // In a transaction, acks=1 waits for the ISR too.
        let deadline = match self.acks == Acks::All || is_transactional {
            true => self.deadlines.for_in_sync_replicas(topic.partition(index)),
            false => self.deadlines.for_leader(),
        };
        Ok(ProduceCommand {
            topic_partition: TopicPartition {
                topic_id: topic.id,
                partition: index,
            },
            leader_epoch: None,
            acks: self.acks,
            batches,
            deadline,
        })
    }
}

impl PendingProduce {
    /// See [`TurnHook::prefetch`](corelog_runtime::TurnHook::prefetch).
    #[inline]
    pub(super) fn prefetch(&self, depth: usize) {
        match depth {
            0 => corelog_runtime::prefetch(self),
            1 => {
                self.topics.prefetch();
                self.outcomes.prefetch(0);
            }
            _ => self.outcomes.prefetch(1),
        }
    }

    #[inline]
    pub(super) fn is_complete(&self) -> bool {
        self.outcomes.is_complete()
    }

    pub(super) fn release_charge_if_complete(&mut self) {
        if self.charge.is_some() && self.is_complete() {
            self.charge = None;
        }
    }

    /// Appends the response of a complete produce, if it has one.
    ///
    /// # Errors
    /// The connection must close.
    pub(super) fn encode(
        mut self: Box<Self>,
        connection: &Connection,
        buffer: &mut SendBuffer,
    ) -> Result<(), CloseReason> {
        let result = match self.is_unacknowledged {
            true => self.check_unacknowledged(connection),
            false => self.write(connection, buffer).map_err(|error| {
                let api = KafkaApi::Produce;
                CloseReason::UnencodableResponse { api, error }
            }),
        };
        connection.server.shared.produces.put(self);
        result
    }

    fn check_unacknowledged(&mut self, connection: &Connection) -> Result<(), CloseReason> {
        let mut result = Ok(());
        let (half_close, here) = (
            &connection.flow.half_close,
            connection.server.router.broker_id(),
        );
        for (slot, partition) in self.topics.partitions_mut().iter().enumerate() {
            let outcome = self.outcomes.take(slot);
            half_close.record_outcome(partition.index, outcome.hint, here);
            if let Err(rejection) = outcome.result {
                connection.access.record_error(rejection.code);
                result = Err(CloseReason::AcksZeroFailure(rejection));
            }
        }
        result
    }

    fn write(
        &mut self,
        connection: &Connection,
        buffer: &mut SendBuffer,
    ) -> Result<(), WriteError> {
        let (version, mut is_behind) = (self.reply_to.version, false);
        for (slot, partition) in self.topics.partitions_mut().iter_mut().enumerate() {
            let error = self.outcomes.get(slot).error_code();
            if error != ErrorCode::None {
                let error = transactions::in_version(KafkaApi::Produce, version, error);
                connection.access.record_error(error);
                partition.error_code = error.code();
                is_behind |= new_leaders::is_behind(error.code());
            }
        }
        let mut response = ProduceResponse {
            throttle_time_ms: self.throttle.map_or(0, Throttle::remaining_ms),
            ..Default::default()
        };
        let needs_hints = is_behind && version >= new_leaders::FIRST_PRODUCE;
        let image = needs_hints.then(|| connection.server.router.latest_image());
        let hints = image
            .as_deref()
            .map(|image| self.hints(connection, image, &mut response));
        let hints = hints.unwrap_or_default();
        buffer.push_kafka_frame(|writer| self.write_frame(writer, &response, &hints), None)
    }

    /// Each partition's leader, where that helps the client. Their endpoints go to `response`.
    #[cold]
    fn hints<'a>(
        &self,
        connection: &'a Connection,
        image: &'a MetadataImage,
        response: &mut ProduceResponse<'a>,
    ) -> Vec<Option<(i32, i32)>> {
        let (mut leaders, mut hints) = (Leaders::new(connection, image), Vec::new());
        for (name, id, partitions) in self.topics.iter() {
            let id = image.topic(name).map_or(id, |it| it.id);
            hints.extend(
                partitions
                    .iter()
                    .map(|it| leaders.of(id, it.index, it.error_code)),
            );
        }
        let endpoints = leaders.named.iter().map(|node| NodeEndpoint {
            node_id: node.id,
            host: node.host,
            port: node.port.into(),
            rack: node.rack,
        });
        response.node_endpoints = endpoints.collect();
        hints
    }

    fn write_frame(
        &self,
        writer: &mut Writer,
        response: &ProduceResponse<'_>,
        hints: &[Option<(i32, i32)>],
    ) -> Result<(), WriteError> {
        let (version, mut slot) = (self.reply_to.version, 0);
        let mut write_partition = |writer: &mut Writer, partition: &Partition| {
            let outcome = self.outcomes.get(slot);
            let mut response = partition_response(partition, &outcome);
            if let Some(&Some((leader_id, leader_epoch))) = hints.get(slot) {
                response.current_leader = LeaderIdAndEpoch {
                    leader_id,
                    leader_epoch,
                };
            }
            slot += 1;
            response.write(writer, "partition_responses", version)
        };
        self.reply_to.begin(writer, KafkaApi::Produce);
        response.write_each(
            writer,
            version,
            self.topics.iter(),
            |writer, (name, topic_id, partitions)| {
                let topic = TopicProduceResponse {
                    name,
                    topic_id,
                    ..Default::default()
                };
                topic.write_each(writer, version, partitions.iter(), &mut write_partition)
            },
        )
    }
}

impl Reusable for PendingProduce {
    fn recycle(&mut self) -> Option<usize> {
        self.charge = None;
        Some(self.topics.recycle()? + self.outcomes.recycle()?)
    }
}

#[inline]
fn partition_response<'a>(
    partition: &Partition,
    outcome: &'a ProduceOutcome,
) -> PartitionProduceResponse<'a> {
    let mut response = PartitionProduceResponse {
        index: partition.index,
        error_code: partition.error_code,
        base_offset: -1,
        ..Default::default()
    };
    if let Some(marks) = outcome.marks {
        response.log_start_offset = marks.log_start_offset.get();
    }
    match &outcome.result {
        Ok(produced) => {
            response.base_offset = produced.base_offset.get();
            response.log_append_time_ms = produced.log_append_time.map_or(-1, |time| time.get());
        }
        Err(rejection) => {
            response.error_message = Some(&rejection.message);
            let records = rejection.records.iter().flatten();
            response.record_errors = records
                .map(|record| BatchIndexAndErrorMessage {
                    batch_index: record.index,
                    batch_index_error_message: Some(&record.reason),
                })
                .collect();
        }
    }
    response
}
