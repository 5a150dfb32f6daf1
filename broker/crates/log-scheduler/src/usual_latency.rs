//! Learns the usual p99 of a shard's appends while background I/O rests, and tells which appends
//! are much slower. No I/O and no clock.

use std::cell::Cell;
use std::time::Duration;

/// An append is late after this multiple of the usual p99, and never before `MIN_LATE`.
const LATE_FACTOR: f64 = 1.5;
const MIN_LATE: Duration = Duration::from_micros(250);
/// The part of the appends that may be late.
pub(super) const TOLERATED: f64 = 0.01;

/// Buckets of a quarter of an octave, from a microsecond to a minute.
const BUCKETS_PER_OCTAVE: u32 = 4;
const BUCKETS: usize = 26 * BUCKETS_PER_OCTAVE as usize;
/// With more appends, the older ones lose half their weight. There is no minimum, which would take
/// many lightly loaded shards long to reach. An estimate that is too low lets background I/O rest.
const MAX_APPENDS: u64 = 1 << 14;

/// The recent latencies of one shard's appends.
pub(super) struct UsualLatency {
    buckets: [Cell<u64>; BUCKETS],
    total: Cell<u64>,
    /// From this latency on an append is late. All are, while the usual latency is unknown.
    late_from: Cell<Duration>,
}

impl Default for UsualLatency {
    fn default() -> Self {
        Self {
            buckets: [const { Cell::new(0) }; BUCKETS],
            total: Cell::new(0),
            late_from: Cell::new(Duration::ZERO),
        }
    }
}

impl UsualLatency {
    #[inline]
    pub(super) fn is_late(&self, latency: Duration) -> bool {
        latency >= self.late_from.get()
    }

    /// Takes effect at the next `update`.
    #[inline]
    pub(super) fn learn(&self, latency: Duration, appends: u64) {
        self.buckets[bucket_of(latency)].update(|it| it + appends);
        self.total.update(|it| it + appends);
    }

    pub(super) fn update(&self) {
        let total = self.total.get();
        if total == 0 {
            return;
        }
        let mut slower = 0;
        let p99 = self.buckets.iter().rposition(|bucket| {
            slower += bucket.get();
            slower as f64 > TOLERATED * total as f64
        });
        let p99 = middle_of(p99.unwrap_or(0));
        self.late_from.set(p99.mul_f64(LATE_FACTOR).max(MIN_LATE));
        if total > MAX_APPENDS {
            let halved = self.buckets.iter().inspect(|it| it.update(|it| it / 2));
            self.total.set(halved.map(Cell::get).sum());
        }
    }
}

#[inline]
fn bucket_of(latency: Duration) -> usize {
    let micros = u32::try_from(latency.as_micros())
        .unwrap_or(u32::MAX)
        .max(1);
    let octave = micros.ilog2();
    let steps = (u64::from(micros) * u64::from(BUCKETS_PER_OCTAVE)) >> octave;
    let bucket = octave * BUCKETS_PER_OCTAVE + steps as u32 - BUCKETS_PER_OCTAVE;
    (bucket as usize).min(BUCKETS - 1)
}

fn middle_of(bucket: usize) -> Duration {
    let steps = BUCKETS_PER_OCTAVE as usize;
    let within = 1.0 + ((bucket % steps) as f64 + 0.5) / steps as f64;
    Duration::from_micros(1 << (bucket / steps)).mul_f64(within)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_slow_past_is_forgotten() {
        let usual = UsualLatency::default();
        usual.learn(100 * MS, MAX_APPENDS);
        for _ in 0..100 {
            usual.learn(MS, 1000);
            usual.update();
        }
        assert!(usual.is_late(2 * MS) && !usual.is_late(MS));
    }

    #[test]
    fn one_append_gives_an_estimate() {
        let usual = UsualLatency::default();
        usual.learn(MS, 1);
        usual.update();
        assert!(usual.is_late(2 * MS) && !usual.is_late(MS));
    }

    #[test]
    fn a_bucket_is_within_an_eighth_of_its_latencies() {
        for micros in [4, 5, 100, 1023, 1024, 1500, 60_000_000] {
            let latency = Duration::from_micros(micros);
            let ratio = middle_of(bucket_of(latency)).div_duration_f64(latency);
            assert!((0.87..1.13).contains(&ratio), "{ratio} for {micros}");
        }
        assert_eq!(bucket_of(Duration::ZERO), 0);
        assert_eq!(bucket_of(Duration::MAX), BUCKETS - 1);
    }
}
