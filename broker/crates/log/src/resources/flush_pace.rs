//! Schedules background flushes of the disk's write cache.
//!
//! A disk may serve no other I/O during a flush. So a burst runs without one until it would take
//! [`LONGEST_FLUSH`], and the cache is flushed when the disk is idle. Under sustained load, or if
//! some appends wait for fsync, frequent small flushes are used instead.
//!
//! All shards share one disk and therefore one instance. It does no I/O; callers report writes,
//! flushes and the time.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use corelog_runtime::Instant;

/// The target duration of the flush at the end of a burst.
const LONGEST_FLUSH: Duration = Duration::from_secs(4);
/// The target flush duration under sustained load.
const SMALL_FLUSH: Duration = Duration::from_millis(50);
/// The idle time after which a new burst may start.
const PAUSE: Duration = Duration::from_secs(1);
/// How long flushes stay small after one that an append waited for.
const LOW_LATENCY_PERIOD: Duration = Duration::from_secs(10);
/// The burst size until the flush rate has been measured.
const FIRST_BURST: u64 = 2 << 30;
/// The minimum size of a background flush. A smaller one would not give a usable rate.
const LEAST: u64 = 8 << 20;
const BLOCK_WRITES_AFTER: Duration = Duration::from_millis(20);

/// The background fsync policy of one disk: when to fsync, and when writes pause for a slow fsync.
#[derive(Debug, Default)]
pub struct FlushPace(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// Written since the last flush began.
    unflushed: u64,
    /// The start times of the flushes in flight.
    flushing: Vec<Instant>,
    /// The measured flush rate in bytes per second.
    rate: Option<f64>,
    /// Limits on a flush's duration and size, derived from the startup time limit. The size is
    /// limited too because another process's flush can inflate the measured rate.
    longest: Option<(Duration, u64)>,
    last_read: Option<Instant>,
    /// When the last write began or ended, or a flush ended that held writes back.
    last_write: Option<Instant>,
    /// The load continued after a burst's flush.
    is_sustained: bool,
    last_wait: Option<Instant>,
}

/// A flush under way, until this is dropped.
#[must_use = "writes are held back while it lasts"]
pub(crate) struct Flush<'a> {
    pace: &'a FlushPace,
    began: Instant,
    bytes: u64,
    /// No other flush was in flight, so this one's duration is a valid sample.
    is_alone: bool,
}

impl FlushPace {
    /// For a disk that flushes `rate` bytes a second, where no flush is to take more than `longest`.
    #[doc(hidden)]
    pub fn within(longest: Duration, rate: f64) -> Self {
        Self(Mutex::new(State {
            rate: Some(rate),
            longest: Some((longest, (rate * longest.as_secs_f64()) as u64)),
            ..State::default()
        }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn unflushed(&self) -> u64 {
        self.state().unflushed
    }

    pub(crate) fn wrote(&self, bytes: u64, now: Instant) {
        let mut state = self.state();
        if state.last_write.is_none_or(|last| now - last >= PAUSE) {
            state.is_sustained = false;
        }
        state.last_write = Some(now);
        state.unflushed += bytes;
    }

    /// Restarts the idle timer.
    pub(crate) fn write_ended(&self, now: Instant) {
        self.state().last_write = Some(now);
    }

    /// Records a disk read, which a flush would stall.
    pub(crate) fn read(&self, now: Instant) {
        self.state().last_read = Some(now);
    }

    /// Whether a background flush is due. It always is at `most` unflushed bytes.
    pub(crate) fn is_due(&self, most: u64, now: Instant) -> bool {
        self.state().is_due(most, now)
    }

    /// Records the start of a flush. `has_fsync_waiters` says whether an append waits for it.
    pub(crate) fn begin_flush(
        &self,
        most: u64,
        has_fsync_waiters: bool,
        now: Instant,
    ) -> Flush<'_> {
        let mut state = self.state();
        if has_fsync_waiters {
            state.last_wait = Some(now);
        } else if state.is_due(most, now) {
            state.is_sustained = true;
        }
        let is_alone = state.flushing.is_empty();
        state.flushing.push(now);
        Flush {
            pace: self,
            began: now,
            bytes: std::mem::take(&mut state.unflushed),
            is_alone,
        }
    }

    /// Whether writes must pause for a slow flush, which might never finish under continuous
    /// writes.
    pub(crate) fn pauses_writes(&self, now: Instant) -> bool {
        let state = self.state();
        let mut flushing = state.flushing.iter();
        flushing.any(|began| now - *began >= BLOCK_WRITES_AFTER)
    }

    /// Whether the disk has been idle for `time`.
    pub(crate) fn is_idle_for(&self, time: Duration, now: Instant) -> bool {
        let state = self.state();
        let last = state.last_write.max(state.last_read);
        last.is_none_or(|last| now - last >= time)
    }
}

impl Flush<'_> {
    /// Records that the flush succeeded.
    pub(crate) fn end(self, now: Instant) {
        let mut state = self.pace.state();
        // Time in which writes were blocked does not count as idle.
        state.last_write = state.last_write.map(|_| now);
        if self.is_alone && self.bytes >= LEAST {
            let took = now - self.began;
            state.rate = Some(self.bytes as f64 / took.as_secs_f64().max(1e-3));
        }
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

impl State {
    fn is_due(&self, most: u64, now: Instant) -> bool {
        let since = |last: Instant| now - last;
        let somebody_waits = self
            .last_wait
            .is_some_and(|last| since(last) < LOW_LATENCY_PERIOD);
        let in_time = |time: Duration| {
            let (longest, largest) = self.longest.unwrap_or((time, u64::MAX));
            let bytes = self.rate? * time.min(longest).as_secs_f64();
            Some(largest.min(bytes as u64))
        };
        let limit = match self.is_sustained || somebody_waits {
            true => in_time(SMALL_FLUSH).unwrap_or(0),
            false => in_time(LONGEST_FLUSH).unwrap_or(FIRST_BURST),
        };
        self.unflushed >= limit.max(LEAST).min(most)
    }
}

#[cfg(test)]
mod tests {
    use corelog_runtime::now;

    use super::*;

    const MIB: u64 = 1 << 20;
    const MOST: u64 = 4 << 30;

    /// A disk that flushes 100 MiB a second.
    struct Rig {
        pace: FlushPace,
        now: Instant,
    }

    impl Rig {
        fn new() -> Rig {
            Rig {
                pace: FlushPace::default(),
                now: now(),
            }
        }

        fn flush(&mut self, has_fsync_waiters: bool) -> Duration {
            let took = Duration::from_secs_f64(self.pace.unflushed() as f64 / (100 * MIB) as f64);
            let flush = self.pace.begin_flush(MOST, has_fsync_waiters, self.now);
            self.now += took;
            flush.end(self.now);
            took
        }

        /// Writes 10 MiB every 10 ms until a flush is due, and does it.
        fn write_until_due(&mut self) -> Duration {
            while !self.pace.is_due(MOST, self.now) {
                self.pace.wrote(10 * MIB, self.now);
                self.now += Duration::from_millis(10);
            }
            self.flush(false)
        }
    }

    #[test]
    fn a_burst_ends_in_a_flush_of_a_few_seconds_and_small_ones_follow() {
        let mut rig = Rig::new();
        let first = rig.write_until_due();
        assert!(
            first > LONGEST_FLUSH,
            "nothing was known of the disk: {first:?}"
        );
        for _ in 0..100 {
            let later = rig.write_until_due();
            assert!(later <= Duration::from_millis(110), "{later:?}");
        }
        rig.now += PAUSE;
        rig.pace.wrote(MIB, rig.now);
        let after_a_pause = rig.write_until_due();
        let seconds = after_a_pause.as_secs_f64();
        assert!((3.9..4.2).contains(&seconds), "{seconds}");
    }

    #[test]
    fn a_limit_holds_for_the_first_burst_too() {
        let mut rig = Rig::new();
        rig.pace = FlushPace::within(Duration::from_secs(1), (100 * MIB) as f64);
        let seconds = rig.write_until_due().as_secs_f64();
        assert!((0.9..1.1).contains(&seconds), "{seconds}");
    }

    #[test]
    fn there_is_no_pause_while_the_disk_is_read() {
        let Rig { pace, now } = Rig::new();
        pace.wrote(100 * MIB, now);
        assert!(pace.is_idle_for(PAUSE, now + PAUSE));
        pace.read(now + PAUSE);
        assert!(!pace.is_idle_for(PAUSE, now + PAUSE));
        assert!(pace.is_idle_for(PAUSE, now + 2 * PAUSE));
    }

    #[test]
    fn an_occasional_fsync_has_little_to_flush() {
        let mut rig = Rig::new();
        rig.pace.wrote(100 * MIB, rig.now);
        rig.flush(true);
        assert!(rig.write_until_due() <= Duration::from_millis(110));
        rig.now += LOW_LATENCY_PERIOD;
        assert!(rig.write_until_due() > Duration::from_secs(3));
    }

    #[test]
    fn a_flush_behind_or_beside_another_does_not_measure_how_fast_the_disk_is() {
        let mut rig = Rig::new();
        rig.pace.wrote(100 * MIB, rig.now);
        let first = rig.pace.begin_flush(MOST, false, rig.now);
        rig.pace.wrote(20 * MIB, rig.now);
        let beside = rig.pace.begin_flush(MOST, false, rig.now);
        rig.now += Duration::from_secs(1);
        first.end(rig.now);
        beside.end(rig.now);
        let behind = rig.pace.begin_flush(MOST, false, rig.now);
        behind.end(rig.now);
        let seconds = rig.write_until_due().as_secs_f64();
        assert!((3.9..4.2).contains(&seconds), "{seconds}");
    }

    #[test]
    fn a_long_flush_has_the_disk_for_itself() {
        let mut rig = Rig::new();
        assert!(!rig.pace.pauses_writes(rig.now));
        let flush = rig.pace.begin_flush(MOST, true, rig.now);
        assert!(!rig.pace.pauses_writes(rig.now));
        assert!(rig.pace.pauses_writes(rig.now + BLOCK_WRITES_AFTER));
        // Also when it fails.
        drop(flush);
        let mut last = rig.pace.begin_flush(MOST, true, rig.now);
        for _ in 0..10 {
            rig.now += BLOCK_WRITES_AFTER * 2 / 3;
            last = rig.pace.begin_flush(MOST, true, rig.now);
            assert!(!rig.pace.pauses_writes(rig.now), "each is short");
        }
        last.end(rig.now);
        assert!(!rig.pace.pauses_writes(rig.now + BLOCK_WRITES_AFTER));
    }
}
