//! Holds one of a connection's in-flight produces outside its `FuturesUnordered`.
//!
//! That set allocates for each future, and runs the sender twice before a lone request can finish:
//! to poll it for the first time, and again because the set yields once it has polled all its
//! futures. A produce in the slot wakes the sender only when a partition has responded.
//!
//! The slot is polled whenever the sender runs, so it suits only futures that are cheap to poll.

use std::cell::RefCell;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::future::MaybeDone;

use super::wake::WakeSlot;

pub(super) struct ProduceSlot<F: Future>(RefCell<Pin<Box<MaybeDone<F>>>>);

impl<F: Future> Default for ProduceSlot<F> {
    fn default() -> Self {
        Self(RefCell::new(Box::pin(MaybeDone::Gone)))
    }
}

impl<F: Future> ProduceSlot<F> {
    pub(super) fn is_occupied(&self) -> bool {
        !matches!(**self.0.borrow(), MaybeDone::Gone)
    }

    /// Stores `produce` and polls it on the sender's behalf. A sender that is not parked will poll
    /// it before it next waits for a request.
    pub(super) fn insert(&self, produce: F, sender: &WakeSlot) {
        assert!(!self.is_occupied(), "the slot holds one produce");
        let mut slot = self.0.borrow_mut();
        slot.set(MaybeDone::Future(produce));
        if let Some(waker) = sender.waker() {
            let mut context = Context::from_waker(&waker);
            if slot.as_mut().poll(&mut context).is_ready() {
                sender.wake();
            }
        }
    }

    /// Takes the produce's result; `None` if the slot is empty.
    pub(super) fn poll_take(&self, context: &mut Context<'_>) -> Poll<Option<F::Output>> {
        if !self.is_occupied() {
            return Poll::Ready(None);
        }
        let mut slot = self.0.borrow_mut();
        ready!(slot.as_mut().poll(context));
        Poll::Ready(slot.as_mut().take_output())
    }

    pub(super) fn clear(&self) {
        self.0.borrow_mut().set(MaybeDone::Gone);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Wake, Waker};

    use corelog_runtime::oneshot;

    use super::*;

    #[derive(Default)]
    struct WakeCount(AtomicUsize);

    impl Wake for WakeCount {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn the_sender_is_woken_once_for_each_result() {
        let wakes = Arc::new(WakeCount::default());
        let waker = Waker::from(Arc::clone(&wakes));
        let mut context = Context::from_waker(&waker);
        let sender = WakeSlot::default();
        sender.park(&context);
        let slot = ProduceSlot::<oneshot::Receiver<u8>>::default();

        let (reply, pending) = oneshot::channel();
        slot.insert(pending, &sender);
        assert_eq!(wakes.0.load(Ordering::Relaxed), 0);
        reply.send(1).expect("the slot holds the receiver");
        assert_eq!(wakes.0.load(Ordering::Relaxed), 1);
        let taken = slot.poll_take(&mut context);
        assert!(matches!(taken, Poll::Ready(Some(Ok(1)))));

        let (reply, completed) = oneshot::channel();
        reply.send(2).expect("the receiver exists");
        slot.insert(completed, &sender);
        assert_eq!(wakes.0.load(Ordering::Relaxed), 2);
        let taken = slot.poll_take(&mut context);
        assert!(matches!(taken, Poll::Ready(Some(Ok(2)))));
        assert!(!slot.is_occupied());
    }
}
