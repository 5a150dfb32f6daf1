//! DeleteRecords: advances log start offsets.

use std::time::Duration;

use corelog_listener::{Access, MAX_TIMEOUT};
use corelog_protocol::native::messages::{
    DeleteRecordsPartitionResponse, DeleteRecordsRequest, DeleteRecordsResponse,
};
use corelog_replica::partition::DeleteRecordsOutcome;
use corelog_runtime::Instant;
use corelog_types::TopicPartition;

use crate::operations::partitions::{Deletion, TopicRef, delete_records};

pub(super) async fn handle(
    access: &Access,
    request: DeleteRecordsRequest,
    arrived_at: Instant,
) -> DeleteRecordsResponse {
    let timeout = Duration::from_millis(request.timeout_ms.into()).min(MAX_TIMEOUT);
    let deadline = arrived_at + timeout;
    let ids = request.partitions.iter().map(|partition| TopicPartition {
        topic_id: partition.topic_id,
        partition: partition.partition,
    });
    let asked = request.partitions.iter().map(|asked| {
        let deletion = Deletion {
            partition: asked.partition.get(),
            until: Some(asked.until),
            leader_epoch: asked.leader_epoch,
            deadline,
        };
        (TopicRef::Id(asked.topic_id), vec![deletion])
    });
    let outcomes = delete_records(access, asked.collect()).await;
    let partitions = ids
        .zip(outcomes)
        .map(|(id, outcome)| {
            access.record_error(outcome.error_code());
            partition_response(id, outcome)
        })
        .collect();
    DeleteRecordsResponse { partitions }
}

fn partition_response(
    topic_partition: TopicPartition,
    outcome: DeleteRecordsOutcome,
) -> DeleteRecordsPartitionResponse {
    let error = outcome.error_code();
    let message = outcome.result.err();
    let mut response = DeleteRecordsPartitionResponse::refused(
        topic_partition.topic_id,
        topic_partition.partition,
        error,
        message.map(|rejection| rejection.message.into_owned()),
    );
    if let Some(marks) = outcome.marks {
        response.log_start_offset = Some(marks.log_start_offset);
        response.leader_epoch = marks.leader_epoch;
    }
    response.hint = outcome.hint;
    response
}
