//! Shields glommio's I/O futures from spurious polls.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;

/// Whether the I/O was woken since it was last polled, and the task that waits for it.
struct Gate {
    woken: AtomicBool,
    task: AtomicWaker,
}

impl Wake for Gate {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.woken.store(true, Ordering::Release);
        self.task.wake();
    }
}

/// Polls `io` only after it was woken. A pending glommio operation stores another waker on every
/// poll, and panics at 32,768. A task that selects over an fsync and a message queue would reach
/// that during a disk stall.
pub(crate) async fn gated<F: Future>(io: F) -> F::Output {
    let mut io = pin!(io);
    let gate = Arc::new(Gate {
        woken: AtomicBool::new(true),
        task: AtomicWaker::new(),
    });
    let waker = Waker::from(Arc::clone(&gate));
    poll_fn(|context| {
        gate.task.register(context.waker());
        if !gate.woken.swap(false, Ordering::Acquire) {
            return Poll::Pending;
        }
        io.as_mut().poll(&mut Context::from_waker(&waker))
    })
    .await
}
