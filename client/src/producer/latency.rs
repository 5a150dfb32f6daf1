//! The delivery latency histogram.

use std::fmt;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use hdrhistogram::Histogram;

/// One hour: above the longest `delivery.timeout.ms` that anybody sets.
const LONGEST_MICROS: u64 = 3_600_000_000;
/// Two significant digits give 1% precision.
const DIGITS: u8 = 2;

/// The latency from opening a batch to its acknowledgement, including lingering, weighted by record
/// count. Precise to 1%. Zero until the first acknowledgement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeliveryLatency {
    /// The average.
    pub mean: Duration,
    /// The median.
    pub p50: Duration,
    /// The 90th percentile.
    pub p90: Duration,
    /// The 99th percentile.
    pub p99: Duration,
    /// The 99.9th percentile.
    pub p999: Duration,
    /// The maximum, capped at one hour.
    pub max: Duration,
}

/// Counted a batch at a time.
pub(super) struct Latencies {
    histogram: Mutex<Histogram<u64>>,
}

impl Default for Latencies {
    fn default() -> Self {
        // It grows with the longest latency. The range up to an hour takes 26 KiB.
        let histogram = Histogram::new(DIGITS).expect("a histogram has up to five digits");
        Self {
            histogram: Mutex::new(histogram),
        }
    }
}

impl Latencies {
    pub(super) fn record(&self, latency: Duration, records: u64) {
        let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        let mut histogram = self
            .histogram
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        histogram
            .record_n(micros.min(LONGEST_MICROS), records)
            .expect("the histogram grows to any value");
    }

    pub(super) fn summary(&self) -> DeliveryLatency {
        let histogram = self
            .histogram
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if histogram.is_empty() {
            return DeliveryLatency::default();
        }
        let at = |quantile| Duration::from_micros(histogram.value_at_quantile(quantile));
        DeliveryLatency {
            mean: Duration::from_secs_f64(histogram.mean() / 1e6),
            p50: at(0.5),
            p90: at(0.9),
            p99: at(0.99),
            p999: at(0.999),
            max: Duration::from_micros(histogram.max()),
        }
    }
}

impl fmt::Display for DeliveryLatency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            p50,
            p99,
            p999,
            max,
            ..
        } = self;
        write!(f, "p50 {p50:?}, p99 {p99:?}, p99.9 {p999:?}, max {max:?}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_about(found: Duration, expected: Duration) -> bool {
        found.abs_diff(expected) <= expected / 100
    }

    #[test]
    fn each_record_counts_as_its_batch() {
        let latencies = Latencies::default();
        assert_eq!(latencies.summary(), DeliveryLatency::default());
        latencies.record(Duration::from_millis(2), 98);
        latencies.record(Duration::from_millis(100), 2);
        let summary = latencies.summary();
        assert!(is_about(summary.p50, Duration::from_millis(2)), "{summary}");
        assert!(is_about(summary.p90, Duration::from_millis(2)), "{summary}");
        assert!(
            is_about(summary.p99, Duration::from_millis(100)),
            "{summary}"
        );
        assert!(
            is_about(summary.mean, Duration::from_micros(3_960)),
            "{summary}"
        );
    }

    #[test]
    fn what_takes_longer_than_an_hour_counts_as_an_hour() {
        let latencies = Latencies::default();
        latencies.record(Duration::MAX, 1);
        let hour = Duration::from_secs(3_600);
        assert!(is_about(latencies.summary().max, hour));
    }
}
