//! DeleteRecords (KIP-107): advances log start offsets.

use corelog_metadata::TopicImage;
use corelog_protocol::DeleteUntil;
use corelog_protocol::kafka::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use corelog_protocol::kafka::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use corelog_protocol::{ErrorCode, Offset, PartitionIndex};
use corelog_replica::partition::{DeleteRecordsCommand, DeleteRecordsOutcome};
use corelog_security::Operation;
use corelog_types::{ApiError, TopicPartition};

use crate::close::CloseReason;
use crate::kafka::context::{RequestContext, Response};
use crate::kafka::deadlines::Deadlines;

/// Delete up to the high watermark.
const HIGH_WATERMARK: i64 = -1;

pub(in crate::kafka) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: DeleteRecordsRequest<'_> = context.decode()?;
    let deadlines = Deadlines::new(corelog_runtime::now(), request.timeout_ms);
    let image = context.server().router.image();
    let mut commands = Vec::new();
    for topic in &request.topics {
        let found = context
            .access()
            .topic_by_name(&image, Operation::Delete, topic.name);
        commands.extend(topic.partitions.iter().map(|asked| {
            command(found, asked, deadlines).map_err(|code| ApiError::new(code, code.message()))
        }));
    }
    let mut outcomes = context
        .access()
        .delete_records_audited(commands)
        .await
        .into_iter();
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut outcomes);
        let partitions = partitions.map(|(asked, outcome)| response(context, asked, outcome));
        DeleteRecordsTopicResult {
            name: topic.name,
            partitions: partitions.collect(),
        }
    });
    Ok(context.reply(&DeleteRecordsResponse {
        topics: topics.collect(),
        ..Default::default()
    }))
}

fn command(
    topic: Result<&TopicImage, ErrorCode>,
    asked: &DeleteRecordsPartition,
    deadlines: Deadlines,
) -> Result<DeleteRecordsCommand, ErrorCode> {
    let topic = topic?;
    let partition = PartitionIndex::try_from(asked.partition_index)
        .map_err(|_| ErrorCode::UnknownTopicOrPartition)?;
    let until = match asked.offset {
        HIGH_WATERMARK => DeleteUntil::HighWatermark,
        offset => Offset::try_from(offset)
            .map(DeleteUntil::Offset)
            .map_err(|_| ErrorCode::OffsetOutOfRange)?,
    };
    Ok(DeleteRecordsCommand {
        topic_partition: TopicPartition {
            topic_id: topic.id,
            partition,
        },
        leader_epoch: None,
        until,
        deadline: deadlines.for_in_sync_replicas(topic.partition(partition)),
    })
}

fn response(
    context: &RequestContext,
    asked: &DeleteRecordsPartition,
    outcome: DeleteRecordsOutcome,
) -> DeleteRecordsPartitionResult {
    let (low_watermark, code) = match (outcome.result, outcome.marks) {
        (Ok(()), Some(marks)) => (marks.log_start_offset.get(), ErrorCode::None),
        (Ok(()), None) => (-1, ErrorCode::NotLeaderOrFollower),
        (Err(rejection), _) => (-1, rejection.code),
    };
    DeleteRecordsPartitionResult {
        partition_index: asked.partition_index,
        low_watermark,
        error_code: context.record_error(code),
    }
}
