//! OffsetForLeaderEpoch (KIP-320): an epoch's end offset, which consumers use to detect truncation.

use corelog_metadata::TopicImage;
use corelog_protocol::kafka::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderPartition, OffsetForLeaderTopicResult,
};
use corelog_protocol::kafka::messages::{
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};
use corelog_protocol::{ErrorCode, IsolationLevel, LeaderEpoch, Offset, PartitionIndex};
use corelog_replica::partition::{ListOffsetsCommand, ListOffsetsOutcome, OffsetSpec, ReadFrom};
use corelog_security::Operation;
use corelog_types::{ApiError, TopicPartition};

use super::context::{RequestContext, Response};
use super::list_offsets::list;
use crate::close::CloseReason;

pub(super) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: OffsetForLeaderEpochRequest<'_> = context.decode()?;
    let image = context.server().router.image();
    let mut commands = Vec::new();
    let access = context.access();
    let is_broker = access.has_cluster_action();
    for topic in &request.topics {
        let found = match is_broker {
            true => image
                .topic(topic.topic)
                .map(|it| &**it)
                .ok_or(ErrorCode::UnknownTopicOrPartition),
            false => access.topic_by_name(&image, Operation::Describe, topic.topic),
        };
        commands.extend(topic.partitions.iter().map(|asked| {
            command(found, asked).map_err(|code| ApiError::new(code, code.message()))
        }));
    }
    let mut outcomes = list(context, ReadFrom::Leader, commands).await;
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut outcomes);
        let partitions = partitions.map(|(asked, outcome)| response(context, asked, outcome));
        OffsetForLeaderTopicResult {
            topic: topic.topic,
            partitions: partitions.collect(),
        }
    });
    Ok(context.reply(&OffsetForLeaderEpochResponse {
        topics: topics.collect(),
        ..Default::default()
    }))
}

fn command(
    topic: Result<&TopicImage, ErrorCode>,
    asked: &OffsetForLeaderPartition,
) -> Result<Option<ListOffsetsCommand>, ErrorCode> {
    let topic = topic?;
    let partition = PartitionIndex::try_from(asked.partition)
        .map_err(|_| ErrorCode::UnknownTopicOrPartition)?;
    let Some(epoch) = LeaderEpoch::from_sentinel(asked.leader_epoch) else {
        // An undefined epoch has an undefined end offset.
        return Ok(None);
    };
    Ok(Some(ListOffsetsCommand {
        topic_partition: TopicPartition {
            topic_id: topic.id,
            partition,
        },
        leader_epoch: LeaderEpoch::from_sentinel(asked.current_leader_epoch),
        isolation: IsolationLevel::ReadUncommitted,
        query: OffsetSpec::EpochEnd(epoch),
    }))
}

fn response(
    context: &RequestContext,
    asked: &OffsetForLeaderPartition,
    outcome: Option<ListOffsetsOutcome>,
) -> EpochEndOffset {
    let mut response = EpochEndOffset {
        partition: asked.partition,
        ..Default::default()
    };
    match outcome.map(|it| it.result) {
        Some(Ok(found)) => {
            response.leader_epoch = LeaderEpoch::to_sentinel(found.leader_epoch);
            response.end_offset = Offset::to_sentinel(found.offset);
        }
        Some(Err(rejection)) => response.error_code = context.record_error(rejection.code),
        None => {}
    }
    response
}
