//! A barrier at which clients wait before timing starts.
//!
//! A client's first record is slow (half a second with librdkafka). Timing starts once every client
//! has delivered one, so that client startup is not measured.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use corelog_testbed::interrupt;

/// Poll interval.
const STEP: Duration = Duration::from_millis(1);

pub struct StartBarrier<'a> {
    /// Clients that are not ready yet, each holding a [`BarrierGuard`].
    awaited: AtomicUsize,
    started: OnceLock<Instant>,
    /// Done once, right before the start.
    at_start: &'a (dyn Fn() + Sync),
}

impl<'a> StartBarrier<'a> {
    pub fn new(clients: usize, at_start: &'a (dyn Fn() + Sync)) -> Self {
        Self {
            awaited: AtomicUsize::new(clients),
            started: OnceLock::new(),
            at_start,
        }
    }

    /// One client's guard. Take it before anything in the client can fail.
    pub(crate) fn place(&self) -> BarrierGuard<'_> {
        BarrierGuard(self)
    }

    /// `None` before the start.
    pub fn started(&self) -> Option<Instant> {
        self.started.get().copied()
    }
}

/// Dropping it, also on error, stops the barrier from waiting for this client.
pub(crate) struct BarrierGuard<'a>(&'a StartBarrier<'a>);

impl BarrierGuard<'_> {
    /// Waits for all other clients and returns the start time.
    pub(crate) async fn ready(self) -> Instant {
        let line = self.0;
        drop(self);
        while line.awaited.load(Ordering::Acquire) > 0 && !interrupt::requested() {
            tokio::time::sleep(STEP).await;
        }
        *line.started.get_or_init(|| {
            (line.at_start)();
            Instant::now()
        })
    }
}

impl Drop for BarrierGuard<'_> {
    fn drop(&mut self) {
        self.0.awaited.fetch_sub(1, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn all_start_at_once_when_the_last_is_ready_or_has_failed() {
        let looks = AtomicUsize::new(0);
        let look = || {
            looks.fetch_add(1, Ordering::Relaxed);
        };
        let line = StartBarrier::new(3, &look);
        let (first, second, failing) = (line.place(), line.place(), line.place());
        let late = async {
            tokio::task::yield_now().await;
            assert_eq!(line.started(), None);
            drop(failing);
            second.ready().await
        };
        let (first, second) = tokio::join!(first.ready(), late);
        assert_eq!((first, Some(first)), (second, line.started()));
        assert_eq!(looks.into_inner(), 1);
    }
}
