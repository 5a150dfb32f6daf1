//! Latency second by second. A record counts for the second in which it arrived, so one histogram
//! serves a run of any length.

use std::time::Duration;

use corelog_testbed::latency::{Latencies, LatencySummary};
use serde::{Deserialize, Serialize};

use crate::median;

/// A second is slow if its p99 is more than this many times the median second's.
pub const SLOW_FACTOR: f64 = 5.0;

/// Summarizes each second when it is over.
pub(crate) struct Seconds {
    /// The index of the last second.
    last: u64,
    past: Vec<LatencySummary>,
    current: Latencies,
    last_arrival: Duration,
    longest_pause: Duration,
}

/// The latencies of a steady load.
#[derive(Debug, Serialize, Deserialize)]
pub struct LatencyOverTime {
    pub overall: LatencySummary,
    /// Of the seconds in which records arrived.
    pub median_second_p99_us: f64,
    /// The index into `seconds` of the highest p99.
    pub worst_second: usize,
    pub worst_second_p99_us: f64,
    /// Those above [`SLOW_FACTOR`] times the median, and those in which nothing arrived.
    pub slow_seconds: usize,
    /// The longest time in which nothing arrived.
    pub longest_pause_us: f64,
    /// The last one includes what arrived after the end.
    pub seconds: Vec<LatencySummary>,
}

impl Seconds {
    pub(crate) fn new(measured: Duration) -> Self {
        Self {
            last: measured.as_secs().saturating_sub(1),
            past: Vec::new(),
            current: Latencies::new(),
            last_arrival: Duration::ZERO,
            longest_pause: Duration::ZERO,
        }
    }

    /// `arrived` counts from the start. Several threads may report slightly out of order.
    pub(crate) fn record(&mut self, arrived: Duration, latency: Duration) {
        while arrived.as_secs().min(self.last) > self.past.len() as u64 {
            self.past.push(self.current.summary());
            self.current.clear();
        }
        self.current.record(latency);
        if let Some(pause) = arrived.checked_sub(self.last_arrival) {
            self.longest_pause = self.longest_pause.max(pause);
            self.last_arrival = arrived;
        }
    }

    pub(crate) fn finish(self, overall: LatencySummary) -> LatencyOverTime {
        let mut seconds = self.past;
        seconds.push(self.current.summary());
        let with_records = seconds.iter().filter(|it| it.count > 0);
        let median_second_p99_us = median(with_records.map(|it| it.p99_us).collect());
        let bound = SLOW_FACTOR * median_second_p99_us;
        let slow_seconds = seconds
            .iter()
            .filter(|it| it.count == 0 || it.p99_us > bound)
            .count();
        let (worst_second, worst_second_p99_us) = seconds
            .iter()
            .map(|it| it.p99_us)
            .enumerate()
            .max_by(|a, b| a.1.total_cmp(&b.1))
            .unwrap_or_default();
        LatencyOverTime {
            overall,
            median_second_p99_us,
            worst_second,
            worst_second_p99_us,
            slow_seconds,
            longest_pause_us: self.longest_pause.as_secs_f64() * 1e6,
            seconds,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_that_arrive_after_the_end_count_for_the_last_second() {
        let mut seconds = Seconds::new(Duration::from_secs(2));
        for arrived in [500, 1500, 2001] {
            seconds.record(Duration::from_millis(arrived), Duration::from_millis(2));
        }
        let result = seconds.finish(LatencySummary::default());
        let counts: Vec<u64> = result.seconds.iter().map(|it| it.count).collect();
        assert_eq!(counts, [1, 2]);
    }

    #[test]
    fn a_stall_shows_as_a_pause_and_as_slow_seconds() {
        let mut seconds = Seconds::new(Duration::from_secs(6));
        for (arrived, latency) in [(500, 1), (1500, 2), (3500, 900), (4500, 2), (5500, 9)] {
            let [arrived, latency] = [arrived, latency].map(Duration::from_millis);
            seconds.record(arrived, latency);
        }
        let result = seconds.finish(LatencySummary::default());
        let counts: Vec<u64> = result.seconds.iter().map(|it| it.count).collect();
        assert_eq!(counts, [1, 1, 0, 1, 1, 1]);
        assert!((result.median_second_p99_us - 2_000.0).abs() < 5.0);
        assert!((result.worst_second_p99_us - 900_000.0).abs() < 1_000.0);
        assert_eq!((result.worst_second, result.slow_seconds), (3, 2));
        assert_eq!(result.longest_pause_us, 2e6);
    }
}
