//! Throttles background I/O: a limit in bytes per second, plus small steps with pauses while the
//! shard is appending.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use corelog_runtime::{Instant, now, sleep, sleep_until};

use crate::resources::{AppendRate, RateLimit};

/// Shorter delays accumulate, because timers are coarser than this.
const SHORTEST_SLEEP: Duration = Duration::from_millis(2);

/// Longer sleeps are split, to check for cancellation in between.
const LONGEST_SLEEP: Duration = Duration::from_millis(20);

/// The I/O size while the shard is appending: an append's fsync queues behind I/O in flight.
const SMALL_STEP: usize = 64 << 10;

/// The pause after a small step. With both, the measured p99 of a durable append is less than twice
/// that without compaction; with 512 KiB steps and no pause it is five times.
const PAUSE: Duration = Duration::from_millis(1);

/// Pauses never slow I/O below this multiple of the append rate. New data is read twice and written
/// once, and the clean section costs as much again.
const APPEND_RATE_FACTOR: f64 = 6.0;

/// The shard counts as appending for this long after an append.
const APPEND_GAP: Duration = Duration::from_millis(50);

/// A rate limiter for background I/O.
pub struct Throttler {
    limit: RefCell<Option<Arc<RateLimit>>>,
    appends: Cell<Appends>,
    rate: AppendRate,
    last_spent_at: Cell<Option<Instant>>,
}

/// The last observed total of the shard's appended bytes.
#[derive(Default, Clone, Copy)]
struct Appends {
    bytes: u64,
    /// When the total last grew.
    at: Option<Instant>,
}

impl Throttler {
    pub fn new(bytes_per_second: Option<u64>) -> Throttler {
        let limit = bytes_per_second.map(|rate| Arc::new(RateLimit::new(rate, now())));
        Throttler {
            limit: RefCell::new(limit),
            appends: Cell::default(),
            rate: AppendRate::default(),
            last_spent_at: Cell::new(None),
        }
    }

    pub(super) fn set_limit(&self, limit: Arc<RateLimit>) {
        self.limit.replace(Some(limit));
    }

    /// The size of the next read or write, at most `largest`. `appended` is the shard's total of
    /// appended bytes.
    pub fn step(&self, largest: usize, appended: u64) -> usize {
        match self.yields_to_appends(appended) {
            true => largest.min(SMALL_STEP),
            false => largest,
        }
    }

    fn yields_to_appends(&self, appended: u64) -> bool {
        let mut appends = self.appends.get();
        if appended != appends.bytes {
            appends = Appends {
                bytes: appended,
                at: Some(now()),
            };
            self.appends.set(appends);
        }
        appends.at.is_some_and(|at| now() - at < APPEND_GAP)
    }

    /// Waits until `bytes` more are within the rate limit, or until `is_over`. Idle time earns no
    /// credit.
    pub async fn spend(&self, bytes: u64, appended: u64, is_over: impl Fn() -> bool) {
        if self.yields_to_appends(appended) {
            sleep(self.pause_after(bytes, appended)).await;
        }
        self.last_spent_at.set(Some(now()));
        let paid_at = self
            .limit
            .borrow()
            .as_ref()
            .map(|it| it.spend(bytes, now()));
        let Some(paid_at) = paid_at else {
            return;
        };
        if paid_at - now() < SHORTEST_SLEEP {
            return;
        }
        while now() < paid_at && !is_over() {
            sleep_until(paid_at.min(now() + LONGEST_SLEEP)).await;
        }
    }

    /// [`PAUSE`] for a full small step and proportionally less for a shorter one, reduced as needed
    /// to sustain [`APPEND_RATE_FACTOR`].
    fn pause_after(&self, bytes: u64, appended: u64) -> Duration {
        let pause = PAUSE.mul_f64((bytes as f64 / SMALL_STEP as f64).min(1.0));
        let allowed = self.rate.time_for(bytes, APPEND_RATE_FACTOR, appended);
        let taken = self
            .last_spent_at
            .get()
            .map_or(Duration::ZERO, |at| now() - at);
        pause.min(allowed.saturating_sub(taken))
    }
}

#[cfg(test)]
mod tests {
    use corelog_runtime::Simulator;

    use super::*;

    #[test]
    fn bytes_are_throttled_to_the_limit() {
        let mut simulator = Simulator::new(1);
        simulator.run(async {
            let throttler = Throttler::new(Some(1 << 20));
            let start = now();
            for _ in 0..64 {
                throttler.spend(64 << 10, 0, || false).await;
            }
            let took = now() - start;
            let expected = Duration::from_secs(4);
            assert!(took >= expected - SHORTEST_SLEEP, "{took:?}");
            assert!(took <= expected + expected / 10, "{took:?}");
        });
    }

    #[test]
    fn a_shared_limit_goes_to_those_who_use_it() {
        for busy in [1, 2, 32] {
            let took = Simulator::new(1).run(async move {
                let (limit, start) = (Arc::new(RateLimit::new(1 << 20, now())), now());
                let shards = (0..busy).map(async |_| {
                    let throttler = Throttler::new(None);
                    throttler.set_limit(Arc::clone(&limit));
                    for _ in 0..64 / busy {
                        throttler.spend(64 << 10, 0, || false).await;
                    }
                });
                futures_util::future::join_all(shards).await;
                start.elapsed().as_secs_f64()
            });
            assert!((3.9..4.4).contains(&took), "{busy} shards: {took} s");
        }
    }

    #[test]
    fn steps_are_small_while_records_are_appended() {
        const LARGE: usize = 1 << 20;
        let mut simulator = Simulator::new(1);
        simulator.run(async {
            let throttler = Throttler::new(None);
            assert_eq!(throttler.step(LARGE, 0), LARGE);
            assert_eq!(throttler.step(LARGE, 1), SMALL_STEP);
            assert_eq!(
                throttler.step(LARGE, 1),
                SMALL_STEP,
                "the append was just now"
            );
            assert_eq!(throttler.step(4096, 2), 4096);
            sleep_until(now() + APPEND_GAP).await;
            assert_eq!(throttler.step(LARGE, 2), LARGE);
        });
    }

    #[test]
    fn few_appends_are_given_way_and_many_do_not_outrun_compaction() {
        let mut simulator = Simulator::new(1);
        simulator.run(async {
            let step = SMALL_STEP as u64;
            let work = Duration::from_micros(200);
            // In groups of 20 ms, as under load.
            let few = (PAUSE + work).as_secs_f64();
            let many = step as f64 / (50e6 * APPEND_RATE_FACTOR);
            for (group, expected) in [(1000, few), (1_000_000, many)] {
                let (throttler, mut appended, mut spent) = (Throttler::new(None), 0, 0);
                let start = now();
                let mut counted_from = start;
                while now() - start < Duration::from_secs(2) {
                    sleep(work).await;
                    let groups = (now() - start).as_millis() as u64 / 20;
                    appended = group * groups;
                    throttler.spend(step, appended, || false).await;
                    spent += 1;
                    if now() - start < Duration::from_millis(500) {
                        (counted_from, spent) = (now(), 0);
                    }
                }
                let each = (now() - counted_from).as_secs_f64() / f64::from(spent);
                assert!(
                    (each / expected - 1.0).abs() < 0.15,
                    "{each} for {expected}"
                );
                assert!(appended > 0);
            }
        });
    }

    #[test]
    fn without_a_bound_nothing_waits() {
        let mut simulator = Simulator::new(1);
        simulator.run(async {
            let start = now();
            Throttler::new(None).spend(u64::MAX, 0, || false).await;
            assert_eq!(now(), start);
        });
    }

    #[test]
    fn a_long_wait_ends_soon_after_its_reason_does() {
        let mut simulator = Simulator::new(1);
        simulator.run(async {
            let (throttler, start) = (Throttler::new(Some(1)), now());
            let is_over = || now() - start >= Duration::from_secs(1);
            throttler.spend(1000, 0, is_over).await;
            assert!(now() - start <= Duration::from_secs(1) + LONGEST_SLEEP);
        });
    }
}
