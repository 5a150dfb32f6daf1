//! A limit in bytes per second that shards share without a lock.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use corelog_runtime::Instant;

/// Serves its users in the order in which they spend, so each gets what the others leave. Idle time
/// earns no credit.
#[derive(Debug)]
pub struct RateLimit {
    bytes_per_second: u64,
    origin: Instant,
    /// When the bytes so far are within the limit, in nanoseconds after `origin`.
    paid_at: AtomicU64,
}

impl RateLimit {
    pub fn new(bytes_per_second: u64, now: Instant) -> Self {
        Self {
            bytes_per_second: bytes_per_second.max(1),
            origin: now,
            paid_at: AtomicU64::new(0),
        }
    }

    /// Counts `bytes`. Returns when they are within the limit.
    #[doc(hidden)]
    pub fn spend(&self, bytes: u64, now: Instant) -> Instant {
        let saturate = |nanos: u128| u64::try_from(nanos).unwrap_or(u64::MAX);
        let cost = saturate(u128::from(bytes) * 1_000_000_000 / u128::from(self.bytes_per_second));
        let now = saturate((now - self.origin).as_nanos());
        let after = |paid_at: u64| paid_at.max(now).saturating_add(cost);
        let (Ok(before) | Err(before)) =
            self.paid_at
                .fetch_update(Ordering::Relaxed, Ordering::Relaxed, |it| Some(after(it)));
        self.origin + Duration::from_nanos(after(before))
    }
}
