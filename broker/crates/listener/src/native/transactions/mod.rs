//! Transaction APIs for producers.
//!
//! Native producers use the KIP-890 protocol, so stale requests are fenced by epoch. The
//! coordinator may be on another shard. Transactional offset commits are in `groups`.

mod end_transaction;
mod find_coordinator;
mod init_transactions;

pub(super) use end_transaction::handle as end;
pub(super) use find_coordinator::handle as find_coordinators;
pub(super) use init_transactions::handle as init;

use corelog_coordinator::transaction::Command;
use corelog_protocol::{ErrorCode, RouteHint};
use corelog_runtime::Instant;
use corelog_security::Operation;
use corelog_types::{
    ApiError, ProducerIdAndEpoch, TransactionVersion, TransactionalId, TransactionalProducer,
};

use crate::access::Access;
use crate::transactions::producer_of;

/// Identifies the sender of a transactional produce or offset commit. `accepted_at` is its
/// connection's accept time.
pub(super) fn txn_producer(
    transactional_id: &str,
    accepted_at: Instant,
) -> Result<TransactionalProducer, ApiError> {
    Ok(TransactionalProducer {
        transactional_id: TransactionalId::try_from(transactional_id)?,
        transaction_version: TransactionVersion::V2,
        accepted_at,
    })
}

/// Sends a command to the coordinator. Returns the producer's new id and epoch, and a routing hint
/// if the coordinator is elsewhere.
async fn next_producer_epoch(
    access: &Access,
    transactional_id: &str,
    command: Command,
) -> (Result<ProducerIdAndEpoch, ApiError>, Option<RouteHint>) {
    let authorized = access.check_transactional_id(Operation::Write, transactional_id);
    match authorized.and_then(|()| TransactionalId::try_from(transactional_id)) {
        Ok(id) => {
            let reply = access.router().transaction(id, command).await;
            (reply.result.map(producer_of), reply.hint)
        }
        Err(rejection) => (Err(rejection), None),
    }
}

/// Splits a result into value, error code and message, and counts the error.
fn parts<T>(
    access: &Access,
    outcome: Result<T, ApiError>,
) -> (Option<T>, ErrorCode, Option<String>) {
    match outcome {
        Ok(value) => (Some(value), ErrorCode::None, None),
        Err(rejection) => {
            access.record_error(rejection.code);
            (None, rejection.code, Some(rejection.message.into_owned()))
        }
    }
}
