//! OffsetForLeaderEpoch (KIP-320): an epoch's end offset, which consumers use to detect truncation.

use corelog_metadata::TopicImage;
use corelog_protocol::kafka::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderPartition, OffsetForLeaderTopicResult,
};
use corelog_protocol::kafka::messages::{
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};
use corelog_protocol::{ErrorCode, IsolationLevel, LeaderEpoch, Offset, PartitionIndex};
use corelog_replica::partition::{ListOffsetsCommand, OffsetSpec};
use corelog_runtime::now;
use corelog_security::Operation;
use corelog_types::TopicPartition;

use super::context::{RequestContext, Response};
use crate::close::CloseReason;

pub(super) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: OffsetForLeaderEpochRequest<'_> = context.decode()?;
    let image = context.server().router.image();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let found = context
            .access()
            .topic_by_name(&image, Operation::Describe, topic.topic);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for asked in &topic.partitions {
            let end = match end_of_epoch(context, found, asked).await {
                Ok(end) => end,
                Err(code) => EpochEndOffset {
                    error_code: context.record_error(code),
                    ..Default::default()
                },
            };
            partitions.push(EpochEndOffset {
                partition: asked.partition,
                ..end
            });
        }
        topics.push(OffsetForLeaderTopicResult {
            topic: topic.topic,
            partitions,
        });
    }
    Ok(context.reply(&OffsetForLeaderEpochResponse {
        topics,
        ..Default::default()
    }))
}

async fn end_of_epoch(
    context: &RequestContext,
    topic: Result<&TopicImage, ErrorCode>,
    asked: &OffsetForLeaderPartition,
) -> Result<EpochEndOffset, ErrorCode> {
    let topic = topic?;
    let partition = PartitionIndex::try_from(asked.partition)
        .map_err(|_| ErrorCode::UnknownTopicOrPartition)?;
    let Some(epoch) = LeaderEpoch::from_sentinel(asked.leader_epoch) else {
        // An undefined epoch has an undefined end offset.
        return Ok(EpochEndOffset::default());
    };
    let command = ListOffsetsCommand {
        topic_partition: TopicPartition {
            topic_id: topic.id,
            partition,
        },
        leader_epoch: LeaderEpoch::from_sentinel(asked.current_leader_epoch),
        isolation: IsolationLevel::ReadUncommitted,
        query: OffsetSpec::EpochEnd(epoch),
    };
    let outcome = context.server().router.list_offsets(command, now()).await;
    let found = outcome.result.map_err(|rejection| rejection.code)?;
    Ok(EpochEndOffset {
        leader_epoch: LeaderEpoch::to_sentinel(found.leader_epoch),
        end_offset: Offset::to_sentinel(found.offset),
        ..Default::default()
    })
}
