//! AbortTransaction: an operator aborts a transaction that blocks a partition's last stable offset.

use corelog_listener::Access;
use corelog_protocol::native::messages::{AbortTransactionRequest, AbortTransactionResponse};
use corelog_types::{ProducerIdAndEpoch, TopicPartition};

use super::parts;
use crate::operations::transactions::TransactionAdmin;

pub(super) async fn handle(
    access: &Access,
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
    let outcome = match TransactionAdmin::new(access) {
        Ok(admin) => admin.abort(partition, producer).await,
        Err(denial) => Err(denial),
    };
    let (_, error, error_message) = parts(access, outcome);
    AbortTransactionResponse {
        error,
        error_message,
    }
}
