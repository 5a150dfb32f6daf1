//! AbortTransaction: an operator aborts a transaction that blocks a partition's last stable offset.

use std::rc::Rc;

use corelog_protocol::native::messages::{AbortTransactionRequest, AbortTransactionResponse};
use corelog_types::{ProducerIdAndEpoch, TopicPartition};

use super::parts;
use crate::native::server::Server;

pub(in crate::native) async fn handle(
    server: Rc<Server>,
    request: AbortTransactionRequest,
) -> AbortTransactionResponse {
    let partition = TopicPartition {
        topic_id: request.topic_id,
        partition: request.partition,
    };
    let producer = ProducerIdAndEpoch {
        id: request.producer_id,
        epoch: request.producer_epoch,
    };
    let outcome = server.router.abort_transaction(partition, producer).await;
    let (_, error, error_message) = parts(&server, outcome);
    AbortTransactionResponse {
        error,
        error_message,
    }
}
