//! Produce: queues record batches on their partitions.
//!
//! Only the request's framing is parsed here. Each partition validates its own batches, and fails
//! independently.

use bytes::Bytes;
use corelog_metadata::{MetadataImage, TopicImage};
use corelog_protocol::kafka::messages::produce::{
    BatchIndexAndErrorMessage, PartitionProduceData, PartitionProduceResponse, TopicProduceData,
    TopicProduceResponse,
};
use corelog_protocol::kafka::messages::{ProduceRequest, ProduceResponse};
use corelog_protocol::{Acks, ErrorCode, PartitionIndex, TopicId};
use corelog_replica::partition::{Batches, ProduceCommand, ProduceOutcome, ProduceProtocol};
use corelog_security::Operation;
use corelog_shard::{PendingProduce, ProduceRouting};
use corelog_types::{ApiError, TopicPartition, TransactionalProducer};
use futures_util::future::{Either, MaybeDone};

use super::context::{RequestContext, Response};
use super::deadlines::Deadlines;
use super::{new_leaders, transactions};
use crate::access::{Throttle, Traffic};
use crate::close::CloseReason;
use crate::transactions::check_acks;

/// From this version on topics are named by their ids.
pub(super) const FIRST_WITH_IDS: i16 = 13;

/// One partition's part of a produce, which its outcome replaces.
type PartitionProduce = MaybeDone<PendingProduce>;

/// A topic in the request, identified by name or id depending on the version.
struct Topic {
    name: String,
    id: TopicId,
    partitions: Vec<(i32, PartitionProduce)>,
}

/// Queues each partition's batches. Offsets are assigned in call order.
///
/// # Errors
/// The request is malformed.
pub(super) fn start(
    mut context: RequestContext,
) -> Result<impl Future<Output = Response>, CloseReason> {
    let partition_batches = std::mem::take(&mut context.partition_batches);
    let bytes = || context.body.len() + partition_batches.iter().map(|it| it.len()).sum::<usize>();
    let throttle = context.access().charge(Traffic::Produce, bytes);
    context.connection.throttle.set(throttle);
    let (acks, topics) = enqueue(&context, partition_batches)?;
    // Each partition keeps its own slice of the body.
    context.body = Bytes::new();
    Ok(match acks {
        Acks::None => Either::Left(watch_acks_zero(context, topics)),
        _ => Either::Right(respond(context, topics, throttle)),
    })
}

fn enqueue(
    context: &RequestContext,
    partition_batches: Vec<Batches>,
) -> Result<(Acks, Vec<Topic>), CloseReason> {
    let request: ProduceRequest<'_> = context.decode()?;
    let acks = i8::try_from(request.acks).ok().and_then(Acks::from_id);
    let router = &context.server().router;
    let txn_producer = txn_producer(context, &request, acks);
    // At acks=0 nobody waits for a response, and a timeout would lose the records.
    let start = match acks {
        Some(Acks::None) => corelog_runtime::now(),
        _ => context.arrived_at,
    };
    let produce_context = ProduceContext {
        context,
        image: &router.image(),
        // An invalid `acks` still gets a response.
        acks: acks.unwrap_or(Acks::All),
        deadlines: Deadlines::new(start, request.timeout_ms),
        is_transactional: txn_producer
            .as_ref()
            .map(Option::is_some)
            .map_err(ApiError::clone),
    };
    let mut partition_batches = partition_batches.into_iter();
    let mute = |backpressure| context.connection.flow.mute_until(backpressure);
    let protocol = ProduceProtocol::Kafka {
        validates_compressed: context.server().config.kafka_validate_compressed_batches,
    };
    let topics = router.route_produce(protocol, txn_producer.ok().flatten(), mute, |routing| {
        let topics = request.topic_data.iter();
        topics
            .map(|topic| produce_context.enqueue_topic(routing, topic, &mut partition_batches))
            .collect()
    });
    Ok((produce_context.acks, topics))
}

/// The transactional sender, if the produce has one.
///
/// # Errors
/// `acks` or the transactional id is invalid, which fails every partition.
fn txn_producer(
    context: &RequestContext,
    request: &ProduceRequest<'_>,
    acks: Option<Acks>,
) -> Result<Option<TransactionalProducer>, ApiError> {
    let Some(acks) = acks else {
        return Err(ApiError::new(
            ErrorCode::InvalidRequiredAcks,
            format!("acks is {}, it must be 0, 1 or -1", request.acks),
        ));
    };
    let Some(id) = request.transactional_id.filter(|id| !id.is_empty()) else {
        return Ok(None);
    };
    let authorized = context
        .access()
        .check_transactional_id(Operation::Write, id);
    // The short message, because every partition repeats it.
    authorized.map_err(|denial| ApiError::new(denial.code, denial.code.message()))?;
    check_acks(acks)?;
    transactions::txn_producer(context, id).map(Some)
}

/// State shared by all partitions of a request.
struct ProduceContext<'a> {
    context: &'a RequestContext,
    image: &'a MetadataImage,
    acks: Acks,
    deadlines: Deadlines,
    /// An error fails every partition.
    is_transactional: Result<bool, ApiError>,
}

impl ProduceContext<'_> {
    fn enqueue_topic(
        &self,
        routing: &mut ProduceRouting<'_>,
        topic: &TopicProduceData<'_>,
        partition_batches: &mut impl Iterator<Item = Batches>,
    ) -> Topic {
        let access = self.context.access();
        let found = match self.context.version {
            FIRST_WITH_IDS.. => access.topic_by_id(self.image, Operation::Write, topic.topic_id),
            _ => access.topic_by_name(self.image, Operation::Write, topic.name),
        };
        let partitions = topic.partition_data.iter();
        Topic {
            name: topic.name.to_owned(),
            id: topic.topic_id,
            partitions: partitions
                .map(|partition| {
                    let batches = partition_batches.next().unwrap_or_else(|| {
                        let records = partition.records.unwrap_or_default();
                        Batches::Received(self.context.body.slice_ref(records))
                    });
                    let produce = match self.command(found, partition, batches) {
                        Ok(command) => MaybeDone::Future(routing.enqueue(command)),
                        Err(rejection) => {
                            MaybeDone::Done(ProduceOutcome::rejected(rejection, None))
                        }
                    };
                    (partition.index, produce)
                })
                .collect(),
        }
    }

    fn command(
        &self,
        topic: Result<&TopicImage, ErrorCode>,
        partition: &PartitionProduceData<'_>,
        batches: Batches,
    ) -> Result<ProduceCommand<Batches>, ApiError> {
        let is_transactional = self.is_transactional.clone()?;
        let topic = topic.map_err(|code| ApiError::new(code, code.message()))?;
        let index = PartitionIndex::try_from(partition.index).map_err(|error| {
            ApiError::new(ErrorCode::UnknownTopicOrPartition, error.to_string())
        })?;
        self.context
            .connection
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

async fn respond(
    context: RequestContext,
    mut topics: Vec<Topic>,
    throttle: Option<Throttle>,
) -> Response {
    for topic in &mut topics {
        for (_, produce) in &mut topic.partitions {
            produce.await;
        }
    }
    let responses = topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|(index, produce)| {
            let MaybeDone::Done(outcome) = produce else {
                unreachable!("every partition was awaited");
            };
            partition_response(&context, *index, outcome)
        });
        TopicProduceResponse {
            name: &topic.name,
            topic_id: topic.id,
            partition_responses: partitions.collect(),
        }
    });
    let response = ProduceResponse {
        responses: responses.collect(),
        throttle_time_ms: throttle.map_or(0, Throttle::remaining_ms),
        ..Default::default()
    };
    if new_leaders::produce_needs_hints(&context, &response) {
        let image = context.server().router.latest_image();
        return context.reply(&new_leaders::in_produce(&context, &image, response));
    }
    context.reply(&response)
}

fn partition_response<'a>(
    context: &RequestContext,
    index: i32,
    outcome: &'a ProduceOutcome,
) -> PartitionProduceResponse<'a> {
    let mut response = PartitionProduceResponse {
        index,
        error_code: transactions::error_code_for_version(context, outcome.error_code()),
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

/// Awaits an acks=0 produce. A failure can only be reported by closing the connection.
async fn watch_acks_zero(context: RequestContext, topics: Vec<Topic>) -> Response {
    let mut response = Response::Nothing;
    for (_, mut produce) in topics.into_iter().flat_map(|topic| topic.partitions) {
        (&mut produce).await;
        if let MaybeDone::Done(outcome) = produce
            && let Err(rejection) = outcome.result
        {
            context.record_error(rejection.code);
            response = Response::Close(CloseReason::AcksZeroFailure(rejection));
        }
    }
    response
}
