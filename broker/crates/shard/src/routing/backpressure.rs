//! Makes a connection wait while the queue that its produce went to is full, and adds a hint that
//! names the owning shard to the response of a forwarded request.

use std::rc::Rc;

use corelog_protocol::ErrorCode;
use corelog_protocol::RouteHint;
use corelog_replica::partition::{FullMailbox, Outcome};
use corelog_types::ApiError;

use crate::state::ShardState;
use crate::threads::forwarder::Forwarder;

/// A full queue that a connection must wait for before reading more requests.
pub struct Backpressure(Full);

enum Full {
    Partition(FullMailbox),
    Forwarder(Rc<Forwarder>),
    ProduceForwarding(Rc<ShardState>),
    HeldProduces(Rc<ShardState>),
}

impl Backpressure {
    pub(crate) fn of_mailbox(mailbox: FullMailbox) -> Self {
        Self(Full::Partition(mailbox))
    }

    pub(crate) fn of_forwarder(forwarder: Rc<Forwarder>) -> Self {
        Self(Full::Forwarder(forwarder))
    }

    pub(crate) fn of_produce_forwarding(shard: Rc<ShardState>) -> Self {
        Self(Full::ProduceForwarding(shard))
    }

    pub(crate) fn of_held_produces(shard: Rc<ShardState>) -> Self {
        Self(Full::HeldProduces(shard))
    }

    /// Waits until the queue has capacity again.
    pub async fn wait_for_capacity(&self) {
        match &self.0 {
            Full::Partition(partition) => partition.wait_for_capacity().await,
            Full::Forwarder(forwarder) => forwarder.wait_for_capacity().await,
            Full::ProduceForwarding(shard) => shard.produce_forwarding.wait_for_capacity().await,
            Full::HeldProduces(shard) => shard.moves.held.wait_for_capacity().await,
        }
    }
}

/// Adds a routing hint for the owning shard to a forwarded response.
pub(crate) fn with_route_hint<T>(outcome: Option<Outcome<T>>, hint: RouteHint) -> Outcome<T> {
    let mut outcome = outcome.unwrap_or_else(|| Outcome::rejected(shard_gone(), None));
    // With this error the other shard has already set a leader hint, if there is a leader.
    let names_leader = outcome.error_code() == ErrorCode::NotLeaderOrFollower;
    let is_from_other_broker =
        outcome.result.is_ok() && outcome.marks.is_none() && outcome.hint.is_some();
    if !names_leader && !is_from_other_broker {
        outcome.hint = Some(hint);
    }
    outcome
}

fn shard_gone() -> ApiError {
    ApiError::new(
        ErrorCode::NotLeaderOrFollower,
        "the shard that owns the partition is stopping",
    )
}
