//! Measures a shard's append rate, for background work that must keep up with it.

use std::cell::Cell;
use std::time::Duration;

use corelog_runtime::{Instant, now};

/// The minimum sampling window. Groups may arrive tens of milliseconds apart.
const SPAN: Duration = Duration::from_millis(100);

/// The recent append rate in bytes per second.
#[derive(Default)]
pub(crate) struct AppendRate {
    /// The start of the current window, and the total appended by then.
    since: Cell<Option<(Instant, u64)>>,
    bytes_per_second: Cell<f64>,
}

impl AppendRate {
    /// The time that `bytes` take at `times` the append rate. `appended` is the shard's total of
    /// appended bytes.
    pub(crate) fn time_for(&self, bytes: u64, times: f64, appended: u64) -> Duration {
        self.sample(appended);
        let seconds = bytes as f64 / (self.bytes_per_second.get() * times);
        Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX)
    }

    pub(crate) fn sample(&self, appended: u64) {
        let now = now();
        let Some((since, before)) = self.since.get() else {
            self.since.set(Some((now, appended)));
            return;
        };
        let span = now - since;
        if span >= SPAN {
            let rate = (appended - before) as f64 / span.as_secs_f64();
            self.bytes_per_second.set(rate);
            self.since.set(Some((now, appended)));
        }
    }
}

#[cfg(test)]
mod tests {
    use corelog_runtime::{Simulator, sleep};

    use super::*;

    #[test]
    fn groups_far_apart_are_a_rate_all_the_same() {
        let mut simulator = Simulator::new(1);
        simulator.run(async {
            let (rate, mut appended) = (AppendRate::default(), 0);
            assert_eq!(rate.time_for(1, 1.0, appended), Duration::MAX);
            for step in 0..200 {
                sleep(Duration::from_millis(2)).await;
                if step % 20 == 0 {
                    appended += 4_000_000; // 100 MB/s
                }
                rate.time_for(1, 1.0, appended);
            }
            let took = rate.time_for(1_000_000, 2.0, appended).as_secs_f64();
            assert!((0.004..0.007).contains(&took), "{took}");
            sleep(Duration::from_secs(1)).await;
            assert_eq!(rate.time_for(1, 1.0, appended), Duration::MAX);
        });
    }
}
