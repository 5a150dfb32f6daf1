//! TxnOffsetCommit (KIP-447), handled by the group coordinator. The offsets take effect when the
//! transaction commits.

use corelog_coordinator::group::coordinator::Command;
use corelog_protocol::kafka::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use corelog_protocol::kafka::messages::txn_offset_commit::{
    TxnOffsetCommitRequestTopic, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use corelog_protocol::kafka::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use corelog_security::Operation;

use super::{
    error_code_for_version, error_of, producer_id_and_epoch, reply_or_disconnect, txn_producer,
};
use crate::close::CloseReason;
use crate::kafka::context::{RequestContext, Response};
use crate::kafka::groups::{ValidatedOffsets, claim};

/// From this version on topics are named by their ids (KIP-1319).
const FIRST_WITH_IDS: i16 = 6;

pub(in crate::kafka) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: TxnOffsetCommitRequest<'_> = context.decode()?;
    let topics: Vec<_> = request.topics.iter().map(as_in_offset_commit).collect();
    let authorized = context
        .access()
        .check_transactional_id(Operation::Write, request.transactional_id)
        .and_then(|()| {
            context
                .access()
                .check_group(Operation::Read, request.group_id)
        });
    let (offered, own_errors) = ValidatedOffsets::check(
        context,
        authorized,
        &topics,
        context.version >= FIRST_WITH_IDS,
    );
    let command = |commits| {
        Ok(Command::CommitInTransaction {
            by: claim(
                Some(request.member_id),
                request.group_instance_id,
                request.generation_id_or_member_epoch,
            )?,
            commits,
            producer: producer_id_and_epoch(request.producer_id, request.producer_epoch)?,
            txn_producer: txn_producer(
                &context.connection,
                context.api,
                context.version,
                request.transactional_id,
            )?,
        })
    };
    let whole = error_of(&offered.commit(context, request.group_id, command).await);
    let topics = topics.iter().zip(own_errors).map(|(topic, own_errors)| {
        let partitions = topic.partitions.iter().zip(own_errors);
        let partitions = partitions.map(|(partition, own)| TxnOffsetCommitResponsePartition {
            partition_index: partition.partition_index,
            error_code: error_code_for_version(context, own.unwrap_or(whole)),
        });
        TxnOffsetCommitResponseTopic {
            name: topic.name,
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
        }
    });
    let response = TxnOffsetCommitResponse {
        topics: topics.collect(),
        ..Default::default()
    };
    Ok(reply_or_disconnect(context, whole, &response))
}

fn as_in_offset_commit<'a>(
    topic: &TxnOffsetCommitRequestTopic<'a>,
) -> OffsetCommitRequestTopic<'a> {
    let partitions = topic
        .partitions
        .iter()
        .map(|it| OffsetCommitRequestPartition {
            partition_index: it.partition_index,
            committed_offset: it.committed_offset,
            committed_leader_epoch: it.committed_leader_epoch,
            committed_metadata: it.committed_metadata,
        });
    OffsetCommitRequestTopic {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: partitions.collect(),
    }
}
