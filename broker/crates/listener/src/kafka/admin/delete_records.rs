//! DeleteRecords (KIP-107): advances log start offsets.

use corelog_metadata::TopicImage;
use corelog_protocol::DeleteUntil;
use corelog_protocol::kafka::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use corelog_protocol::kafka::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use corelog_protocol::{ErrorCode, Offset, PartitionIndex};
use corelog_replica::partition::DeleteRecordsCommand;
use corelog_security::Operation;
use corelog_types::TopicPartition;
use futures_util::{StreamExt, stream};

use crate::close::CloseReason;
use crate::kafka::context::{RequestContext, Response};
use crate::kafka::deadlines::Deadlines;

/// Partitions are handled concurrently, so that they share journal fsyncs.
const CONCURRENT_PARTITIONS: usize = 256;
/// Delete up to the high watermark.
const HIGH_WATERMARK: i64 = -1;

pub(in crate::kafka) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: DeleteRecordsRequest<'_> = context.decode()?;
    let deadlines = Deadlines::new(corelog_runtime::now(), request.timeout_ms);
    let image = context.server().router.image();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let found = context
            .access()
            .topic_by_name(&image, Operation::Delete, topic.name);
        let partitions = stream::iter(&topic.partitions)
            .map(|partition| async move {
                let deleted = delete(context, found, partition, deadlines).await;
                let (low_watermark, code) = match deleted {
                    Ok(start) => (start.get(), ErrorCode::None),
                    Err(code) => (-1, code),
                };
                DeleteRecordsPartitionResult {
                    partition_index: partition.partition_index,
                    low_watermark,
                    error_code: context.record_error(code),
                }
            })
            .buffered(CONCURRENT_PARTITIONS);
        topics.push(DeleteRecordsTopicResult {
            name: topic.name,
            partitions: partitions.collect().await,
        });
    }
    Ok(context.reply(&DeleteRecordsResponse {
        topics,
        ..Default::default()
    }))
}

/// Returns the new log start offset.
async fn delete(
    context: &RequestContext,
    topic: Result<&TopicImage, ErrorCode>,
    asked: &DeleteRecordsPartition,
    deadlines: Deadlines,
) -> Result<Offset, ErrorCode> {
    let topic = topic?;
    let partition = PartitionIndex::try_from(asked.partition_index)
        .map_err(|_| ErrorCode::UnknownTopicOrPartition)?;
    let until = match asked.offset {
        HIGH_WATERMARK => DeleteUntil::HighWatermark,
        offset => Offset::try_from(offset)
            .map(DeleteUntil::Offset)
            .map_err(|_| ErrorCode::OffsetOutOfRange)?,
    };
    let command = DeleteRecordsCommand {
        topic_partition: TopicPartition {
            topic_id: topic.id,
            partition,
        },
        leader_epoch: None,
        until,
        deadline: deadlines.for_in_sync_replicas(topic.partition(partition)),
    };
    let outcome = context.access().delete_records_audited(command).await;
    outcome.result.map_err(|rejection| rejection.code)?;
    let marks = outcome.marks.ok_or(ErrorCode::NotLeaderOrFollower)?;
    Ok(marks.log_start_offset)
}
