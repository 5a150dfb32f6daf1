//! A fetch that waits for `min_bytes`.

use corelog_runtime::{Instant, oneshot};

use super::PartitionInner;
use super::replica::{DelayedFetchId, FetchCondition};

/// Waits until `more` is satisfied, the deadline passes or the partition closes. Returns
/// immediately at the limit on delayed fetches. Cancel-safe.
pub(super) async fn wait(inner: &PartitionInner, more: FetchCondition, deadline: Instant) {
    let (wake, woken) = oneshot::channel();
    let (ticket, timer_is_late) = {
        let mut replica = inner.replica.borrow_mut();
        let timer_set_to = replica.earliest_deadline();
        let ticket = replica.wait_for(more, deadline, wake);
        (ticket, timer_set_to.is_none_or(|set_to| deadline < set_to))
    };
    let Some(ticket) = ticket else {
        return;
    };
    if timer_is_late {
        inner.waker.wake();
    }
    let mut place = DelayedFetchGuard {
        inner,
        ticket: Some(ticket),
    };
    // An error means that the replica was dropped, which also ends the wait.
    let _ = woken.await;
    place.ticket = None;
}

struct DelayedFetchGuard<'a> {
    inner: &'a PartitionInner,
    ticket: Option<DelayedFetchId>,
}

impl Drop for DelayedFetchGuard<'_> {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            self.inner.replica.borrow_mut().forget_fetch(ticket);
        }
    }
}
