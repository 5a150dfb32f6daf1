//! AbortTransaction: an operator aborts a transaction that blocks a partition's last stable offset.

use std::rc::Rc;

use corelog_protocol::native::messages::{AbortTransactionRequest, AbortTransactionResponse};
use corelog_security::Operation;
use corelog_types::{ProducerIdAndEpoch, TopicPartition};

use super::parts;
use crate::access::Access;
use crate::native::server::Server;

pub(in crate::native) async fn handle(
    server: Rc<Server>,
    access: Rc<Access>,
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
    let outcome = match access.check_cluster(Operation::Alter) {
        Ok(()) => access.abort_transaction_audited(partition, producer).await,
        Err(denial) => Err(denial),
    };
    let (_, error, error_message) = parts(&server, outcome);
    AbortTransactionResponse {
        error,
        error_message,
    }
}
