//! The disk scheduler: decides when each kind of I/O may start. See `broker/docs/disk_scheduler.md`.
//!
//! All shards of a disk share one [`DiskScheduler`]. It does no I/O and reads no clock: each shard's
//! [`ShardDisk`] counts in its own memory, reports every 20 ms, and does the waiting. The shard that
//! sees a window end updates the model and publishes the result, and no other waits for it.

mod gathered_commits;
mod model;
mod pacer;
mod planner;
mod shard_disk;
mod shares;
mod usual_latency;
mod window;

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use corelog_runtime::{Instant, RateLimiter};

use gathered_commits::GatheredCommits;
pub use pacer::Pacer;
use planner::{MAX_UTILIZATION, Planner};
pub use shard_disk::{DiskStats, IoKind, ShardDisk};
use shares::CLASSES;
pub use shares::IoClass;
use window::{Counts, Usage, Window};

/// The name by which operators turn on the trace of the estimates.
const TARGET: &str = "corelog_log::resources::disk_scheduler";

/// The model is updated this often. Longer than the time slices of cgroups' throttles.
const WINDOW: Duration = Duration::from_millis(200);
/// Estimates may be wrong, so together they hold a commit back for no longer than this.
pub const MAX_COMMIT_DELAY: Duration = Duration::from_millis(50);
/// A shard reports this often, and a commit writes nothing that shards share in between.
const REPORT_INTERVAL: Duration = Duration::from_millis(20);
/// Idle time earns this much credit, so that a lone operation starts at once.
const BURST: Duration = Duration::from_millis(4);
/// A wait is split, to check whether it is still wanted.
const LONGEST_SLEEP: Duration = Duration::from_millis(10);
/// No disk moves more in the time of a seek.
const MAX_BYTES_PER_OPERATION: u64 = 4 << 20;

/// What is known about a disk before it is used.
#[doc(hidden)]
#[derive(Debug, Clone)]
pub struct DiskOptions {
    /// `None`: measured under load.
    pub bytes_per_second: Option<u64>,
    pub iops: Option<u64>,
    pub has_volatile_cache: bool,
    /// The most unsynced bytes that `journal.recovery.ms` allows.
    pub max_unsynced_bytes: Option<u64>,
    /// What an earlier run found, perhaps on another device. Each applies once it is met again.
    pub earlier_limits: DiskLimits,
}

/// The rates at which a device was saturated. Zero stands for none.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskLimits {
    pub bytes_per_second: u64,
    pub iops: u64,
}

impl Default for DiskOptions {
    fn default() -> Self {
        Self {
            bytes_per_second: None,
            iops: None,
            has_volatile_cache: true,
            max_unsynced_bytes: None,
            earlier_limits: DiskLimits::default(),
        }
    }
}

/// The bytes of a commit's logs that wait for its fsync and have little to write.
#[derive(Debug, Clone, Copy, Default)]
pub struct SmallAppends {
    pub bytes: u64,
    pub bypassed: u64,
}

/// The model of one disk, and the schedule of all shards' I/O on it.
#[derive(Debug)]
pub struct DiskScheduler {
    options: DiskOptions,
    /// The number of shards that use the disk.
    shards: AtomicUsize,
    /// Only ever taken with `try_lock`.
    planning: Mutex<(Window, Planner)>,
    plan: Plan,
    turns: Turns,
}

/// What every commit reads. It has its own cache lines, which seldom change.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Plan {
    bandwidth: AtomicF64,
    iops: AtomicF64,
    bytes_per_operation: AtomicU64,
    /// The fields of [`DiskLimits`].
    limits: [AtomicU64; 2],
    is_saturated: AtomicBool,
    gathers_commits: AtomicBool,
    /// The part of the device's time that each class may take.
    parts: [AtomicF64; CLASSES],
    /// The classes do not delay appends, whose latency so is the usual one.
    is_resting: AtomicBool,
    /// Of a commit that producers wait for, and of an append's acknowledgement.
    last_commit: LastTime,
    last_append: LastTime,
    last_late_operation: LastTime,
    /// Of each [`IoKind`]. A shard that begins on a saturated device must not take that for usual.
    first_latencies: [OnceLock<Duration>; 4],
}

/// Where shards take turns: for background I/O, and for commits on a device that is at its limits.
#[derive(Debug, Default)]
struct Turns {
    classes: [RateLimiter; CLASSES],
    commits: RateLimiter,
    gathered_commits: GatheredCommits,
    /// The time of all shards' operations on a device that seeks.
    seeks: RateLimiter,
    /// When work that waited for a gap on such a device last found one.
    last_gap: LastTime,
    /// The written bytes that were reported since the last fsync began.
    unsynced_bytes: AtomicU64,
}

impl Default for DiskScheduler {
    fn default() -> Self {
        Self::new(DiskOptions::default())
    }
}

impl DiskScheduler {
    #[doc(hidden)]
    pub fn new(options: DiskOptions) -> Self {
        let (plan, mut planner) = (Plan::default(), Planner::new(&options));
        plan.update(&mut planner, &Usage::default());
        Self {
            options,
            shards: AtomicUsize::new(0),
            planning: Mutex::new((Window::default(), planner)),
            plan,
            turns: Turns::default(),
        }
    }

    /// The [`DiskOptions::earlier_limits`] for the next run.
    #[doc(hidden)]
    pub fn limits(&self) -> DiskLimits {
        let [bytes_per_second, iops] = self.plan.limits.each_ref().map(|it| it.load(Relaxed));
        DiskLimits {
            bytes_per_second,
            iops,
        }
    }

    /// The bytes that cost as much as an operation. Zero while no limit of IOPS is known.
    #[doc(hidden)]
    #[inline]
    pub fn bytes_per_operation(&self) -> u64 {
        self.plan.bytes_per_operation.load(Relaxed)
    }

    /// Whether the device was saturated recently.
    #[doc(hidden)]
    #[inline]
    pub fn is_saturated(&self) -> bool {
        self.plan.is_saturated.load(Relaxed)
    }

    /// Whether the device lacks the bandwidth to write small appends at `sync` twice. Commits then
    /// wait for all that producers have in flight, so that it is large enough to bypass the journal.
    #[doc(hidden)]
    #[inline]
    pub fn gathers_commits(&self) -> bool {
        self.plan.gathers_commits.load(Relaxed)
    }

    #[doc(hidden)]
    #[inline]
    pub fn gathered_commits(&self) -> &GatheredCommits {
        &self.turns.gathered_commits
    }

    /// Takes the `counts` of a shard, and plans the next window if this one is over. Returns when
    /// the shard's next report is due, which is at once if another shard is reporting.
    fn report(&self, shard: usize, counts: &mut Counts, now: Instant) -> Instant {
        let Ok(mut planning) = self.planning.try_lock() else {
            return now;
        };
        let (window, planner) = &mut *planning;
        window.add(shard, &std::mem::take(counts));
        if now >= window.end(now) {
            self.plan.update(planner, &window.take(now));
        }
        window.end(now).min(now + REPORT_INTERVAL)
    }
}

impl Plan {
    fn update(&self, planner: &mut Planner, usage: &Usage) {
        let (parts, gathers) = (planner.update(usage), planner.gathers_commits(usage));
        let (model, limits) = (&planner.model, planner.model.limits());
        self.bandwidth.set(model.bandwidth());
        self.iops.set(model.iops());
        let bytes_per_operation = model.bytes_per_operation().min(MAX_BYTES_PER_OPERATION);
        self.bytes_per_operation.store(bytes_per_operation, Relaxed);
        self.limits[0].store(limits.bytes_per_second, Relaxed);
        self.limits[1].store(limits.iops, Relaxed);
        self.is_saturated.store(model.is_saturated(), Relaxed);
        self.gathers_commits.store(gathers, Relaxed);
        self.is_resting.store(planner.is_resting, Relaxed);
        for (published, part) in self.parts.iter().zip(parts) {
            published.set(part);
        }
        tracing::trace!(
            target: TARGET,
            bandwidth = model.bandwidth().round(),
            iops = model.iops().round(),
            gathers,
            background = planner.background.round(),
            ?usage
        );
    }
}

/// When something last happened on any shard. It is written once in a [`REPORT_INTERVAL`], and so
/// may be that much too early.
#[derive(Debug, Default)]
struct LastTime(RateLimiter);

impl LastTime {
    /// At most a [`WINDOW`].
    #[inline]
    fn age(&self, now: Instant) -> Duration {
        WINDOW.saturating_sub(self.0.debt(now))
    }

    #[inline]
    fn note(&self, now: Instant) {
        if self.age(now) >= REPORT_INTERVAL {
            self.lower_age(WINDOW, now);
        }
    }

    #[inline]
    fn lower_age(&self, by: Duration, now: Instant) {
        self.0.reserve(by, Duration::ZERO, now);
        self.0.limit_debt(WINDOW, now);
    }
}

#[derive(Debug, Default)]
struct AtomicF64(AtomicU64);

impl AtomicF64 {
    #[inline]
    fn get(&self) -> f64 {
        f64::from_bits(self.0.load(Relaxed))
    }

    fn set(&self, value: f64) {
        self.0.store(value.to_bits(), Relaxed);
    }
}
