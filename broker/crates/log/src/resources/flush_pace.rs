//! Keeps the disk's write cache shallow.
//!
//! A disk may serve no other I/O while it flushes its cache, so a deep cache stalls producers, the
//! metadata log and heartbeats alike. Under load the journal is therefore fsynced every
//! [`FSYNC_INTERVAL`], whatever the topics' durability. Writes pause while an fsync is slow, which
//! holds producers to the rate that the disk sustains.
//!
//! All shards share one disk and therefore one instance. It does no I/O; callers report writes,
//! fsyncs and the time.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use corelog_runtime::Instant;

/// Fewer unsynced bytes than this stall nothing, and may wait for `journal.flush.ms`.
const MIN_FSYNC_BYTES: u64 = 1 << 20;
const FSYNC_INTERVAL: Duration = Duration::from_millis(20);
const PAUSE_WRITES_AFTER: Duration = Duration::from_millis(20);

/// The background fsync policy of one disk: when to fsync, and when writes pause for a slow fsync.
#[derive(Debug, Default)]
pub struct FlushPace {
    state: Mutex<State>,
    /// The most unsynced bytes that `journal.recovery.ms` allows.
    max_bytes: Option<u64>,
}

#[derive(Debug, Default)]
struct State {
    /// Written since the last fsync began.
    unflushed: u64,
    /// The start times of the fsyncs in flight.
    flushing: Vec<Instant>,
}

/// An fsync in flight, until this is dropped.
#[must_use = "writes may pause while it lasts"]
pub(crate) struct Flush<'a> {
    pace: &'a FlushPace,
    began: Instant,
}

impl FlushPace {
    /// For a disk that flushes `rate` bytes a second, where no flush is to take more than `longest`.
    #[doc(hidden)]
    pub fn within(longest: Duration, rate: f64) -> Self {
        let bytes = (rate * longest.as_secs_f64()) as u64;
        Self {
            state: Mutex::default(),
            max_bytes: Some(bytes.max(MIN_FSYNC_BYTES)),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a write. Returns how soon the writer must fsync, if the cache is deep enough for that.
    pub(crate) fn wrote(&self, bytes: u64) -> Option<Duration> {
        let mut state = self.state();
        state.unflushed += bytes;
        (state.unflushed >= MIN_FSYNC_BYTES).then_some(FSYNC_INTERVAL)
    }

    /// Whether an fsync is due at once. It always is at `most` unsynced bytes.
    pub(crate) fn is_due(&self, most: u64) -> bool {
        self.state().unflushed >= self.max_bytes.map_or(most, |max| max.min(most))
    }

    pub(crate) fn begin_flush(&self, now: Instant) -> Flush<'_> {
        let mut state = self.state();
        state.unflushed = 0;
        state.flushing.push(now);
        Flush {
            pace: self,
            began: now,
        }
    }

    /// Whether writes must pause for a slow fsync, which might never finish under continuous
    /// writes.
    pub(crate) fn pauses_writes(&self, now: Instant) -> bool {
        let state = self.state();
        let mut flushing = state.flushing.iter();
        flushing.any(|began| now - *began >= PAUSE_WRITES_AFTER)
    }
}

impl Drop for Flush<'_> {
    fn drop(&mut self) {
        let mut state = self.pace.state();
        let mine = state.flushing.iter().position(|it| *it == self.began);
        if let Some(mine) = mine {
            state.flushing.swap_remove(mine);
        }
    }
}

#[cfg(test)]
mod tests {
    use corelog_runtime::now;

    use super::*;

    #[test]
    fn only_a_cache_of_some_depth_is_fsynced_early() {
        let pace = FlushPace::default();
        assert_eq!(pace.wrote(MIN_FSYNC_BYTES - 1), None);
        assert_eq!(pace.wrote(1), Some(FSYNC_INTERVAL));
        drop(pace.begin_flush(now()));
        assert_eq!(pace.wrote(1), None);
    }

    #[test]
    fn the_lower_of_the_two_limits_makes_an_fsync_due() {
        let pace = FlushPace::within(Duration::from_secs(1), 100e6);
        pace.wrote(99_000_000);
        assert!(!pace.is_due(u64::MAX));
        assert!(pace.is_due(99_000_000));
        pace.wrote(1_000_000);
        assert!(pace.is_due(u64::MAX));
    }

    #[test]
    fn a_slow_fsync_pauses_writes_and_overlapping_quick_ones_do_not() {
        let (pace, mut now) = (FlushPace::default(), now());
        let mut last = pace.begin_flush(now);
        for _ in 0..10 {
            now += PAUSE_WRITES_AFTER * 2 / 3;
            last = pace.begin_flush(now);
            assert!(!pace.pauses_writes(now));
        }
        assert!(pace.pauses_writes(now + PAUSE_WRITES_AFTER));
        drop(last);
        assert!(!pace.pauses_writes(now + PAUSE_WRITES_AFTER));
    }
}
