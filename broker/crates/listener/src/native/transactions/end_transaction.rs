//! EndTransaction. The response is sent once the Prepare record is durable, without waiting for the
//! markers.

use std::rc::Rc;

use corelog_coordinator::transaction::Command;
use corelog_protocol::native::messages::{EndTransactionRequest, EndTransactionResponse};
use corelog_protocol::{ProducerEpoch, ProducerId};
use corelog_runtime::Instant;
use corelog_types::{ProducerIdAndEpoch, TransactionVersion};

use super::{next_producer_epoch, parts};
use crate::access::Access;

pub(in crate::native) async fn handle(
    access: Rc<Access>,
    accepted_at: Instant,
    request: EndTransactionRequest,
) -> EndTransactionResponse {
    let command = Command::End {
        producer: ProducerIdAndEpoch {
            id: request.producer_id,
            epoch: request.producer_epoch,
        },
        outcome: request.outcome,
        transaction_version: TransactionVersion::V2,
        accepted_at,
    };
    let (outcome, hint) = next_producer_epoch(&access, &request.transactional_id, command).await;
    let (producer, error, error_message) = parts(&access, outcome);
    EndTransactionResponse {
        error,
        error_message,
        producer_id: producer.map_or(ProducerId::ZERO, |it| it.id),
        producer_epoch: producer.map_or(ProducerEpoch::ZERO, |it| it.epoch),
        hint,
    }
}
