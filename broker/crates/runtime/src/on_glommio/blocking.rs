//! Runs calls on glommio's blocking thread, and drains them at shutdown.
//!
//! In glommio 0.9 that thread panics, aborting the broker, if it completes a call after its
//! executor has exited. So the executor first waits for the calls in flight.

use std::cell::Cell;
use std::future::Future;
use std::io;

use super::gate::gated;

/// Bounds the drain if some task keeps making calls. All essential work has been awaited by then.
const LAST_CALLS: usize = 10_000;

thread_local! {
    static UNDER_WAY: Cell<usize> = const { Cell::new(0) };
}

/// Runs a blocking call. Dropping the future does not cancel it.
pub(crate) async fn blocking<T: Send + 'static>(
    call: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    counted(gated(glommio::executor().spawn_blocking(call))).await
}

/// Counts an operation that uses the blocking thread while it is in flight.
pub(super) async fn counted<F: Future>(operation: F) -> F::Output {
    struct UnderWay;
    impl Drop for UnderWay {
        fn drop(&mut self) {
            UNDER_WAY.set(UNDER_WAY.get() - 1);
        }
    }
    UNDER_WAY.set(UNDER_WAY.get() + 1);
    let _under_way = UnderWay;
    operation.await
}

/// Waits until the blocking thread is idle. Call right before the executor exits.
///
/// The single thread runs calls in order, so a no-op acts as a barrier. The counter reveals calls
/// made in the meantime.
pub(crate) async fn settle() {
    for _ in 0..LAST_CALLS {
        gated(glommio::executor().spawn_blocking(|| ())).await;
        if UNDER_WAY.get() == 0 {
            return;
        }
    }
}
