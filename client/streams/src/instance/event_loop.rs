//! Runs a thread's main future beside its runtime, not in it.
//!
//! Tokio's `block_on` and `blocking_send` panic within a runtime, and that future calls the
//! program's closures. The runtime's tasks, timers and sockets are served whenever it waits.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;
use tokio::runtime::Runtime;

pub(super) fn run<T>(runtime: &Runtime, future: impl Future<Output = T>) -> T {
    let _runtime = runtime.enter();
    let signal = Arc::new(Signal::default());
    let waker = Waker::from(Arc::clone(&signal));
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        runtime.block_on(signal.wait());
    }
}

#[derive(Default)]
struct Signal {
    is_woken: AtomicBool,
    waiter: AtomicWaker,
}

impl Signal {
    async fn wait(&self) {
        // A future that yields has woken itself, and the runtime must still get its turn.
        if self.is_woken.load(Ordering::Acquire) {
            tokio::task::yield_now().await;
        }
        poll_fn(|context| {
            self.waiter.register(context.waker());
            match self.is_woken.swap(false, Ordering::AcqRel) {
                true => Poll::Ready(()),
                false => Poll::Pending,
            }
        })
        .await;
        // Waking it would cost a system call.
        self.waiter.take();
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.waiter.wake();
    }
}
