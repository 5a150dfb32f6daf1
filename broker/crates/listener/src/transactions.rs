//! Validation and routing of transaction requests, shared by both protocols.

use corelog_coordinator::transaction::{Command, Response};
use corelog_protocol::{Acks, ErrorCode};
use corelog_security::Operation;
use corelog_types::{ApiError, ProducerIdAndEpoch, TransactionalId};

use crate::access::Access;

/// Rejects acks=0 in a transaction: the producer could commit without noticing lost batches.
pub(super) fn check_acks(acks: Acks) -> Result<(), ApiError> {
    match acks {
        Acks::None => Err(ApiError::new(
            ErrorCode::InvalidRequiredAcks,
            "a transaction cannot be written with acks=0: set acks=all",
        )),
        _ => Ok(()),
    }
}

/// Sends a producer's command to the transactional id's coordinator.
pub(super) async fn call_coordinator(
    access: &Access,
    id: &str,
    command: Command,
) -> Result<Response, ApiError> {
    access.check_transactional_id(Operation::Write, id)?;
    let id = TransactionalId::try_from(id)?;
    access.router().transaction(id, command).await.result
}

/// The producer id and epoch in the response to an Init or End.
pub(super) fn producer_of(response: Response) -> ProducerIdAndEpoch {
    match response {
        Response::Producer(producer) => producer,
        other => unreachable!("unexpected response: {other:?}"),
    }
}
