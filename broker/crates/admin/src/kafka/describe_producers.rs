//! DescribeProducers (KIP-664): each partition's producer state and open transactions.

use corelog_listener::CloseReason;
use corelog_listener::kafka::{RequestContext, Response};
use corelog_protocol::kafka::messages::describe_producers::{
    PartitionResponse, ProducerState, TopicResponse,
};
use corelog_protocol::kafka::messages::{DescribeProducersRequest, DescribeProducersResponse};
use corelog_protocol::{ErrorCode, Offset, Sequence};
use corelog_replica::partition::{ProducerDescription, ReadFrom};
use corelog_types::ApiError;

use crate::operations::partitions::{TopicRef, describe_producers};

pub(super) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: DescribeProducersRequest<'_> = context.decode()?;
    let asked = request.topics.iter();
    let asked = asked.map(|it| (TopicRef::Name(it.name), it.partition_indexes.clone()));
    // `kafka-transactions.sh --broker-id` queries followers too.
    let outcomes =
        describe_producers(context.access(), ReadFrom::AnyReplica, asked.collect()).await;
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
