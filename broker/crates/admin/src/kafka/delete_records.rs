//! DeleteRecords (KIP-107): advances log start offsets.

use corelog_listener::CloseReason;
use corelog_listener::kafka::{Deadlines, RequestContext, Response};
use corelog_metadata::TopicImage;
use corelog_protocol::kafka::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use corelog_protocol::kafka::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use corelog_protocol::{DeleteUntil, ErrorCode, Offset, PartitionIndex};
use corelog_replica::partition::DeleteRecordsOutcome;

use crate::operations::partitions::{Deletion, TopicRef, delete_records};

/// Delete up to the high watermark.
const HIGH_WATERMARK: i64 = -1;

pub(super) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: DeleteRecordsRequest<'_> = context.decode()?;
    let deadlines = Deadlines::new(corelog_runtime::now(), request.timeout_ms);
    let image = context.router().image();
    let asked = request.topics.iter().map(|topic| {
        let found = image.topic(topic.name).map(|it| &**it);
        let partitions = topic.partitions.iter();
        let deletions = partitions.map(|asked| deletion(found, asked, deadlines));
        (TopicRef::Name(topic.name), deletions.collect())
    });
    let outcomes = delete_records(context.access(), asked.collect()).await;
    let mut outcomes = outcomes.into_iter();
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

fn deletion(
    topic: Option<&TopicImage>,
    asked: &DeleteRecordsPartition,
    deadlines: Deadlines,
) -> Deletion {
    let index = PartitionIndex::try_from(asked.partition_index).ok();
    Deletion {
        partition: asked.partition_index,
        until: match asked.offset {
            HIGH_WATERMARK => Some(DeleteUntil::HighWatermark),
            offset => Offset::try_from(offset).ok().map(DeleteUntil::Offset),
        },
        leader_epoch: None,
        deadline: deadlines.for_in_sync_replicas(topic.and_then(|it| it.partition(index?))),
    }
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
