//! The runtime of the futures that a program's closures make, and how to wait for one.
//!
//! A worker's own runtime stands still while a closure runs, so it cannot serve them. This one has
//! one thread for the whole process, which starts with the first task.

use std::pin::pin;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use tokio::runtime::{Builder, Handle};
use tokio::task::coop::unconstrained;

/// If the caller is in a runtime itself, tokio leaves the wake-up of a `yield_now` to that one.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) fn handle() -> &'static Handle {
    static HANDLE: LazyLock<Handle> = LazyLock::new(|| {
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("the operating system refused an event loop");
        let handle = runtime.handle().clone();
        thread::Builder::new()
            .name("streams-async".to_owned())
            .spawn(move || runtime.block_on(std::future::pending::<()>()))
            .expect("the operating system refused a thread");
        handle
    });
    &HANDLE
}

/// Waits for a future in a closure, a codec or a processor. It may use tokio's timers and sockets.
///
/// Unlike tokio's `block_on`, it also works where the thread is in a runtime: in the codec of a table
/// that is being restored, and under a [`TestDriver`](crate::TestDriver) in an asynchronous test.
///
/// The worker does nothing else meanwhile, so give the future a timeout well below
/// `transaction.timeout.ms`. For a call for each record, [`map_async`](crate::KStream::map_async) is
/// faster.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    let _runtime = handle().enter();
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut future = pin!(unconstrained(future));
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park_timeout(POLL_INTERVAL),
        }
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
