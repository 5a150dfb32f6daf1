//! Requests to the group coordinator's task, and its deferred responses.

use std::time::Duration;

use corelog_coordinator::group::coordinator::{
    AllCommitted, Answer, Command, CoordinatorError, ListedGroup,
};
use corelog_runtime::oneshot;
use corelog_types::{GroupId, Marker, Refusal};

use super::parked::ParkedHeartbeat;
use crate::ledger::{HeldAnswer, Refusable};

pub(super) type Reply<T> = oneshot::Sender<Result<T, Refusal>>;

#[expect(
    clippy::large_enum_variant,
    reason = "nearly all requests are commands, which a box would only cost an allocation each"
)]
pub(super) enum Request {
    Command {
        group_id: GroupId,
        command: Command,
        /// How long a heartbeat may be parked.
        patience: Duration,
        reply: Reply<Answer>,
    },
    EndTransaction {
        marker: Marker,
        reply: Reply<()>,
    },
    List {
        reply: Reply<Vec<ListedGroup>>,
    },
    /// The committed offsets of all groups, up to `most`.
    Committed {
        most: usize,
        reply: Reply<AllCommitted>,
    },
}

impl Request {
    pub(super) fn is_of_a_transaction(&self) -> bool {
        match self {
            Self::Command { command, .. } => command.producer().is_some(),
            Self::EndTransaction { .. } => true,
            Self::List { .. } | Self::Committed { .. } => false,
        }
    }
}

impl Refusable for Request {
    fn refuse(self, refusal: &Refusal) {
        let refusal = refusal.clone();
        match self {
            Self::Command { reply, .. } => drop(reply.send(Err(refusal))),
            Self::EndTransaction { reply, .. } => drop(reply.send(Err(refusal))),
            Self::List { reply } => drop(reply.send(Err(refusal))),
            Self::Committed { reply, .. } => drop(reply.send(Err(refusal))),
        }
    }
}

/// A response that is withheld until the current batch is durable.
pub(super) enum Held {
    Command(Reply<Answer>, Result<Answer, CoordinatorError>),
    List(Reply<Vec<ListedGroup>>, Vec<ListedGroup>),
    Committed(Reply<AllCommitted>, AllCommitted),
}

impl From<ParkedHeartbeat> for Held {
    fn from(parked: ParkedHeartbeat) -> Self {
        Self::Command(parked.reply, Ok(Answer::Heartbeat(parked.answer)))
    }
}

impl HeldAnswer for Held {
    fn release(self) {
        match self {
            Self::Command(reply, result) => {
                let answer = result.map_err(|error| Refusal::new(error.code(), error.to_string()));
                let _ = reply.send(answer);
            }
            Self::List(reply, groups) => drop(reply.send(Ok(groups))),
            Self::Committed(reply, offsets) => drop(reply.send(Ok(offsets))),
        }
    }
}

impl Refusable for Held {
    fn refuse(self, refusal: &Refusal) {
        let refusal = refusal.clone();
        match self {
            Self::Command(reply, _) => drop(reply.send(Err(refusal))),
            Self::List(reply, _) => drop(reply.send(Err(refusal))),
            Self::Committed(reply, _) => drop(reply.send(Err(refusal))),
        }
    }
}
