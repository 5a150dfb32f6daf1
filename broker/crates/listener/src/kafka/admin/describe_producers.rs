//! DescribeProducers (KIP-664): each partition's producer state and open transactions.

use std::collections::HashSet;

use corelog_metadata::TopicImage;
use corelog_protocol::kafka::messages::describe_producers::{
    PartitionResponse, ProducerState, TopicResponse,
};
use corelog_protocol::kafka::messages::{DescribeProducersRequest, DescribeProducersResponse};
use corelog_protocol::{ErrorCode, Offset, PartitionIndex, Sequence};
use corelog_replica::partition::{ProducerDescription, ReadFrom};
use corelog_security::Operation;
use corelog_types::{ApiError, TopicPartition};

use crate::close::CloseReason;
use crate::kafka::context::{RequestContext, Response};

pub(in crate::kafka) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: DescribeProducersRequest<'_> = context.decode()?;
    let image = context.server().router.image();
    let mut partitions = Vec::new();
    let mut seen = HashSet::new();
    for topic in &request.topics {
        let found = context
            .access()
            .topic_by_name(&image, Operation::Read, topic.name);
        for &partition in &topic.partition_indexes {
            partitions.push(match seen.insert((topic.name, partition)) {
                true => topic_partition(found, partition),
                false => Err(ApiError::new(
                    ErrorCode::InvalidRequest,
                    "the request names the partition twice",
                )),
            });
        }
    }
    // `kafka-transactions.sh --broker-id` queries followers too.
    let router = &context.server().router;
    let outcomes = router
        .describe_producers(ReadFrom::AnyReplica, partitions)
        .await;
    let mut described = outcomes.iter().map(|outcome| &outcome.result);
    let topics = request.topics.iter().map(|topic| TopicResponse {
        name: topic.name,
        partitions: topic
            .partition_indexes
            .iter()
            .zip(&mut described)
            .map(|(&partition, described)| response(context, partition, described))
            .collect(),
    });
    Ok(context.reply(&DescribeProducersResponse {
        topics: topics.collect(),
        ..Default::default()
    }))
}

fn topic_partition(
    topic: Result<&TopicImage, ErrorCode>,
    partition: i32,
) -> Result<TopicPartition, ApiError> {
    let unknown = || {
        ApiError::new(
            ErrorCode::UnknownTopicOrPartition,
            "there is no such partition",
        )
    };
    let topic = topic.map_err(|code| ApiError::new(code, code.message()))?;
    Ok(TopicPartition {
        topic_id: topic.id,
        partition: PartitionIndex::try_from(partition).map_err(|_| unknown())?,
    })
}

fn response<'a>(
    context: &RequestContext,
    partition: i32,
    described: &'a Result<Vec<ProducerDescription>, ApiError>,
) -> PartitionResponse<'a> {
    let (producers, rejection) = match described {
        Ok(producers) => (producers.as_slice(), None),
        Err(rejection) => (&[][..], Some(rejection)),
    };
    let active = producers.iter().map(|producer| ProducerState {
        producer_id: producer.id.get(),
        producer_epoch: producer.epoch.get().into(),
        last_sequence: Sequence::to_sentinel(producer.last_sequence),
        last_timestamp: producer.last_active_ms,
        coordinator_epoch: producer.coordinator_epoch.unwrap_or(-1),
        current_txn_start_offset: Offset::to_sentinel(producer.open_since),
    });
    PartitionResponse {
        partition_index: partition,
        error_code: rejection.map_or(ErrorCode::None.code(), |it| context.record_error(it.code)),
        error_message: rejection.map(|it| &*it.message),
        active_producers: active.collect(),
    }
}
