//! ListOffsets: earliest, latest, or by timestamp.

use std::rc::Rc;

use corelog_protocol::native::messages::{
    ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
};
use corelog_replica::partition::{ListOffsetsCommand, ListOffsetsOutcome, OffsetSpec};
use corelog_runtime::now;
use corelog_security::Operation;
use corelog_types::TopicPartition;
use futures_util::{StreamExt, stream};

use super::server::Server;
use crate::access::Access;

/// How many partitions of one request are queried concurrently. A timestamp lookup may read from
/// disk.
const CONCURRENT_PARTITIONS: usize = 32;

pub(super) async fn handle(
    server: Rc<Server>,
    access: Rc<Access>,
    request: ListOffsetsRequest,
) -> ListOffsetsResponse {
    let (isolation, asked) = (request.isolation, now());
    let (server, access) = (&*server, &*access);
    let partitions = stream::iter(request.partitions)
        .map(|partition| async move {
            let topic_partition = TopicPartition {
                topic_id: partition.topic_id,
                partition: partition.partition,
            };
            let command = ListOffsetsCommand {
                topic_partition,
                leader_epoch: partition.leader_epoch,
                isolation,
                query: OffsetSpec::Listed(partition.query),
            };
            let outcome = match access.check_topic_id(Operation::Describe, partition.topic_id) {
                Ok(()) => server.router.list_offsets(command, asked).await,
                Err(denial) => ListOffsetsOutcome::rejected(denial, None),
            };
            server.record_error(outcome.error_code());
            partition_response(topic_partition, outcome)
        })
        .buffered(CONCURRENT_PARTITIONS)
        .collect()
        .await;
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
