//! Samples throughput and the disk's flushes while a load runs.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use super::disk_flushes::DiskFlushes;
use crate::results::timeline::{STEP, Timeline};

/// Throughput and disk flush time per step.
#[derive(Clone, Debug, Default)]
pub(crate) struct Timelines {
    pub(crate) mb_per_s: Timeline,
    /// Seconds of the disk's flushes that ended in each step; empty if they are not known.
    pub(crate) flushed_s: Timeline,
}

impl Timelines {
    /// Runs `work` while sampling the byte counter and the disk.
    pub(crate) fn of<T>(
        bytes: &AtomicU64,
        disk: Option<&DiskFlushes>,
        work: impl FnOnce() -> T,
    ) -> (T, Self) {
        thread::scope(|scope| {
            let (working, done) = mpsc::channel::<()>();
            let watcher = scope.spawn(move || watch(bytes, disk, &done));
            let worked = work();
            drop(working);
            let course = watcher.join().expect("looking at counters does not panic");
            (worked, course)
        })
    }

    /// Drops the steps before `start`.
    pub(crate) fn since(self, start: Duration) -> Self {
        Self {
            mb_per_s: self.mb_per_s.since(start),
            flushed_s: self.flushed_s.since(start),
        }
    }
}

/// Samples until the sender of `done` is dropped. The final partial step is discarded as
/// inaccurate.
fn watch(bytes: &AtomicU64, disk: Option<&DiskFlushes>, done: &mpsc::Receiver<()>) -> Timelines {
    let mut course = Timelines::default();
    let flushed = || disk.and_then(DiskFlushes::so_far);
    let mut flushed_before = flushed();
    let mut moved = bytes.load(Ordering::Relaxed);
    let mut since = Instant::now();
    let mut next = since + STEP;
    loop {
        let left = next.saturating_duration_since(Instant::now());
        if done.recv_timeout(left) != Err(RecvTimeoutError::Timeout) {
            return course;
        }
        let (now, so_far) = (Instant::now(), bytes.load(Ordering::Relaxed));
        let elapsed = (now - since).as_secs_f64();
        let rate = so_far.saturating_sub(moved) as f64 / 1e6 / elapsed.max(1e-9);
        course.mb_per_s.0.push(rate);
        let flushed_now = flushed();
        if let Some((now, before)) = flushed_now.zip(flushed_before) {
            let flushed = now.saturating_sub(before);
            course.flushed_s.0.push(flushed.as_secs_f64());
        }
        flushed_before = flushed_now;
        (moved, since) = (so_far, now);
        next = (next + STEP).max(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_moved_in_a_step_is_its_rate() {
        let bytes = AtomicU64::new(500);
        let began = Instant::now();
        let (reported, course) = Timelines::of(&bytes, None, || {
            while began.elapsed() < 3 * STEP {
                bytes.fetch_add(1_000, Ordering::Relaxed);
                thread::yield_now();
            }
            "done"
        });
        assert_eq!(reported, "done");
        let timeline = course.mb_per_s;
        assert!(!timeline.0.is_empty());
        assert_eq!(course.flushed_s, Timeline::default());
        let moved = (bytes.load(Ordering::Relaxed) - 500) as f64 / 1e6;
        let in_steps: f64 = timeline
            .0
            .iter()
            .map(|rate| rate * STEP.as_secs_f64())
            .sum();
        assert!(
            in_steps > 0.0 && in_steps <= moved * 1.5,
            "{in_steps} of {moved}"
        );
    }
}
