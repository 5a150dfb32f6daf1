//! Requests to the group coordinator's task, and its deferred responses.

use std::time::Duration;

use corelog_coordinator::group::coordinator::{
    AllCommitted, Command, CommittedPage, CoordinatorError, ListedGroup, Response,
};
use corelog_coordinator::group::share::AllShareOffsets;
use corelog_runtime::oneshot;
use corelog_types::{ApiError, GroupId, Marker};

use super::parked::ParkedHeartbeat;
use crate::coordination::coordinator_log::{Deferred, Rejectable};

pub(super) type Reply<T> = oneshot::Sender<Result<T, ApiError>>;

#[expect(
    clippy::large_enum_variant,
    reason = "nearly all requests are commands, which a box would only cost an allocation each"
)]
pub(super) enum Request {
    Command {
        group_id: GroupId,
        command: Command,
        /// How long a heartbeat may be parked.
        max_wait: Duration,
        reply: Reply<Response>,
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
    /// The offsets of all share groups, up to `most`.
    ShareOffsets {
        most: usize,
        reply: Reply<AllShareOffsets>,
    },
    CommittedPage {
        after: Option<GroupId>,
        reply: Reply<CommittedPage>,
    },
}

impl Request {
    pub(super) fn is_of_a_transaction(&self) -> bool {
        match self {
            Self::Command { command, .. } => command.producer().is_some(),
            Self::EndTransaction { .. } => true,
            Self::List { .. }
            | Self::Committed { .. }
            | Self::ShareOffsets { .. }
            | Self::CommittedPage { .. } => false,
        }
    }
}

impl Rejectable for Request {
    fn reject(self, rejection: &ApiError) {
        let rejection = rejection.clone();
        match self {
            Self::Command { reply, .. } => drop(reply.send(Err(rejection))),
            Self::EndTransaction { reply, .. } => drop(reply.send(Err(rejection))),
            Self::List { reply } => drop(reply.send(Err(rejection))),
            Self::Committed { reply, .. } => drop(reply.send(Err(rejection))),
            Self::ShareOffsets { reply, .. } => drop(reply.send(Err(rejection))),
            Self::CommittedPage { reply, .. } => drop(reply.send(Err(rejection))),
        }
    }
}

/// A response that is withheld until the current batch is durable.
pub(super) enum DeferredResponse {
    Command(Reply<Response>, Result<Response, CoordinatorError>),
    List(Reply<Vec<ListedGroup>>, Vec<ListedGroup>),
    Committed(Reply<AllCommitted>, AllCommitted),
    ShareOffsets(Reply<AllShareOffsets>, AllShareOffsets),
    CommittedPage(Reply<CommittedPage>, CommittedPage),
}

impl From<ParkedHeartbeat> for DeferredResponse {
    fn from(parked: ParkedHeartbeat) -> Self {
        Self::Command(parked.reply, Ok(Response::Heartbeat(parked.response)))
    }
}

impl Deferred for DeferredResponse {
    fn release(self) {
        match self {
            Self::Command(reply, result) => {
                let response =
                    result.map_err(|error| ApiError::new(error.code(), error.to_string()));
                let _ = reply.send(response);
            }
            Self::List(reply, groups) => drop(reply.send(Ok(groups))),
            Self::CommittedPage(reply, page) => drop(reply.send(Ok(page))),
            Self::Committed(reply, offsets) => drop(reply.send(Ok(offsets))),
            Self::ShareOffsets(reply, offsets) => drop(reply.send(Ok(offsets))),
        }
    }
}

impl Rejectable for DeferredResponse {
    fn reject(self, rejection: &ApiError) {
        let rejection = rejection.clone();
        match self {
            Self::Command(reply, _) => drop(reply.send(Err(rejection))),
            Self::List(reply, _) => drop(reply.send(Err(rejection))),
            Self::CommittedPage(reply, _) => drop(reply.send(Err(rejection))),
            Self::Committed(reply, _) => drop(reply.send(Err(rejection))),
            Self::ShareOffsets(reply, _) => drop(reply.send(Err(rejection))),
        }
    }
}
