//! ListOffsets: earliest, latest, or by timestamp.

use std::rc::Rc;

use corelog_protocol::native::messages::{
    ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
};
use corelog_replica::partition::{ListOffsetsCommand, ListOffsetsOutcome, OffsetSpec, ReadFrom};
use corelog_runtime::now;
use corelog_security::Operation;
use corelog_types::TopicPartition;

use super::server::Server;
use crate::access::Access;

pub(super) async fn handle(
    server: Rc<Server>,
    access: Rc<Access>,
    request: ListOffsetsRequest,
) -> ListOffsetsResponse {
    let ids = request.partitions.iter().map(|partition| TopicPartition {
        topic_id: partition.topic_id,
        partition: partition.partition,
    });
    let commands = ids.clone().zip(&request.partitions).map(|(id, partition)| {
        access.check_topic_id(Operation::Describe, id.topic_id)?;
        Ok(ListOffsetsCommand {
            topic_partition: id,
            leader_epoch: partition.leader_epoch,
            isolation: request.isolation,
            query: OffsetSpec::Listed(partition.query),
        })
    });
    let outcomes = server
        .router
        .list_offsets(ReadFrom::Leader, commands.collect(), now())
        .await;
    let partitions = ids
        .zip(outcomes)
        .map(|(id, outcome)| {
            access.record_error(outcome.error_code());
            partition_response(id, outcome)
        })
        .collect();
    ListOffsetsResponse { partitions }
}

fn partition_response(
    topic_partition: TopicPartition,
    outcome: ListOffsetsOutcome,
) -> ListOffsetsPartitionResponse {
    let error = outcome.error_code();
    let (message, listed) = match outcome.result {
        Ok(listed) => (None, Some(listed)),
        Err(rejection) => (Some(rejection.message.into_owned()), None),
    };
    let mut response = ListOffsetsPartitionResponse::refused(
        topic_partition.topic_id,
        topic_partition.partition,
        error,
        message,
    );
    response.offset = listed.and_then(|listed| listed.offset);
    response.timestamp = listed.and_then(|listed| listed.timestamp);
    if let Some(marks) = outcome.marks {
        response.leader_epoch = marks.leader_epoch;
    }
    response.hint = outcome.hint;
    response
}
