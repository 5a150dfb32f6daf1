//! The timelines of throughput and of the disk's flushes while a load runs.

use std::sync::atomic::AtomicU64;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use corelog_bench_load::disk_flushes::DiskFlushes;
use corelog_bench_load::sampler::sample;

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
            let watcher = scope.spawn(move || sample(STEP, bytes, disk, &done));
            let worked = work();
            drop(working);
            let samples = watcher.join().expect("looking at counters does not panic");
            let timelines = Self {
                mb_per_s: Timeline(samples.mb_per_s),
                flushed_s: Timeline(samples.flushed_s),
            };
            (worked, timelines)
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

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;
    use std::time::Instant;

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
