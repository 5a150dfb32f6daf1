//! What all shards count between two updates of the model.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use super::model::Sample;
use super::planner::Usage;
use super::shares::{CLASSES, ClassUsage};
use super::{WINDOW, nanos};

/// The device stood still if no late operation completed for this long. The time slices of cgroups'
/// throttles are shorter.
const STANDSTILL: Duration = Duration::from_millis(150);

/// Times are in nanoseconds.
#[derive(Debug, Default)]
pub(super) struct Window {
    pub(super) began: AtomicU64,
    bytes: AtomicU64,
    operations: AtomicU64,
    late: LateTime,
    late_with_cpu: LateTime,
    late_commits: LateTime,
    stood_still: AtomicBool,
    /// The longest that a shard with late operations waits for a CPU in a [`WINDOW`].
    cpu_wait: AtomicU64,
    pub(super) has_lingered: AtomicBool,
    /// Bytes of small appends that waited for an fsync, and of those that bypassed the journal.
    pub(super) small_bytes: AtomicU64,
    pub(super) bypassed_bytes: AtomicU64,
    /// The device's time that each class took, and whether it had to wait.
    pub(super) used: [AtomicU64; CLASSES],
    pub(super) has_waited: [AtomicBool; CLASSES],
}

impl Window {
    #[inline]
    pub(super) fn add(&self, operations: u64, bytes: u64) {
        self.operations.fetch_add(operations, Relaxed);
        self.bytes.fetch_add(bytes, Relaxed);
    }

    /// Counts an operation that completed `at`, and `late` after it should have. Its shard was `idle`
    /// for some of its time, and waits for a CPU for the part `cpu_wait` of all time.
    pub(super) fn add_late(
        &self,
        late: Duration,
        idle: Duration,
        is_commit: bool,
        cpu_wait: f64,
        at: u64,
    ) {
        if self.late_with_cpu.add(late, at) >= STANDSTILL {
            self.stood_still.store(true, Relaxed);
        }
        // A shard that runs tasks sees a completion late, however fast the device is.
        let late = late.min(idle);
        self.late.add(late, at);
        if is_commit {
            self.late_commits.add(late, at);
        }
        self.cpu_wait
            .fetch_max(nanos(WINDOW.mul_f64(cpu_wait)), Relaxed);
    }

    /// Resets the counters, which cover `span`.
    pub(super) fn take(&self, span: Duration) -> Usage {
        let rate = |count: &AtomicU64| count.swap(0, Relaxed) as f64 / span.as_secs_f64();
        let part = |time: &AtomicU64, of| time.swap(0, Relaxed) as f64 / nanos(of) as f64;
        let cpu_wait = part(&self.cpu_wait, WINDOW);
        let late = |time: &LateTime| (part(&time.sum, span) - cpu_wait).max(0.0);
        let classes: [_; CLASSES] = std::array::from_fn(|class| ClassUsage {
            used: part(&self.used[class], span),
            has_waited: self.has_waited[class].swap(false, Relaxed),
        });
        Usage {
            device: Sample {
                span,
                bandwidth: rate(&self.bytes),
                iops: rate(&self.operations),
                late: late(&self.late),
                late_with_cpu: part(&self.late_with_cpu.sum, span),
                stood_still: self.stood_still.swap(false, Relaxed),
                has_lingered: self.has_lingered.swap(false, Relaxed),
                has_waited: classes.iter().any(|class| class.has_waited),
            },
            late_commits: late(&self.late_commits),
            small_appends: rate(&self.small_bytes),
            bypassed: rate(&self.bypassed_bytes),
            classes,
        }
    }
}

/// For how long some operation was late, and when the last such time ended.
#[derive(Debug, Default)]
struct LateTime {
    sum: AtomicU64,
    until: AtomicU64,
}

impl LateTime {
    /// Returns the time that was added. Operations that are late together count once.
    fn add(&self, late: Duration, at: u64) -> Duration {
        let uncounted = at.saturating_sub(self.until.fetch_max(at, Relaxed));
        let added = nanos(late).min(uncounted);
        self.sum.fetch_add(added, Relaxed);
        Duration::from_nanos(added)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_for_a_cpu_does_not_make_the_device_late() {
        for (cpu_wait, late) in [(0.0, 0.5), (0.25, 0.25), (0.75, 0.0)] {
            let window = Window::default();
            (0..3).for_each(|_| window.add_late(WINDOW, WINDOW / 2, true, cpu_wait, nanos(WINDOW)));
            let usage = window.take(WINDOW);
            assert_eq!((usage.device.late, usage.late_commits), (late, late));
        }
    }
}
