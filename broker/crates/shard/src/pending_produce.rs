//! The future of a routed produce, and its backpressure signal.

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use corelog_protocol::ErrorCode;
use corelog_protocol::RouteHint;
use corelog_replica::partition::{FullMailbox, Outcome, ProduceOutcome, SubmittedProduce};
use corelog_runtime::oneshot;
use corelog_types::ApiError;

use super::forwarder::Forwarder;

/// Resolves to one partition's response. The produce's order was fixed when
/// [`super::Router::route_produce`] returned; dropping this does not cancel it.
#[must_use = "the connection must respond"]
pub struct PendingProduce(State);

enum State {
    Completed(Option<Box<ProduceOutcome>>),
    Local(SubmittedProduce),
    Forwarded(oneshot::Receiver<ProduceOutcome>),
}

impl PendingProduce {
    pub fn rejected(rejection: ApiError) -> Self {
        Self::completed(Outcome::rejected(rejection, None))
    }

    pub(super) fn completed(outcome: ProduceOutcome) -> Self {
        Self(State::Completed(Some(Box::new(outcome))))
    }

    pub(super) fn local(produce: SubmittedProduce) -> Self {
        Self(State::Local(produce))
    }

    pub(super) fn forwarded(response: oneshot::Receiver<ProduceOutcome>) -> Self {
        Self(State::Forwarded(response))
    }
}

/// A full queue that a connection must wait for before reading more requests.
pub struct Backpressure(Full);

enum Full {
    Partition(FullMailbox),
    Forwarder(Rc<Forwarder>),
}

impl Backpressure {
    pub(super) fn of_mailbox(mailbox: FullMailbox) -> Self {
        Self(Full::Partition(mailbox))
    }

    pub(super) fn of_forwarder(forwarder: Rc<Forwarder>) -> Self {
        Self(Full::Forwarder(forwarder))
    }

    /// Waits until the queue has capacity again.
    pub async fn wait_for_capacity(&self) {
        match &self.0 {
            Full::Partition(partition) => partition.wait_for_capacity().await,
            Full::Forwarder(forwarder) => forwarder.wait_for_capacity().await,
        }
    }
}

impl Future for PendingProduce {
    type Output = ProduceOutcome;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<ProduceOutcome> {
        match &mut self.0 {
            State::Completed(outcome) => {
                Poll::Ready(*outcome.take().expect("polled after it was done"))
            }
            State::Local(produce) => Pin::new(produce).poll(context),
            State::Forwarded(response) => Pin::new(response)
                .poll(context)
                .map(|outcome| outcome.unwrap_or_else(|_| Outcome::rejected(shard_gone(), None))),
        }
    }
}

/// Adds a routing hint for the owning shard to a forwarded response.
pub(super) fn with_route_hint<T>(outcome: Option<Outcome<T>>, hint: RouteHint) -> Outcome<T> {
    let mut outcome = outcome.unwrap_or_else(|| Outcome::rejected(shard_gone(), None));
    // With this error the other shard has already set a leader hint, if there is a leader.
    if outcome.error_code() != ErrorCode::NotLeaderOrFollower {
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
