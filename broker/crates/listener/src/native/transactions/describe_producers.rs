//! DescribeProducers: each partition's producer state and open transactions.

use std::collections::HashSet;
use std::rc::Rc;

use corelog_protocol::native::messages::{
    DescribeProducersRequest, DescribeProducersResponse, PartitionProducers, ProducerDescription,
};
use corelog_protocol::{ErrorCode, Timestamp};
use corelog_replica::partition::{self, ReadFrom};
use corelog_security::Operation;
use corelog_types::{ApiError, TopicPartition};

use super::parts;
use crate::access::Access;
use crate::native::server::Server;

pub(in crate::native) async fn handle(
    server: Rc<Server>,
    access: Rc<Access>,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let ids = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|&partition| TopicPartition {
            topic_id: topic.topic_id,
            partition,
        })
    });
    let mut seen = HashSet::new();
    let checked = ids.clone().map(|id| match seen.insert(id) {
        true => access
            .check_topic_id(Operation::Read, id.topic_id)
            .map(|()| id),
        false => Err(ApiError::new(
            ErrorCode::InvalidRequest,
            "the request names the partition twice",
        )),
    });
    let outcomes = server
        .router
        .describe_producers(ReadFrom::Leader, checked.collect())
        .await;
    let partitions = ids
        .zip(outcomes)
        .map(|(id, outcome)| {
            let (producers, error, error_message) = parts(&server, outcome.result);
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
