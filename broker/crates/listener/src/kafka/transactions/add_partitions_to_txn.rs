//! AddPartitionsToTxn: a V1 producer adds partitions to its transaction before it writes to them.

use std::collections::BTreeSet;

use corelog_metadata::{MetadataImage, is_internal};
use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use corelog_protocol::kafka::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use corelog_security::Operation;
use corelog_types::{ApiError, TopicPartition};

use super::{
    add_to_transaction, error_code_for_version, error_of, partition, producer_id_and_epoch,
    reply_or_disconnect,
};
use crate::close::CloseReason;
use crate::kafka::context::{RequestContext, Response};

/// Adds all partitions or none. The response has only per-partition error codes.
pub(in crate::kafka) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: AddPartitionsToTxnRequest<'_> = context.decode()?;
    let image = context.server().router.image();
    let authorized = context
        .access()
        .check_transactional_id(Operation::Write, request.transactional_id)
        .map_err(|denial| denial.code);
    let rights = request.topics.iter().map(|topic| {
        authorized?;
        context
            .access()
            .check_topic(Operation::Write, topic.name)
            .map_err(|denial| denial.code)
    });
    let rights: Vec<Result<(), ErrorCode>> = rights.collect();
    let mut named = request
        .topics
        .iter()
        .zip(&rights)
        .flat_map(|(topic, right)| {
            let indexes = topic.partitions.iter();
            indexes.map(|index| right.and(writable(&image, topic.name, *index)))
        });
    let mut partitions = BTreeSet::new();
    let whole = match named.try_for_each(|it| it.map(|it| _ = partitions.insert(it))) {
        Ok(()) if partitions.is_empty() => ErrorCode::None,
        Ok(()) => error_of(&add(context, &request, partitions).await),
        Err(_) => ErrorCode::OperationNotAttempted,
    };
    let topics = request.topics.iter().zip(&rights).map(|(topic, right)| {
        let partitions = topic.partitions.iter().map(|&partition_index| {
            let own = right
                .and(writable(&image, topic.name, partition_index))
                .err()
                .map(|it| context.unless_unproven(it, ErrorCode::CoordinatorNotAvailable));
            AddPartitionsToTxnPartitionResult {
                partition_index,
                partition_error_code: error_code_for_version(context, own.unwrap_or(whole)),
            }
        });
        AddPartitionsToTxnTopicResult {
            name: topic.name,
            results_by_partition: partitions.collect(),
        }
    });
    let response = AddPartitionsToTxnResponse {
        results_by_topic: topics.collect(),
        ..Default::default()
    };
    Ok(reply_or_disconnect(context, whole, &response))
}

fn writable(image: &MetadataImage, topic: &str, index: i32) -> Result<TopicPartition, ErrorCode> {
    match is_internal(topic) {
        // Kafka returns this with or without an authorizer.
        true => Err(ErrorCode::TopicAuthorizationFailed),
        false => partition(image, topic, index).ok_or(ErrorCode::UnknownTopicOrPartition),
    }
}

async fn add(
    context: &RequestContext,
    request: &AddPartitionsToTxnRequest<'_>,
    partitions: BTreeSet<TopicPartition>,
) -> Result<(), ApiError> {
    let producer = producer_id_and_epoch(request.producer_id, request.producer_epoch)?;
    let partitions = partitions.into_iter().collect();
    add_to_transaction(context, request.transactional_id, producer, partitions).await
}
