//! Latencies: recorded in nanoseconds, shown in microseconds or milliseconds.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use hdrhistogram::Histogram;
use hdrhistogram::serialization::{Deserializer, Serializer, V2Serializer};
use serde::{Deserialize, Serialize};

/// Longer latencies are clamped to this. A record may wait in a backlog for hours.
const LONGEST: Duration = Duration::from_secs(24 * 3600);

/// Distribution points per halving of the distance to quantile 1.
const STEPS_PER_HALF: u32 = 4;

/// A histogram with three significant digits.
#[derive(Clone, Debug)]
pub struct Latencies(Histogram<u64>);

impl Default for Latencies {
    fn default() -> Self {
        Self::new()
    }
}

impl Latencies {
    pub fn new() -> Self {
        let longest = u64::try_from(LONGEST.as_nanos()).expect("a day fits");
        Self(Histogram::new_with_bounds(1, longest, 3).expect("the bounds are sound"))
    }

    pub fn record(&mut self, latency: Duration) {
        let nanos = u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX);
        self.0.saturating_record(nanos);
    }

    pub fn merge(&mut self, other: &Self) {
        self.0.add(&other.0).expect("both have the same bounds");
    }

    pub fn clear(&mut self) {
        self.0.reset();
    }

    /// In HdrHistogram's encoding V2.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let encoded = V2Serializer::new().serialize(&self.0, &mut bytes);
        encoded.expect("a Vec takes all bytes");
        bytes
    }

    /// `None` unless the bytes are a histogram within the bounds of this one.
    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        let decoded: Histogram<u64> = Deserializer::new().deserialize(&mut bytes).ok()?;
        let mut latencies = Self::new();
        latencies.0.add(decoded).ok()?;
        Some(latencies)
    }

    /// In nanoseconds.
    pub fn histogram(&self) -> &Histogram<u64> {
        &self.0
    }

    /// The full distribution, with finer steps towards the tail.
    pub fn distribution(&self) -> Distribution {
        let steps = self.0.iter_quantiles(STEPS_PER_HALF);
        let point = |step: hdrhistogram::iterators::IterationValue<u64>| Point {
            quantile: step.quantile(),
            us: step.value_iterated_to() as f64 / 1_000.0,
        };
        Distribution(steps.map(point).collect())
    }

    pub fn summary(&self) -> LatencySummary {
        let micros = |nanos: u64| nanos as f64 / 1_000.0;
        LatencySummary {
            count: self.0.len(),
            p50_us: micros(self.0.value_at_quantile(0.5)),
            p99_us: micros(self.0.value_at_quantile(0.99)),
            p999_us: micros(self.0.value_at_quantile(0.999)),
            max_us: micros(self.0.max()),
        }
    }
}

/// A coarse, thread-safe histogram for the progress bar, accurate to 12.5%.
pub struct RecentLatencies([AtomicU64; Self::BUCKETS]);

impl Default for RecentLatencies {
    fn default() -> Self {
        Self::new()
    }
}

impl RecentLatencies {
    /// Buckets per power of two.
    const STEPS: u32 = 8;
    const BUCKETS: usize = 64 * Self::STEPS as usize;

    pub fn new() -> Self {
        Self([const { AtomicU64::new(0) }; Self::BUCKETS])
    }

    pub fn record(&self, latency: Duration) {
        let nanos = u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX);
        let nanos = nanos.max(Self::STEPS.into());
        let doublings = nanos.ilog2();
        let step = (nanos >> (doublings - Self::STEPS.ilog2())) as usize % Self::STEPS as usize;
        let bucket = doublings as usize * Self::STEPS as usize + step;
        self.0[bucket].fetch_add(1, Ordering::Relaxed);
    }

    /// The p99 of what was counted since the last call, in microseconds; `None` if there was
    /// nothing.
    pub fn take_p99_us(&self) -> Option<f64> {
        let counts = self
            .0
            .each_ref()
            .map(|count| count.swap(0, Ordering::Relaxed));
        let beyond = counts.iter().sum::<u64>().div_ceil(100);
        let mut seen = 0;
        let bucket = counts.iter().rposition(|count| {
            seen += count;
            beyond > 0 && seen >= beyond
        })?;
        let (doublings, step) = (bucket / Self::STEPS as usize, bucket % Self::STEPS as usize);
        let width = 2f64.powi(i32::try_from(doublings).unwrap_or(0));
        Some(width * (1.0 + step as f64 / f64::from(Self::STEPS)) / 1e3)
    }
}

/// A cumulative latency distribution.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Distribution(pub Vec<Point>);

impl Distribution {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Point {
    /// From 0 to 1.
    pub quantile: f64,
    pub us: f64,
}

/// What the report shows of a histogram.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct LatencySummary {
    pub count: u64,
    pub p50_us: f64,
    pub p99_us: f64,
    pub p999_us: f64,
    pub max_us: f64,
}

/// Shows microseconds with the unit that suits them.
pub struct Micros(pub f64);

impl fmt::Display for Micros {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self.0 {
            us if us < 10.0 => format!("{us:.1} µs"),
            us if us < 1_000.0 => format!("{us:.0} µs"),
            us if us < 10_000.0 => format!("{:.2} ms", us / 1e3),
            us if us < 1_000_000.0 => format!("{:.1} ms", us / 1e3),
            us => format!("{:.2} s", us / 1e6),
        };
        out.pad(&text)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn a_summary_reports_the_quantiles_in_microseconds() {
        let mut latencies = Latencies::new();
        for micros in 1..=1_000 {
            latencies.record(Duration::from_micros(micros));
        }
        let summary = latencies.summary();
        assert_eq!(summary.count, 1_000);
        assert!((summary.p50_us - 500.0).abs() < 5.0, "{summary:?}");
        assert!((summary.p99_us - 990.0).abs() < 10.0, "{summary:?}");
        assert!((summary.max_us - 1_000.0).abs() < 2.0, "{summary:?}");
    }

    #[test]
    fn a_distribution_rises_from_the_median_to_the_largest() {
        let mut latencies = Latencies::new();
        for micros in 1..=1_000 {
            latencies.record(Duration::from_micros(micros));
        }
        let Distribution(points) = latencies.distribution();
        assert!(points.is_sorted_by(|a, b| a.quantile <= b.quantile && a.us <= b.us));
        let at = |quantile: f64| points.iter().find(|it| it.quantile >= quantile).unwrap().us;
        assert!((at(0.5) - 500.0).abs() < 5.0);
        assert!((at(1.0) - 1_000.0).abs() < 2.0);
        assert_eq!(Latencies::new().distribution(), Distribution::default());
    }

    #[test]
    fn an_interval_sample_reports_the_p99_of_what_is_new() {
        let recent = RecentLatencies::new();
        assert_eq!(recent.take_p99_us(), None);
        for micros in 1..=1_000 {
            recent.record(Duration::from_micros(micros));
        }
        let p99 = recent.take_p99_us().unwrap();
        assert!((860.0..=1_000.0).contains(&p99), "{p99}");
        recent.record(Duration::ZERO);
        assert!(recent.take_p99_us().unwrap() < 0.1);
        assert_eq!(recent.take_p99_us(), None);
    }

    #[test]
    fn latencies_beyond_the_longest_are_kept() {
        let mut latencies = Latencies::new();
        latencies.record(LONGEST * 2);
        assert_eq!(latencies.summary().count, 1);
        assert!(latencies.summary().max_us >= LONGEST.as_secs_f64() * 0.99e6);
    }

    #[test]
    fn micros_choose_their_unit() {
        let shown: Vec<String> = [1.23, 45.6, 1_234.0, 56_789.0, 2_500_000.0]
            .into_iter()
            .map(|us| Micros(us).to_string())
            .collect();
        assert_eq!(shown, ["1.2 µs", "46 µs", "1.23 ms", "56.8 ms", "2.50 s"]);
    }
}
