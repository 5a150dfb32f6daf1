//! Samples throughput and the disk's flushes, on a thread beside the load.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use crate::disk_flushes::DiskFlushes;

/// A figure for each step.
#[derive(Default)]
pub struct Samples {
    pub mb_per_s: Vec<f64>,
    /// Seconds of the disk's flushes that ended in the step; empty if they are not known.
    pub flushed_s: Vec<f64>,
}

/// Samples until the sender of `done` is dropped. The final partial step is discarded as
/// inaccurate.
pub fn sample(
    step: Duration,
    bytes: &AtomicU64,
    disk: Option<&DiskFlushes>,
    done: &Receiver<()>,
) -> Samples {
    let mut samples = Samples::default();
    let flushed = || disk.and_then(DiskFlushes::so_far);
    let mut flushed_before = flushed();
    let mut moved = bytes.load(Ordering::Relaxed);
    let mut since = Instant::now();
    let mut next = since + step;
    loop {
        let left = next.saturating_duration_since(Instant::now());
        if done.recv_timeout(left) != Err(RecvTimeoutError::Timeout) {
            return samples;
        }
        let (now, so_far) = (Instant::now(), bytes.load(Ordering::Relaxed));
        let elapsed = (now - since).as_secs_f64();
        let rate = so_far.saturating_sub(moved) as f64 / 1e6 / elapsed.max(1e-9);
        samples.mb_per_s.push(rate);
        let flushed_now = flushed();
        if let Some((now, before)) = flushed_now.zip(flushed_before) {
            let flushed = now.saturating_sub(before);
            samples.flushed_s.push(flushed.as_secs_f64());
        }
        flushed_before = flushed_now;
        (moved, since) = (so_far, now);
        next = (next + step).max(now);
    }
}
