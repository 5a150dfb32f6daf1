//! Runs calls on glommio's blocking thread, and drains them at shutdown.
//!
//! In glommio 0.9 that thread panics, aborting the broker, if it completes a call after its
//! executor has exited. So the executor first waits for the calls in flight.

use std::cell::Cell;
use std::future::Future;
use std::io;

use super::gate::gated;

/// Bounds the drain if some task keeps making calls. All essential work has been awaited by then.
const DRAIN_ATTEMPTS_MAX: usize = 10_000;

thread_local! {
    static IN_FLIGHT: Cell<usize> = const { Cell::new(0) };
}

/// Runs a blocking call. Dropping the future does not cancel it.
pub(crate) async fn blocking<T: Send + 'static>(
    call: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    counted(gated(glommio::executor().spawn_blocking(call))).await
}

/// Counts an operation that uses the blocking thread while it is in flight.
pub(super) async fn counted<F: Future>(operation: F) -> F::Output {
    struct InFlight;
    impl Drop for InFlight {
        fn drop(&mut self) {
            IN_FLIGHT.set(IN_FLIGHT.get() - 1);
        }
    }
    IN_FLIGHT.set(IN_FLIGHT.get() + 1);
    let _in_flight = InFlight;
    operation.await
}

/// Waits until the blocking thread is idle. Call right before the executor exits.
///
/// The single thread runs calls in order, so a no-op acts as a barrier. The counter reveals calls
/// made in the meantime.
pub(crate) async fn drain() {
    for _ in 0..DRAIN_ATTEMPTS_MAX {
        gated(glommio::executor().spawn_blocking(|| ())).await;
        if IN_FLIGHT.get() == 0 {
            return;
        }
    }
}
