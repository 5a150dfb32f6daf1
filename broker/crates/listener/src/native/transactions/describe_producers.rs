//! DescribeProducers: each partition's producer state and open transactions.

use std::collections::HashSet;
use std::rc::Rc;

use corelog_protocol::native::messages::{
    DescribeProducersRequest, DescribeProducersResponse, PartitionProducers, ProducerDescription,
};
use corelog_protocol::{ErrorCode, Timestamp};
use corelog_replica::partition;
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
    let mut partitions = Vec::new();
    let mut seen = HashSet::new();
    for topic in request.topics {
        let topic_id = topic.topic_id;
        for partition in topic.partitions {
            let id = TopicPartition {
                topic_id,
                partition,
            };
            let outcome = match seen.insert(id) {
                true => match access.check_topic_id(Operation::Read, topic_id) {
                    Ok(()) => server.router.describe_producers(id).await.result,
                    Err(denial) => Err(denial),
                },
                false => Err(ApiError::new(
                    ErrorCode::InvalidRequest,
                    "the request names the partition twice",
                )),
            };
            let (producers, error, error_message) = parts(&server, outcome);
            partitions.push(PartitionProducers {
                topic_id,
                partition,
                error,
                error_message,
                producers: producers.into_iter().flatten().map(described).collect(),
            });
        }
    }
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
