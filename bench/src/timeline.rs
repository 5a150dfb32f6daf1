//! Samples throughput over time, to expose stalls that a mean hides.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::disk_flushes::DiskFlushes;

/// One step of a [`Timeline`]. A run's JSON names it as `timeline_step_s`.
pub(crate) const STEP: Duration = Duration::from_millis(100);

const BLOCKS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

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

/// A figure for each whole step: megabytes (10^6 bytes) a second, unless it says otherwise.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Timeline(pub(crate) Vec<f64>);

impl Timeline {
    /// Drops the steps before `start`.
    fn since(mut self, start: Duration) -> Self {
        let steps = (start.as_secs_f64() / STEP.as_secs_f64()).round() as usize;
        self.0.drain(..steps.min(self.0.len()));
        self
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Concatenates timelines.
    pub(crate) fn join<'a>(parts: impl IntoIterator<Item = &'a Self>) -> Self {
        let parts = parts.into_iter();
        Self(parts.flat_map(|part| part.0.iter().copied()).collect())
    }

    /// At most `width` blocks, each the mean of its steps, scaled to the highest.
    pub(crate) fn sparkline(&self, width: usize) -> String {
        let each = self.0.len().div_ceil(width.max(1)).max(1);
        let means: Vec<f64> = self
            .0
            .chunks(each)
            .map(|chunk| chunk.iter().sum::<f64>() / chunk.len() as f64)
            .collect();
        let highest = means.iter().copied().fold(0.0, f64::max);
        let block = |mean: &f64| match highest > 0.0 {
            true => BLOCKS[((mean / highest * 8.0).ceil() as usize).clamp(1, 8) - 1],
            false => BLOCKS[0],
        };
        means.iter().map(block).collect()
    }

    /// How long nothing at all was moved.
    pub(crate) fn standstill(&self) -> Duration {
        let still = self.0.iter().filter(|rate| **rate == 0.0).count();
        STEP * u32::try_from(still).unwrap_or(u32::MAX)
    }

    /// The slowest and the fastest step.
    pub(crate) fn range(&self) -> Option<(f64, f64)> {
        let lowest = self.0.iter().copied().reduce(f64::min)?;
        let highest = self.0.iter().copied().reduce(f64::max)?;
        Some((lowest, highest))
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
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn what_was_before_the_start_is_left_out() {
        let since = |steps: f64| Timeline(vec![1.0, 2.0, 3.0]).since(STEP.mul_f64(steps)).0;
        assert_eq!(since(0.1), [1.0, 2.0, 3.0]);
        assert_eq!(since(1.9), [3.0]);
        assert_eq!(since(9.0), [0.0; 0]);
    }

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

    #[test]
    fn a_sparkline_shows_the_means_of_neighbours() {
        let timeline = Timeline(vec![8.0, 8.0, 4.0, 4.0, 0.0, 2.0, 1.0, 1.0]);
        assert_eq!(timeline.sparkline(8), "██▄▄▁▂▁▁");
        assert_eq!(timeline.sparkline(4), "█▄▁▁");
        assert_eq!(timeline.range().unwrap(), (0.0, 8.0));
        assert_eq!(timeline.standstill(), STEP);
        assert_eq!(Timeline(vec![0.0, 0.0]).sparkline(9), "▁▁");
        assert_eq!(Timeline::default().sparkline(9), "");
        assert_eq!(Timeline::default().range(), None);
    }
}
