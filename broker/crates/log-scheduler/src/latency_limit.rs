//! Limits the I/O that can wait, copies, uploads and the scrub, by the latency that producers see.
//! No I/O and no clock.
//!
//! A device's latency rises long before it is saturated, and a copy takes CPU time and the network
//! too. So each shard learns the usual p99 of its appends while that I/O rests, and counts the
//! appends that are much slower beside it. The rate settles where one in a hundred is.

use std::cell::Cell;
use std::time::Duration;

/// An append is late after this multiple of the usual p99, and never before `MIN_LATE`.
pub(super) const LATE_FACTOR: f64 = 1.5;
const MIN_LATE: Duration = Duration::from_micros(250);
/// The part of the appends that may be late.
const TOLERATED: f64 = 0.01;
/// The rate grows by 5 % in a window without a late append, and is halved by 15 % of them.
const GAIN: f64 = 5.0;
const MIN_CHANGE: f64 = 0.5;
/// In bytes per second. The floor lets work end, and counts as resting: if appends are slow for
/// another reason, the rate falls to it, and their latency becomes the usual one.
pub(super) const INITIAL_RATE: f64 = (32 << 20) as f64;
const MIN_RATE: f64 = (8 << 20) as f64;

/// Buckets of a quarter of an octave, from a microsecond to a minute.
const BUCKETS_PER_OCTAVE: u32 = 4;
const BUCKETS: usize = 26 * BUCKETS_PER_OCTAVE as usize;
/// With fewer appends nothing is usual yet. With more, the older ones lose half their weight.
const MIN_APPENDS: u64 = 32;
const MAX_APPENDS: u64 = 1 << 14;

/// The factor by which a background rate changes after a window, if the part `late` of the appends or
/// commits beside it was late.
pub(super) fn change_for(late: f64) -> f64 {
    (GAIN * (TOLERATED - late)).exp().max(MIN_CHANGE)
}

/// What the shards saw in one window.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct LatencySample {
    pub(super) appends: u64,
    pub(super) late_appends: u64,
    /// Some limited I/O began, and some waited for the limit.
    pub(super) has_io: bool,
    pub(super) has_waited: bool,
}

impl LatencySample {
    /// The rate for the next window.
    pub(super) fn adjust(&self, rate: f64) -> f64 {
        if !self.has_io || self.appends == 0 {
            return rate;
        }
        let late = self.late_appends as f64 / self.appends as f64;
        let change = change_for(late);
        match change < 1.0 || self.has_waited {
            true => (rate * change).max(MIN_RATE),
            false => rate,
        }
    }

    /// Whether the appends of the next window, at `rate`, show the usual latency.
    pub(super) fn is_resting(&self, rate: f64) -> bool {
        !self.has_io || rate <= MIN_RATE
    }
}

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
        if total < MIN_APPENDS {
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

    /// Runs windows of 200 appends beside I/O that always waits, and returns the last rate.
    /// `latency` gets the rate and the number of the append.
    fn run(
        usual: &UsualLatency,
        mut rate: f64,
        windows: u32,
        latency: impl Fn(f64, u32) -> Duration,
    ) -> f64 {
        let mut is_resting = false;
        for _ in 0..windows {
            let latencies = || (0..200).map(|number| latency(rate, number));
            let sample = LatencySample {
                appends: 200,
                late_appends: latencies().filter(|it| usual.is_late(*it)).count() as u64,
                has_io: true,
                has_waited: true,
            };
            if is_resting {
                latencies().for_each(|it| usual.learn(it, 1));
                usual.update();
            }
            rate = sample.adjust(rate);
            is_resting = sample.is_resting(rate);
        }
        rate
    }

    /// A device on which every twentieth append takes ten times as long above `knee`.
    fn with_knee(knee: f64, usual: Duration) -> impl Fn(f64, u32) -> Duration {
        move |rate, number| usual * if rate > knee && number < 10 { 10 } else { 1 }
    }

    #[test]
    fn the_rate_settles_where_the_p99_rises_whatever_the_device() {
        for (knee, usual) in [(20e6, 30 * MS), (100e6, MS), (3e9, MS / 10)] {
            let device = with_knee(knee, usual);
            let rate = run(&UsualLatency::default(), INITIAL_RATE, 200, device);
            assert!((0.8..1.06).contains(&(rate / knee)), "{rate} for {knee}");
        }
    }

    #[test]
    fn appends_that_are_slower_for_another_reason_become_the_usual_ones() {
        let usual = UsualLatency::default();
        let rate = run(&usual, INITIAL_RATE, 100, with_knee(100e6, MS));
        assert_eq!(run(&usual, rate, 4, with_knee(100e6, 5 * MS)), MIN_RATE);
        assert!(run(&usual, rate, 100, with_knee(100e6, 5 * MS)) > 80e6);
    }

    #[test]
    fn only_io_that_waits_raises_the_rate_and_only_io_lowers_it() {
        let sample = |late_appends, has_io| LatencySample {
            appends: 100,
            late_appends,
            has_io,
            has_waited: false,
        };
        assert_eq!(sample(0, true).adjust(INITIAL_RATE), INITIAL_RATE);
        assert_eq!(sample(100, false).adjust(INITIAL_RATE), INITIAL_RATE);
        assert_eq!(sample(100, true).adjust(INITIAL_RATE), INITIAL_RATE / 2.0);
    }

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
