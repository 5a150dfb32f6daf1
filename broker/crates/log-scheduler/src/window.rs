//! Sums up what the shards report between two updates of the model. No I/O and no clock.
//!
//! The device's *lateness* is the late part of the time in which shards have operations in flight,
//! which does not grow with their number. A limit delays all shards and an outlier only one, so the
//! part counts in full only if half of the shards were late. A shard that is idle most of the time
//! loses little by a late operation, so lateness is at most the part of the window that one lost.

use std::time::Duration;

use corelog_runtime::Instant;

use super::WINDOW;
use super::model::Sample;
use super::shares::{CLASSES, ClassUsage};

/// What a shard has done. Operations that are in flight together count their time once.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Counts {
    pub(super) operations: u64,
    pub(super) bytes: u64,
    pub(super) busy: Duration,
    /// Without and with the time in which the shard ran tasks.
    pub(super) late: Duration,
    pub(super) late_with_cpu: Duration,
    /// The part of all time for which the shard waits for a CPU.
    pub(super) cpu_wait: f64,
    pub(super) stood_still: bool,
    pub(super) has_lingered: bool,
    pub(super) small_bytes: u64,
    pub(super) bypassed_bytes: u64,
    pub(super) appends: u64,
    pub(super) late_appends: u64,
    /// The device's time that each class took, and whether it had to wait.
    pub(super) classes: [(Duration, bool); CLASSES],
}

impl Counts {
    fn add(&mut self, other: &Self) {
        self.operations += other.operations;
        self.bytes += other.bytes;
        self.busy += other.busy;
        self.late += other.late;
        self.late_with_cpu += other.late_with_cpu;
        self.cpu_wait = self.cpu_wait.max(other.cpu_wait);
        self.stood_still |= other.stood_still;
        self.has_lingered |= other.has_lingered;
        self.small_bytes += other.small_bytes;
        self.bypassed_bytes += other.bypassed_bytes;
        self.appends += other.appends;
        self.late_appends += other.late_appends;
        for (class, other) in self.classes.iter_mut().zip(other.classes) {
            *class = (class.0 + other.0, class.1 || other.1);
        }
    }
}

/// What happened in one window.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Usage {
    pub(super) device: Sample,
    /// The part of the acknowledged appends that was late, if there were any.
    pub(super) late_appends: Option<f64>,
    /// The bytes per second of small appends at `sync`, and of those that bypassed the journal.
    pub(super) small_appends: f64,
    pub(super) bypassed: f64,
    pub(super) classes: [ClassUsage; CLASSES],
}

#[derive(Debug, Default)]
pub(super) struct Window {
    began: Option<Instant>,
    shards: Vec<Counts>,
}

impl Window {
    pub(super) fn add(&mut self, shard: usize, counts: &Counts) {
        let length = self.shards.len().max(shard + 1);
        self.shards.resize(length, Counts::default());
        self.shards[shard].add(counts);
    }

    pub(super) fn end(&mut self, now: Instant) -> Instant {
        *self.began.get_or_insert(now) + WINDOW
    }

    /// Begins the next window.
    pub(super) fn take(&mut self, now: Instant) -> Usage {
        let span = now - self.began.replace(now).unwrap_or(now);
        let mut all = Counts::default();
        self.shards.iter().for_each(|it| all.add(it));
        let rate = |count: u64| count as f64 / span.as_secs_f64();
        let part = |time: Duration| time.div_duration_f64(span);
        let device = Sample {
            span,
            bandwidth: rate(all.bytes),
            iops: rate(all.operations),
            late: self.lateness(part(all.busy), |it| (part(it.late) - it.cpu_wait).max(0.0)),
            late_with_cpu: self.lateness(part(all.busy), |it| part(it.late_with_cpu)),
            stood_still: all.stood_still,
            has_lingered: all.has_lingered,
            has_waited: all.classes.iter().any(|class| class.1),
        };
        self.shards.clear();
        Usage {
            device,
            late_appends: (all.appends > 0).then(|| rate(all.late_appends) / rate(all.appends)),
            small_appends: rate(all.small_bytes),
            bypassed: rate(all.bypassed_bytes),
            classes: all.classes.map(|(time, has_waited)| ClassUsage {
                used: part(time),
                has_waited,
            }),
        }
    }

    /// The time of all shards' operations and a shard's `late` time are in parts of the window.
    fn lateness(&self, busy: f64, late: impl Fn(&Counts) -> f64) -> f64 {
        let shards = || self.shards.iter().filter(|it| !it.busy.is_zero());
        let late = || shards().map(&late).filter(|it| *it > 0.0);
        let spread = 2.0 * late().count() as f64 / shards().count() as f64;
        let part = late().sum::<f64>() / busy * spread.min(1.0);
        late().reduce(f64::max).map_or(0.0, |most| most.min(part))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each shard is busy, late and without a CPU for these parts of the window.
    fn lateness(shards: &[(f64, f64, f64)]) -> f64 {
        let (mut window, began) = (Window::default(), corelog_runtime::now());
        let end = window.end(began);
        for (shard, &(busy, late, cpu_wait)) in shards.iter().enumerate() {
            let counts = Counts {
                busy: WINDOW.mul_f64(busy),
                late: WINDOW.mul_f64(late),
                cpu_wait,
                ..Counts::default()
            };
            window.add(shard, &counts);
        }
        window.take(end).device.late
    }

    #[test]
    fn neither_more_shards_nor_waiting_for_a_cpu_make_the_device_later() {
        for (cpu_wait, late) in [(0.0, 0.5), (0.25, 0.25), (0.75, 0.0)] {
            assert_eq!(lateness(&[(0.75, 0.5, cpu_wait)]), late);
            assert_eq!(lateness(&[(0.75, 0.5, cpu_wait); 192]), late);
        }
    }
}
