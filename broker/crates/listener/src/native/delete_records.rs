//! DeleteRecords: advances log start offsets.

use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::native::messages::{
    DeleteRecordsPartitionResponse, DeleteRecordsRequest, DeleteRecordsResponse,
};
use corelog_replica::partition::{DeleteRecordsCommand, DeleteRecordsOutcome};
use corelog_runtime::Instant;
use corelog_security::Operation;
use corelog_types::TopicPartition;

use super::server::Server;
use crate::MAX_TIMEOUT;
use crate::access::Access;

pub(super) async fn handle(
    server: Rc<Server>,
    access: Rc<Access>,
    request: DeleteRecordsRequest,
    arrived_at: Instant,
) -> DeleteRecordsResponse {
    let timeout = Duration::from_millis(request.timeout_ms.into()).min(MAX_TIMEOUT);
    let deadline = arrived_at + timeout;
    let ids = request.partitions.iter().map(|partition| TopicPartition {
        topic_id: partition.topic_id,
        partition: partition.partition,
    });
    let commands = ids.clone().zip(&request.partitions).map(|(id, partition)| {
        access.check_topic_id(Operation::Delete, id.topic_id)?;
        Ok(DeleteRecordsCommand {
            topic_partition: id,
            leader_epoch: partition.leader_epoch,
            until: partition.until,
            deadline,
        })
    });
    let outcomes = access.delete_records_audited(commands.collect()).await;
    let partitions = ids
        .zip(outcomes)
        .map(|(id, outcome)| {
            server.record_error(outcome.error_code());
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
