//! The APIs of transactions: those of producers, and those of operators.
//!
//! A native producer speaks the protocol of KIP-890, so its late requests are told by their epoch. A coordinator is one
//! command and perhaps one hop away. Offsets in a transaction are the groups' matter.

mod abort_transaction;
mod describe_producers;
mod describe_transactions;
mod end_transaction;
mod find_coordinator;
mod init_transactions;
mod list_transactions;

pub(super) use abort_transaction::answer as abort;
pub(super) use describe_producers::answer as describe_producers;
pub(super) use describe_transactions::answer as describe;
pub(super) use end_transaction::answer as end;
pub(super) use find_coordinator::answer as find_coordinators;
pub(super) use init_transactions::answer as init;
pub(super) use list_transactions::answer as list;

use corelog_coordinator::transaction::Command;
use corelog_protocol::{ErrorCode, RouteHint};
use corelog_runtime::Instant;
use corelog_types::{Identity, Protocol, Refusal, Sender, TransactionalId};

use super::server::Server;
use crate::transactions::producer_of;

/// Who sent batches or offsets over a connection that was accepted at `connected`.
pub(super) fn sender(transactional_id: &str, connected: Instant) -> Result<Sender, Refusal> {
    Ok(Sender {
        transactional_id: TransactionalId::try_from(transactional_id)?,
        protocol: Protocol::V2,
        connected,
    })
}

/// Has a producer's command carried out. Returns who it is from now on, and where its coordinator is if not here.
async fn next_identity(
    server: &Server,
    transactional_id: &str,
    command: Command,
) -> (Result<Identity, Refusal>, Option<RouteHint>) {
    match TransactionalId::try_from(transactional_id) {
        Ok(id) => {
            let reply = server.router.transaction(id, command).await;
            (reply.result.map(producer_of), reply.hint)
        }
        Err(refusal) => (Err(refusal), None),
    }
}

/// An outcome as responses have it: what there is, a code and a sentence. A refusal is counted.
fn parts<T>(
    server: &Server,
    outcome: Result<T, Refusal>,
) -> (Option<T>, ErrorCode, Option<String>) {
    match outcome {
        Ok(value) => (Some(value), ErrorCode::None, None),
        Err(refusal) => {
            server.note_error(refusal.code);
            (None, refusal.code, Some(refusal.message.into_owned()))
        }
    }
}
