//! InitTransactions: a producer takes a transactional id over, or wants a new epoch (KIP-98, KIP-360).

use std::rc::Rc;

use corelog_coordinator::transaction::Command;
use corelog_protocol::native::messages::{InitTransactionsRequest, InitTransactionsResponse};
use corelog_protocol::{ProducerEpoch, ProducerId};
use corelog_runtime::Instant;
use corelog_types::ProducerIdAndEpoch;

use super::{next_producer_epoch, parts};
use crate::access::Access;

pub(in crate::native) async fn handle(
    access: Rc<Access>,
    accepted_at: Instant,
    request: InitTransactionsRequest,
) -> InitTransactionsResponse {
    let command = Command::Init {
        current: request
            .current
            .map(|(id, epoch)| ProducerIdAndEpoch { id, epoch }),
        timeout_ms: i32::try_from(request.timeout_ms).unwrap_or(i32::MAX),
        accepted_at,
    };
    let (outcome, hint) = next_producer_epoch(&access, &request.transactional_id, command).await;
    let (producer, error, error_message) = parts(&access, outcome);
    InitTransactionsResponse {
        error,
        error_message,
        producer_id: producer.map_or(ProducerId::ZERO, |it| it.id),
        producer_epoch: producer.map_or(ProducerEpoch::ZERO, |it| it.epoch),
        hint,
    }
}
