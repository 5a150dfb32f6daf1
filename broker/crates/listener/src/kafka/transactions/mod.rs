//! The APIs of transactions, in both of Kafka's protocols: those of producers, and those of operators (KIP-664).
//!
//! Which protocol a producer speaks shows in the versions of its requests, and nowhere else. Coordinators refuse with the
//! newest error codes; `errors` makes of them what a version knows.

mod add_offsets_to_txn;
mod add_partitions_to_txn;
mod describe_transactions;
mod end_txn;
mod errors;
mod init_producer_id;
mod list_transactions;
mod txn_offset_commit;
mod write_txn_markers;

pub(super) use add_offsets_to_txn::answer as add_offsets;
pub(super) use add_partitions_to_txn::answer as add_partitions;
pub(super) use describe_transactions::answer as describe;
pub(super) use end_txn::answer as end;
pub(super) use errors::known_code;
pub(super) use init_producer_id::answer as init_producer_id;
pub(super) use list_transactions::answer as list;
pub(super) use txn_offset_commit::answer as commit_offsets;
pub(super) use write_txn_markers::answer as write_markers;

use corelog_coordinator::transaction::Command;
use corelog_metadata::MetadataImage;
use corelog_protocol::kafka::{KafkaApi, KafkaMessage};
use corelog_protocol::{ErrorCode, PartitionIndex, ProducerEpoch, ProducerId};
use corelog_types::{Identity, Protocol, Refusal, Sender, TopicPartition, TransactionalId};

use super::call::{Answer, Call};
use crate::close::Close;
use crate::transactions::ask;

/// The protocol that a producer's request is a part of.
fn protocol(call: &Call) -> Protocol {
    match (call.api, call.version) {
        (KafkaApi::Produce, 12..) | (KafkaApi::EndTxn | KafkaApi::TxnOffsetCommit, 5..) => {
            Protocol::V2
        }
        _ => Protocol::V1,
    }
}

/// Who sent the batches or the offsets of a request.
pub(super) fn sender(call: &Call, transactional_id: &str) -> Result<Sender, Refusal> {
    Ok(Sender {
        transactional_id: TransactionalId::try_from(transactional_id)?,
        protocol: protocol(call),
        connected: call.connection.accepted,
    })
}

/// The producer that a request names.
///
/// # Errors
/// What a coordinator says of any id, or epoch, that it has not given out.
fn identity(id: i64, epoch: i16) -> Result<Identity, Refusal> {
    let never_given = |code, what: String| {
        Refusal::new(
            code,
            format!("no producer has {what}: send InitProducerId first"),
        )
    };
    Ok(Identity {
        id: ProducerId::from_sentinel(id).ok_or_else(|| {
            never_given(ErrorCode::InvalidProducerIdMapping, format!("the id {id}"))
        })?,
        epoch: ProducerEpoch::from_sentinel(epoch)
            .ok_or_else(|| never_given(ErrorCode::ProducerFenced, format!("the epoch {epoch}")))?,
    })
}

/// A partition by its topic's name, if it is there.
fn partition(image: &MetadataImage, topic: &str, index: i32) -> Option<TopicPartition> {
    let topic = image.topic(topic).filter(|it| it.has_partition(index))?;
    Some(TopicPartition {
        topic_id: topic.id,
        partition: PartitionIndex::from_sentinel(index)?,
    })
}

/// Makes partitions a part of the transaction of a producer that names them itself.
async fn enlist(
    call: &Call,
    transactional_id: &str,
    producer: Identity,
    partitions: Vec<TopicPartition>,
) -> Result<(), Refusal> {
    let command = Command::Enlist {
        producer,
        partitions,
        protocol: protocol(call),
        connected: call.connection.accepted,
    };
    ask(&call.server().router, transactional_id, command).await?;
    Ok(())
}

fn error_of<T>(outcome: &Result<T, Refusal>) -> ErrorCode {
    outcome.as_ref().err().map_or(ErrorCode::None, |it| it.code)
}

/// The answer to a request that ends a transaction or adds to it; `error` is what became of it.
///
/// In the older protocol a coordinator takes nothing over a connection that is older than the producer's newest, and says
/// NOT_COORDINATOR. A client would look the coordinator up and ask again over the same connection for ever, so that ends.
fn reply_or_turn_away<'a>(
    call: &Call,
    error: ErrorCode,
    response: &impl KafkaMessage<'a>,
) -> Answer {
    match (call.reply(response), error, protocol(call)) {
        (Answer::Reply(reply), ErrorCode::NotCoordinator, Protocol::V1) => {
            Answer::Last(reply, Box::new(Close::Late { api: call.api }))
        }
        (answer, ..) => answer,
    }
}
