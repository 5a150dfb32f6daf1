//! Rate-limits log lines that untrusted clients can trigger. Suppressed lines are counted.

use std::time::Duration;

use corelog_runtime::Instant;

const WINDOW: Duration = Duration::from_secs(10);
const LINES_PER_WINDOW: u32 = 10;

#[derive(Debug, Default)]
pub struct LogRateLimiter {
    window: Option<Instant>,
    lines: u32,
    suppressed: u64,
}

impl LogRateLimiter {
    /// If a line may be logged now, returns how many were suppressed since the last one.
    pub fn allow(&mut self, now: Instant) -> Option<u64> {
        let is_over = |window: Instant| now.duration_since(window) >= WINDOW;
        if self.window.is_none_or(is_over) {
            self.window = Some(now);
            self.lines = 0;
        }
        if self.lines == LINES_PER_WINDOW {
            self.suppressed += 1;
            return None;
        }
        self.lines += 1;
        Some(std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_writes_ten_lines_a_window_and_reports_how_many_are_missing() {
        let start = corelog_runtime::now();
        let mut limit = LogRateLimiter::default();
        for _ in 0..10 {
            assert_eq!(limit.allow(start), Some(0));
        }
        for _ in 0..5 {
            assert_eq!(limit.allow(start + Duration::from_secs(9)), None);
        }
        assert_eq!(limit.allow(start + WINDOW), Some(5));
        assert_eq!(limit.allow(start + WINDOW), Some(0));
    }
}
