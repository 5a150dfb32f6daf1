//! Measures how far compaction has fallen behind the appends to compacted logs, while it runs.

use std::cell::Cell;
use std::time::Duration;

use corelog_runtime::Instant;

/// New data is read twice and written once, and the clean section costs as much again.
const IO_PER_APPENDED_BYTE: u64 = 6;
/// The outstanding I/O at which the backlog is 1.
const MAX_BYTES: u64 = 256 << 20;
/// Compaction that has done no I/O for this long had nothing to do.
const IDLE: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Backlog {
    /// The time of the last I/O, and the total of appended bytes by then.
    last: Cell<Option<(Instant, u64)>>,
    bytes: Cell<u64>,
}

impl Backlog {
    /// Counts `io_bytes`. Returns the backlog, from 0 to 1.
    pub(super) fn after(&self, io_bytes: u64, appended: u64, now: Instant) -> f64 {
        let last = self.last.replace(Some((now, appended)));
        let outstanding = last
            .filter(|(at, _)| now - *at < IDLE)
            .map_or(0, |(_, before)| {
                self.bytes.get() + (appended - before) * IO_PER_APPENDED_BYTE
            });
        self.bytes
            .set(outstanding.saturating_sub(io_bytes).min(MAX_BYTES));
        self.bytes.get() as f64 / MAX_BYTES as f64
    }
}

#[cfg(test)]
mod tests {
    use corelog_runtime::now;

    use super::*;

    #[test]
    fn the_backlog_grows_only_while_compaction_is_outrun() {
        let (backlog, now) = (Backlog::default(), now());
        let after = |steps: std::ops::Range<u64>, io_bytes| {
            let backlogs = steps.map(|step| backlog.after(io_bytes, step << 20, now));
            backlogs.reduce(|_, last| last)
        };
        assert_eq!(after(0..100, 6 << 20), Some(0.0));
        assert_eq!(after(100..200, 1 << 20), Some(1.0));
        assert_eq!(after(200..300, 12 << 20), Some(0.0));
    }
}
