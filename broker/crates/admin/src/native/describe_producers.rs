//! DescribeProducers: each partition's producer state and open transactions.

use corelog_listener::Access;
use corelog_protocol::Timestamp;
use corelog_protocol::native::messages::{
    DescribeProducersRequest, DescribeProducersResponse, PartitionProducers, ProducerDescription,
};
use corelog_replica::partition::{self, ReadFrom};
use corelog_types::TopicPartition;

use super::parts;
use crate::operations::partitions::{TopicRef, describe_producers};

pub(super) async fn handle(
    access: &Access,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let ids = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|&partition| TopicPartition {
            topic_id: topic.topic_id,
            partition,
        })
    });
    let asked = request.topics.iter().map(|topic| {
        let indexes = topic.partitions.iter().map(|index| index.get());
        (TopicRef::Id(topic.topic_id), indexes.collect())
    });
    let outcomes = describe_producers(access, ReadFrom::Leader, asked.collect()).await;
    let partitions = ids
        .zip(outcomes)
        .map(|(id, outcome)| {
            let (producers, error, error_message) = parts(access, outcome.result);
            PartitionProducers {
                topic_id: id.topic_id,
                partition: id.partition,
                error,
                error_message,
                producers: producers.into_iter().flatten().map(described).collect(),
            }
        })
        .collect();
    DescribeProducersResponse { partitions }
}

fn described(producer: partition::ProducerDescription) -> ProducerDescription {
    ProducerDescription {
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        last_sequence: producer.last_sequence,
        last_timestamp: (producer.last_active_ms >= 0)
            .then(|| Timestamp::new(producer.last_active_ms)),
        coordinator_epoch: producer.coordinator_epoch.filter(|epoch| *epoch >= 0),
        open_since: producer.open_since,
    }
}
