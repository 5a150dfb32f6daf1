//! The rate limiter of quotas, replication throttles, copies, tiered storage and the disk scheduler.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::Instant;

/// A token bucket that counts time: a use costs its size divided by the rate, so the rate may change
/// from use to use. Threads share it without a lock, and are served in the order in which they ask.
#[derive(Debug, Default)]
pub struct RateLimiter {
    /// When all uses so far are within the rate.
    paid_at: AtomicU64,
}

impl RateLimiter {
    /// The time that `amount` takes. At a rate of zero, any amount but zero takes for ever.
    #[inline]
    pub fn cost(amount: u64, per_second: f64) -> Duration {
        match amount {
            0 => Duration::ZERO,
            _ => Duration::try_from_secs_f64(amount as f64 / per_second).unwrap_or(Duration::MAX),
        }
    }

    /// Charges `cost`, and returns when the earlier uses are paid. Idle time earns a credit of up to
    /// `burst`, so the result may be that much before `now`.
    #[inline]
    pub fn reserve(&self, cost: Duration, burst: Duration, now: Instant) -> Instant {
        let start = |paid_at| Instant::from_nanos(paid_at).max(now - burst);
        let charge = |paid_at| Some((start(paid_at) + cost).as_nanos());
        let (Ok(before) | Err(before)) = self.paid_at.try_update(Relaxed, Relaxed, charge);
        start(before)
    }

    /// The time until all uses are paid.
    #[inline]
    pub fn debt(&self, now: Instant) -> Duration {
        Instant::from_nanos(self.paid_at.load(Relaxed)) - now
    }

    /// Cancels the debt beyond `most`.
    pub fn limit_debt(&self, most: Duration, now: Instant) {
        self.paid_at.fetch_min((now + most).as_nanos(), Relaxed);
    }

    /// Lets the debt that was made at the rate `old` be paid at the rate `new`.
    pub fn change_rate(&self, old: f64, new: f64, now: Instant) {
        let seconds = self.debt(now).as_secs_f64();
        if seconds > 0.0 && old != new {
            let debt = Duration::try_from_secs_f64(seconds * old / new).unwrap_or(Duration::MAX);
            self.paid_at.store((now + debt).as_nanos(), Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const START: Instant = Instant::from_nanos(100_000_000_000);

    #[test]
    fn idle_time_earns_no_more_than_the_burst() {
        let limiter = RateLimiter::default();
        let waits =
            [(); 5].map(|()| (limiter.reserve(SECOND, 2 * SECOND, START) - START).as_secs());
        assert_eq!(waits, [0, 0, 0, 1, 2]);
        assert_eq!(limiter.debt(START + SECOND), 2 * SECOND);
    }

    #[test]
    fn a_debt_follows_the_rate() {
        let limiter = RateLimiter::default();
        limiter.reserve(RateLimiter::cost(80, 10.0), Duration::ZERO, START);
        limiter.change_rate(10.0, 40.0, START);
        assert_eq!(limiter.debt(START), 2 * SECOND);
        limiter.change_rate(40.0, 0.0, START);
        assert!(limiter.debt(START) > 1_000_000 * SECOND);
        limiter.limit_debt(SECOND, START);
        assert_eq!(limiter.debt(START), SECOND);
    }
}
