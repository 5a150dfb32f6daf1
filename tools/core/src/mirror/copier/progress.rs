//! Estimates the rate of copying, and the time until the lag is gone. No I/O.

use std::time::Duration;

/// A sample's weight falls to 1/e in this time. Partitions take turns, so single samples vary.
const SMOOTHING_SECONDS: f64 = 30.0;

#[derive(Default)]
pub(super) struct Progress {
    pub(super) bytes_per_second: u64,
    copied_bytes: u64,
    lag: Option<u64>,
    /// The weighted sums of the lag's decreases and of their times.
    decrease: f64,
    seconds: f64,
    /// For how long nothing was copied.
    idle_seconds: f64,
}

impl Progress {
    pub(super) fn sample(&mut self, lag: Option<u64>, copied_bytes: u64, elapsed: Duration) {
        let seconds = elapsed.as_secs_f64();
        self.bytes_per_second =
            (copied_bytes.saturating_sub(self.copied_bytes) as f64 / seconds) as u64;
        self.idle_seconds = if self.bytes_per_second == 0 {
            self.idle_seconds + seconds
        } else {
            0.0
        };
        let weight = (-seconds / SMOOTHING_SECONDS).exp();
        (self.decrease, self.seconds) = match (self.lag, lag) {
            (Some(before @ 1..), Some(lag)) if self.idle_seconds < SMOOTHING_SECONDS => (
                self.decrease * weight + before as f64 - lag as f64,
                self.seconds * weight + seconds,
            ),
            _ => (0.0, 0.0),
        };
        (self.lag, self.copied_bytes) = (lag, copied_bytes);
    }

    /// `None` while the lag does not shrink.
    pub(super) fn seconds_left(&self) -> Option<u64> {
        match self.lag? {
            0 => Some(0),
            lag => (self.decrease >= 1.0 && self.bytes_per_second > 0)
                .then(|| (lag as f64 * self.seconds / self.decrease).round() as u64),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_has_no_time_left_and_does_not_count_afterwards() {
        let mut progress = Progress::default();
        let samples = [(1000, 5), (900, 5), (900, 5), (900, 60), (800, 5)].map(|(lag, seconds)| {
            progress.sample(Some(lag), 1000 - lag, Duration::from_secs(seconds));
            progress.seconds_left()
        });
        assert_eq!(samples, [None, Some(45), None, None, Some(40)]);
    }

    #[test]
    fn the_time_left_follows_the_lag_and_not_the_rate() {
        for (lags, expected) in [
            ([1000, 900, 800], Some(40)),
            ([800, 900, 1000], None),
            ([9, 9, 9], None),
            ([0, 5, 0], Some(0)),
        ] {
            let mut progress = Progress::default();
            for (step, lag) in (1..).zip(lags) {
                progress.sample(Some(lag), step * 500, Duration::from_secs(5));
            }
            assert_eq!(
                (progress.seconds_left(), progress.bytes_per_second),
                (expected, 100)
            );
        }
    }
}
