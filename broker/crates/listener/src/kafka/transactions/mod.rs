//! Transaction APIs for producers (V1 and KIP-890's V2).
//!
//! Only the request version shows which protocol a producer uses. Coordinators return the newest
//! error codes, which `errors` maps for older versions.

mod add_offsets_to_txn;
mod add_partitions_to_txn;
mod end_txn;
mod errors;
mod init_producer_id;
mod txn_offset_commit;

pub(super) use add_offsets_to_txn::handle as add_offsets;
pub(super) use add_partitions_to_txn::handle as add_partitions;
pub(super) use end_txn::handle as end;
pub(super) use errors::{error_code_for_version, in_version};
pub(super) use init_producer_id::handle as init_producer_id;
pub(super) use txn_offset_commit::handle as commit_offsets;

use corelog_coordinator::transaction::Command;
use corelog_metadata::MetadataImage;
use corelog_protocol::kafka::{KafkaApi, KafkaMessage};
use corelog_protocol::{ErrorCode, PartitionIndex, ProducerEpoch, ProducerId};
use corelog_types::{
    ApiError, ProducerIdAndEpoch, TopicPartition, TransactionVersion, TransactionalId,
    TransactionalProducer,
};

use super::connection::Connection;
use super::context::{RequestContext, Response};
use crate::close::CloseReason;
use crate::transactions::call_coordinator;

/// The transaction protocol implied by the request's version.
fn transaction_version(api: KafkaApi, version: i16) -> TransactionVersion {
    match (api, version) {
        (KafkaApi::Produce, 12..) | (KafkaApi::EndTxn | KafkaApi::TxnOffsetCommit, 5..) => {
            TransactionVersion::V2
        }
        _ => TransactionVersion::V1,
    }
}

/// Identifies the sender of a transactional produce or offset commit.
pub(super) fn txn_producer(
    connection: &Connection,
    api: KafkaApi,
    version: i16,
    transactional_id: &str,
) -> Result<TransactionalProducer, ApiError> {
    Ok(TransactionalProducer {
        transactional_id: TransactionalId::try_from(transactional_id)?,
        transaction_version: transaction_version(api, version),
        accepted_at: connection.accepted_at,
    })
}

/// Parses a producer id and epoch.
///
/// # Errors
/// Either is negative. The code is the one that the coordinator returns for an unknown id or epoch.
pub fn producer_id_and_epoch(id: i64, epoch: i16) -> Result<ProducerIdAndEpoch, ApiError> {
    let never_given = |code, what: String| {
        ApiError::new(
            code,
            format!("no producer has {what}: send InitProducerId first"),
        )
    };
    Ok(ProducerIdAndEpoch {
        id: ProducerId::from_sentinel(id).ok_or_else(|| {
            never_given(ErrorCode::InvalidProducerIdMapping, format!("the id {id}"))
        })?,
        epoch: ProducerEpoch::from_sentinel(epoch)
            .ok_or_else(|| never_given(ErrorCode::ProducerFenced, format!("the epoch {epoch}")))?,
    })
}

/// A partition by its topic's name, if it is there.
pub fn partition(image: &MetadataImage, topic: &str, index: i32) -> Option<TopicPartition> {
    let topic = image.topic(topic).filter(|it| it.has_partition(index))?;
    Some(TopicPartition {
        topic_id: topic.id,
        partition: PartitionIndex::from_sentinel(index)?,
    })
}

/// Adds partitions to the producer's transaction at its explicit request.
async fn add_to_transaction(
    context: &RequestContext,
    transactional_id: &str,
    producer: ProducerIdAndEpoch,
    partitions: Vec<TopicPartition>,
) -> Result<(), ApiError> {
    let command = Command::AddPartitions {
        producer,
        partitions,
        transaction_version: transaction_version(context.api, context.version),
        accepted_at: context.connection.accepted_at,
    };
    call_coordinator(context.access(), transactional_id, command).await?;
    Ok(())
}

fn error_of<T>(outcome: &Result<T, ApiError>) -> ErrorCode {
    outcome.as_ref().err().map_or(ErrorCode::None, |it| it.code)
}

/// Responds to a request that ends or extends a transaction; `error` is its result.
///
/// In V1 the coordinator rejects any connection older than the producer's newest with
/// NOT_COORDINATOR. The client would rediscover the coordinator and retry on the same connection
/// forever, so it is closed.
fn reply_or_disconnect<'a>(
    context: &RequestContext,
    error: ErrorCode,
    response: &impl KafkaMessage<'a>,
) -> Response {
    match (
        context.reply(response),
        error,
        transaction_version(context.api, context.version),
    ) {
        (Response::Reply(reply), ErrorCode::NotCoordinator, TransactionVersion::V1) => {
            Response::Last(
                reply,
                Box::new(CloseReason::StaleConnection { api: context.api }),
            )
        }
        (response, ..) => response,
    }
}
