//! Fetches of a consumer that is caught up: its position is valid, and nothing is readable there.
//!
//! That holds for most partitions of a large fetch, so they are served without reading the log or
//! the clock. Every other case, including all errors, is left to `reading`.

use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use corelog_runtime::{Instant, oneshot};

use super::leader_lease::LeaseState;
use super::replica::{DelayedFetchId, FetchCondition, ReadDecision, ReadRequest};
use super::request::{FetchCommand, FetchOutcome, Fetched, Outcome};
use super::{Partition, ReadFrom, delayed_fetch};

impl Partition {
    /// The empty result of a fetch that does not wait; `None` unless the consumer is caught up.
    #[doc(hidden)]
    pub fn fetch_if_caught_up(
        &self,
        source: ReadFrom,
        command: &FetchCommand,
        now: Instant,
    ) -> Option<FetchOutcome> {
        self.condition_if_caught_up(source, command, now)?;
        self.inner.metrics.fetch_requests.add(1);
        Some(Outcome::ok(Fetched::default(), self.offsets()))
    }

    /// Starts waiting for the command's `min_bytes`. `None` unless the consumer is caught up, and
    /// at the limit on delayed fetches.
    #[doc(hidden)]
    pub fn wait_if_caught_up(
        self: Rc<Self>,
        source: ReadFrom,
        command: &FetchCommand,
        now: Instant,
    ) -> Option<FetchWaiter> {
        let more = self.condition_if_caught_up(source, command, now)?;
        let more = more.bytes(command.min_bytes as u64);
        let (ticket, woken) = delayed_fetch::register(&self.inner, more, command.deadline)?;
        self.inner.metrics.fetch_requests.add(1);
        Some(FetchWaiter {
            partition: self,
            ticket: Some(ticket),
            woken,
        })
    }

    pub(super) fn condition_if_caught_up(
        &self,
        source: ReadFrom,
        command: &FetchCommand,
        now: Instant,
    ) -> Option<FetchCondition> {
        let inner = &self.inner;
        let request = ReadRequest {
            leader_epoch: command.leader_epoch,
            last_fetched_epoch: command.last_fetched_epoch,
            fetch_offset: command.fetch_offset,
            isolation: command.isolation,
        };
        let end_of = |epoch| inner.with_leader_epochs(|epochs| epochs.end_of(epoch));
        let decision = match source {
            ReadFrom::Leader => inner.replica.borrow().check_read(request, end_of),
            ReadFrom::AnyReplica => inner.replica.borrow().check_follower_read(request, end_of),
        };
        let Ok(ReadDecision::Read { until, more }) = decision else {
            return None;
        };
        (until == command.fetch_offset && inner.lease_state_at(|| now) != LeaseState::Expired)
            .then_some(more)
    }
}

/// Resolves when a partition is worth fetching again: records became readable, the deadline passed,
/// its role changed or it closed. Dropping it ends the wait.
#[must_use = "futures do nothing unless awaited"]
#[non_exhaustive]
pub struct FetchWaiter {
    partition: Rc<Partition>,
    ticket: Option<DelayedFetchId>,
    woken: oneshot::Receiver<()>,
}

impl Future for FetchWaiter {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        // A dropped sender also ends the wait.
        let _ = ready!(Pin::new(&mut self.woken).poll(context));
        self.ticket = None;
        Poll::Ready(())
    }
}

impl Drop for FetchWaiter {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            let replica = &self.partition.inner.replica;
            replica.borrow_mut().forget_fetch(ticket);
        }
    }
}
