//! The future of a routed produce, and its backpressure signal.

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use corelog_protocol::ErrorCode;
use corelog_protocol::RouteHint;
use corelog_replica::partition::{CrowdedPartition, Outcome, ProduceOutcome, SubmittedProduce};
use corelog_types::Refusal;

use super::forwarder::{Forwarded, Forwarder};

/// Resolves to one partition's response. The produce's order was fixed when
/// [`super::Router::produce`] returned; dropping this does not cancel it.
#[must_use = "a connection has to answer, or at least to mind `room`"]
pub struct PendingProduce(State);

enum State {
    Answered(Option<Box<ProduceOutcome>>),
    Here(SubmittedProduce),
    Forwarded {
        answer: Forwarded<ProduceOutcome>,
        hint: RouteHint,
    },
}

impl PendingProduce {
    pub(super) fn refused(refusal: Refusal) -> Self {
        Self::answered(Outcome::refused(refusal, None))
    }

    pub(super) fn answered(outcome: ProduceOutcome) -> Self {
        Self(State::Answered(Some(Box::new(outcome))))
    }

    pub(super) fn here(produce: SubmittedProduce) -> Self {
        Self(State::Here(produce))
    }

    pub(super) fn forwarded(answer: Forwarded<ProduceOutcome>, hint: RouteHint) -> Self {
        Self(State::Forwarded { answer, hint })
    }

    /// Returns `Some` if the partition's mailbox or the forwarder is full. The connection must then
    /// read no further request until [`Crowded::room`] resolves. This pushes back on the producer
    /// and bounds the memory of queued requests.
    #[inline]
    pub fn crowded(&self) -> Option<Crowded> {
        match &self.0 {
            State::Here(produce) => produce.crowded().map(|full| Crowded(Full::Partition(full))),
            State::Forwarded { answer, .. } if answer.forwarder().is_full() => {
                Some(Crowded(Full::Forwarder(Rc::clone(answer.forwarder()))))
            }
            State::Answered(_) | State::Forwarded { .. } => None,
        }
    }
}

/// A full queue that a connection must wait for before reading more requests.
pub struct Crowded(Full);

enum Full {
    Partition(CrowdedPartition),
    Forwarder(Rc<Forwarder>),
}

impl Crowded {
    /// Waits until the queue has capacity again.
    pub async fn room(&self) {
        match &self.0 {
            Full::Partition(partition) => partition.room().await,
            Full::Forwarder(forwarder) => forwarder.room().await,
        }
    }
}

impl Future for PendingProduce {
    type Output = ProduceOutcome;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<ProduceOutcome> {
        match &mut self.0 {
            State::Answered(outcome) => {
                Poll::Ready(*outcome.take().expect("polled after it was done"))
            }
            State::Here(produce) => Pin::new(produce).poll(context),
            State::Forwarded { answer, hint } => {
                let hint = *hint;
                Pin::new(answer)
                    .poll(context)
                    .map(|outcome| hinted(outcome, hint))
            }
        }
    }
}

/// Adds a routing hint for the owning shard to a forwarded response.
pub(super) fn hinted<T>(outcome: Option<Outcome<T>>, hint: RouteHint) -> Outcome<T> {
    let mut outcome = outcome.unwrap_or_else(|| Outcome::refused(shard_gone(), None));
    // With this error the other shard has already set a leader hint, if there is a leader.
    if outcome.error_code() != ErrorCode::NotLeaderOrFollower {
        outcome.hint = Some(hint);
    }
    outcome
}

fn shard_gone() -> Refusal {
    Refusal::new(
        ErrorCode::NotLeaderOrFollower,
        "the shard that owns the partition is stopping",
    )
}
