//! Limits the bytes per second that several readers take together.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use corelog_config::ByteSize;
use tokio::time::Instant;

/// Unused time that counts towards the next read, so that reading and waiting overlap.
const BURST: Duration = Duration::from_millis(50);

pub(crate) struct RateLimiter {
    bytes_per_second: u64,
    /// When the bytes read so far are within the rate.
    due: Mutex<Instant>,
}

impl RateLimiter {
    pub(crate) fn new(bytes_per_second: u64) -> Self {
        assert!(bytes_per_second > 0);
        Self {
            bytes_per_second,
            due: Mutex::new(Instant::now()),
        }
    }

    /// Counts bytes that were read. Returns when their reader may continue.
    pub(crate) fn charge(&self, bytes: usize, now: Instant) -> Instant {
        let cost = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        let mut due = self.due.lock().unwrap_or_else(PoisonError::into_inner);
        *due = (*due).max(now - BURST) + cost;
        *due
    }
}

/// Parses a rate of the command line.
pub fn byte_rate(text: &str) -> Result<u64, &'static str> {
    let bytes = ByteSize::parse(text.strip_suffix("/s").unwrap_or(text));
    let rate = bytes.filter(|it| *it > 0).map(i64::unsigned_abs);
    rate.ok_or("expected bytes per second above 0, as in 64MiB")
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
