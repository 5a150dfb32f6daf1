//! Keeps the disk's write cache shallow.
//!
//! A disk may serve no other I/O while it flushes its cache, so a deep cache stalls producers, the
//! metadata log and heartbeats alike. The journal is therefore fsynced after every
//! [`FSYNC_BYTES`], whatever the topics' durability. Writes pause while an fsync is slow, which
//! holds producers to the rate that the disk sustains.
//!
//! All shards share one disk and therefore one instance. It does no I/O; callers report writes,
//! fsyncs and the time.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use corelog_runtime::Instant;

/// Fewer unsynced bytes than this stall nothing, and may wait for `journal.flush.ms`.
const FSYNC_BYTES: u64 = 1 << 20;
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
            max_bytes: Some(bytes.max(FSYNC_BYTES)),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn wrote(&self, bytes: u64) {
        self.state().unflushed += bytes;
    }

    /// Whether a background fsync is due. It always is at `most` unsynced bytes.
    pub(crate) fn is_due(&self, most: u64) -> bool {
        self.state().unflushed >= FSYNC_BYTES.min(most)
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
    /// writes, or because the next fsync would exceed `journal.recovery.ms`.
    pub(crate) fn pauses_writes(&self, now: Instant) -> bool {
        let state = self.state();
        let is_full = self.max_bytes.is_some_and(|max| state.unflushed >= max);
        let mut flushing = state.flushing.iter();
        flushing.any(|began| is_full || now - *began >= PAUSE_WRITES_AFTER)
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
        pace.wrote(FSYNC_BYTES - 1);
        assert!(!pace.is_due(u64::MAX));
        assert!(pace.is_due(FSYNC_BYTES - 1));
        pace.wrote(1);
        assert!(pace.is_due(u64::MAX));
        drop(pace.begin_flush(now()));
        assert!(!pace.is_due(u64::MAX));
    }

    #[test]
    fn the_recovery_limit_pauses_writes_until_the_running_fsync_ends() {
        let (pace, now) = (FlushPace::within(Duration::from_secs(1), 100e6), now());
        let flush = pace.begin_flush(now);
        pace.wrote(99_000_000);
        assert!(!pace.pauses_writes(now));
        pace.wrote(1_000_000);
        assert!(pace.pauses_writes(now));
        drop(flush);
        assert!(!pace.pauses_writes(now));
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
