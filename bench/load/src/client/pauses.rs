//! The longest time that a producer went without an acknowledgement.

use std::time::{Duration, Instant};

use crate::watchdog;

pub(crate) struct Pauses {
    last_progress: Instant,
    longest: Duration,
}

impl Pauses {
    pub(crate) fn since(start: Instant) -> Self {
        Self {
            last_progress: start,
            longest: Duration::ZERO,
        }
    }

    /// Ends the current pause, unless nothing new was `acknowledged`.
    pub(super) fn record(&mut self, acknowledged: u64, now: Instant) {
        if acknowledged > 0 {
            watchdog::note_acknowledgement();
            self.longest = self.longest.max(now - self.last_progress);
            self.last_progress = now;
        }
    }

    pub(crate) fn longest(&self) -> Duration {
        self.longest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_lasts_from_one_acknowledgement_to_the_next_up_to_the_last() {
        let start = Instant::now();
        let mut pauses = Pauses::since(start);
        for (acknowledged, second) in [(5, 1), (5, 3), (0, 5), (1, 7)] {
            pauses.record(acknowledged, start + Duration::from_secs(second));
        }
        assert_eq!(pauses.longest(), Duration::from_secs(4));
    }
}
