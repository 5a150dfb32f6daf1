//! The coordinators of transactions on a shard, and the way from a transactional id to its own.

mod end;
mod enlist;
mod hanging;

pub(super) use enlist::answer_questions;

use corelog_protocol::{ErrorCode, RouteHint};

use super::ledger::CoordinatorPlace;
use super::router::Router;
use crate::partition::{Refusal, TransactionalId};
use crate::transaction::{Answer, Command, Description};

/// The answer about one transactional id.
#[derive(Debug)]
pub(crate) struct TransactionReply {
    pub result: Result<Answer, Refusal>,
    /// Where to send the next command for this id: set when this one reached the wrong shard.
    pub hint: Option<RouteHint>,
}

impl Router {
    /// Has a command carried out. Answers when the outcome is durable.
    pub(crate) async fn transaction(
        &self,
        _id: TransactionalId,
        _command: Command,
    ) -> TransactionReply {
        TransactionReply {
            result: Err(not_yet()),
            hint: None,
        }
    }

    /// Finds the coordinator of a transactional id. The first who asks has its topic made.
    pub(crate) async fn transaction_coordinator(
        &self,
        _id: &TransactionalId,
    ) -> Result<CoordinatorPlace, Refusal> {
        Err(not_yet())
    }

    /// Every transactional id of this broker, in order of its name.
    pub(crate) async fn list_transactions(&self) -> Result<Vec<Description>, Refusal> {
        Ok(Vec::new())
    }
}

fn not_yet() -> Refusal {
    Refusal::new(
        ErrorCode::CoordinatorNotAvailable,
        "there is no coordinator of transactions",
    )
}
