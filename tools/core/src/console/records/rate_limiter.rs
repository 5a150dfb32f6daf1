//! Limits the bytes that all searches together read from the brokers.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// Unused time that counts towards the next read, so that reading and waiting overlap.
const BURST: Duration = Duration::from_millis(50);

pub(super) struct RateLimiter {
    bytes_per_second: u64,
    /// When the bytes read so far are within the rate.
    due: Mutex<Instant>,
}

impl RateLimiter {
    pub(super) fn new(bytes_per_second: u64) -> Self {
        assert!(bytes_per_second > 0);
        Self {
            bytes_per_second,
            due: Mutex::new(Instant::now()),
        }
    }

    /// Counts bytes that were read. Returns when their reader may continue.
    pub(super) fn charge(&self, bytes: usize, now: Instant) -> Instant {
        let cost = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        let mut due = self.due.lock().unwrap_or_else(PoisonError::into_inner);
        *due = (*due).max(now - BURST) + cost;
        *due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readers_share_the_rate_and_save_up_only_a_burst() {
        let limiter = RateLimiter::new(1000);
        let now = Instant::now() + Duration::from_secs(3600);
        assert_eq!(
            limiter.charge(1000, now) + BURST - now,
            Duration::from_secs(1)
        );
        assert_eq!(
            limiter.charge(2000, now) + BURST - now,
            Duration::from_secs(3)
        );
    }
}
