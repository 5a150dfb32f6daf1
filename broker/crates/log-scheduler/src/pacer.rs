//! Spreads work evenly at the rate that it needs, which takes no estimate of the device.

use std::cell::Cell;

use corelog_runtime::{RateLimiter, Semaphore, now, sleep};

use super::{BURST, LONGEST_SLEEP};

/// Paces one kind of work on one shard. Its users are served in order.
pub struct Pacer {
    first: Semaphore,
    limiter: RateLimiter,
    /// The rate at which the limiter's debt is counted.
    rate: Cell<f64>,
}

impl Default for Pacer {
    fn default() -> Self {
        Self {
            first: Semaphore::new(1),
            limiter: RateLimiter::default(),
            rate: Cell::new(0.0),
        }
    }
}

impl Pacer {
    /// Waits until the earlier amounts are within the rate, and charges `amount`. The rate may change
    /// meanwhile: an infinite one ends the wait, and zero prolongs it.
    pub async fn wait(&self, amount: u64, per_second: impl Fn() -> f64) {
        let _first = self.first.acquire(1).await;
        loop {
            let (rate, now) = (per_second(), now());
            let mut pause = LONGEST_SLEEP;
            if rate > 0.0 {
                self.limiter.change_rate(self.rate.replace(rate), rate, now);
                pause = pause.min(self.limiter.debt(now));
            }
            if pause.is_zero() {
                self.limiter
                    .reserve(RateLimiter::cost(amount, rate), BURST, now);
                return;
            }
            sleep(pause).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use corelog_runtime::Simulator;

    use super::*;

    #[test]
    fn work_is_spread_evenly_even_after_a_rest() {
        Simulator::new(1).run(async {
            let pacer = Pacer::default();
            sleep(Duration::from_secs(60)).await;
            let began = now();
            for step in 0..20 {
                pacer.wait(50, || 1000.0).await;
                assert!(began.elapsed().as_millis().abs_diff(50 * step) <= 5);
            }
        });
    }

    #[test]
    fn a_wait_ends_when_the_work_becomes_urgent() {
        for slow in [0.0, 1.0] {
            Simulator::new(1).run(async {
                let (pacer, began) = (Pacer::default(), now());
                pacer.wait(1000, || 1.0).await;
                let rate = || match began.elapsed().as_secs() {
                    0 => slow,
                    _ => f64::INFINITY,
                };
                pacer.wait(1000, rate).await;
                assert!((1000..1020).contains(&began.elapsed().as_millis()));
            });
        }
    }
}
