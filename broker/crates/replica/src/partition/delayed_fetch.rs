//! A fetch that waits for `min_bytes`.

use corelog_runtime::{Instant, oneshot};

use super::PartitionInner;
use super::replica::{DelayedFetchId, FetchCondition};

/// Waits until `more` is satisfied, the deadline passes or the partition closes. Returns
/// immediately at the limit on delayed fetches. Cancel-safe.
pub(super) async fn wait(inner: &PartitionInner, more: FetchCondition, deadline: Instant) {
    let Some((ticket, woken)) = register(inner, more, deadline) else {
        return;
    };
    let mut place = DelayedFetchGuard {
        inner,
        ticket: Some(ticket),
    };
    // An error means that the replica was dropped, which also ends the wait.
    let _ = woken.await;
    place.ticket = None;
}

/// `None` if `more` is already satisfied, or at the limit on delayed fetches. A caller that stops
/// waiting must call `Replica::forget_fetch`.
pub(super) fn register(
    inner: &PartitionInner,
    more: FetchCondition,
    deadline: Instant,
) -> Option<(DelayedFetchId, oneshot::Receiver<()>)> {
    let (wake, woken) = oneshot::channel();
    let timer_set_to = inner.replica.borrow().earliest_deadline();
    let ticket = inner.replica.borrow_mut().wait_for(more, deadline, wake)?;
    if timer_set_to.is_none_or(|set_to| deadline < set_to) {
        inner.waker.wake();
    }
    Some((ticket, woken))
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
