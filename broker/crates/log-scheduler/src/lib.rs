//! The disk scheduler: decides when each kind of I/O may start. See `broker/docs/disk_scheduler.md`.
//!
//! All shards of a disk share one [`DiskScheduler`]. It does no I/O and reads no clock: each shard's
//! [`ShardDisk`] reports completions and does the waiting. Shards count and reserve in atomics. The
//! one that sees a window end updates the model and publishes the result, and no other waits for it.

mod gathered_commits;
mod latency_limit;
mod model;
mod pacer;
mod planner;
mod shard_disk;
mod shares;
mod window;

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use corelog_runtime::{Instant, RateLimiter};

use gathered_commits::GatheredCommits;
use latency_limit::{INITIAL_RATE, LatencySample};
pub use pacer::Pacer;
use planner::{MAX_UTILIZATION, Planner};
pub use shard_disk::{DiskStats, IoKind, ShardDisk};
pub use shares::IoClass;
use shares::{CLASSES, divide};
use window::Window;

/// The name by which operators turn on the trace of the estimates.
const TARGET: &str = "corelog_log::resources::disk_scheduler";

/// The model is updated this often. Longer than the time slices of cgroups' throttles.
const WINDOW: Duration = Duration::from_millis(200);
/// Estimates may be wrong, so together they hold a commit back for no longer than this.
pub const MAX_COMMIT_DELAY: Duration = Duration::from_millis(50);
/// The part of the IOPS that commits may take. Each takes a write and an fsync.
const COMMIT_IOPS: f64 = 0.7;
const OPERATIONS_PER_COMMIT: f64 = 2.0;
/// Idle time earns this much credit, so that a lone operation starts at once.
const BURST: Duration = Duration::from_millis(4);
/// A wait is split, to check whether it is still wanted.
const LONGEST_SLEEP: Duration = Duration::from_millis(10);
/// No disk moves more in the time of a seek.
const MAX_BYTES_PER_OPERATION: u64 = 4 << 20;
/// Fewer unsynced bytes than this stall nothing, and may wait for `journal.flush.ms`.
const FSYNC_BYTES: u64 = 1 << 20;
/// Background fsyncs take at most one operation in this many.
const OPERATIONS_PER_FSYNC: u64 = 16;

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

/// The model of one disk, and the schedule of all shards' I/O on it.
#[derive(Debug)]
pub struct DiskScheduler {
    options: DiskOptions,
    /// The times below are in nanoseconds after this.
    origin: OnceLock<Instant>,
    /// The number of shards that use the disk.
    shards: AtomicU64,
    window: Window,
    /// Only ever taken with `try_lock`.
    planner: Mutex<Planner>,
    bandwidth: AtomicF64,
    iops: AtomicF64,
    bytes_per_operation: AtomicU64,
    /// The fields of [`DiskLimits`].
    limits: [AtomicU64; 2],
    is_saturated: AtomicBool,
    gathers_commits: AtomicBool,
    gathered_commits: GatheredCommits,
    classes: [ClassState; CLASSES],
    commits: RateLimiter,
    /// The time of all shards' operations on a device that seeks.
    seeks: RateLimiter,
    /// When work that waited for a gap on such a device last found one.
    last_gap: AtomicU64,
    /// Background I/O yields to commits until then.
    yields_until: AtomicU64,
    /// Bytes written since the last fsync began.
    unsynced_bytes: AtomicU64,
    latency_limit: LatencyLimit,
}

/// The common limit of the classes that [follow the appends' latency](IoClass::follows_latency).
#[derive(Debug, Default)]
struct LatencyLimit {
    /// In bytes per second.
    rate: AtomicF64,
    limiter: RateLimiter,
    /// It applies until then, for want of newer appends.
    applies_until: AtomicU64,
    /// The limited I/O may delay appends now, so their latency is not the usual one.
    is_busy: AtomicBool,
    /// The counters of the current window.
    appends: AtomicU64,
    late_appends: AtomicU64,
    has_io: AtomicBool,
    has_waited: AtomicBool,
}

impl LatencyLimit {
    fn end_window(&self) {
        let sample = LatencySample {
            appends: self.appends.swap(0, Relaxed),
            late_appends: self.late_appends.swap(0, Relaxed),
            has_io: self.has_io.swap(false, Relaxed),
            has_waited: self.has_waited.swap(false, Relaxed),
        };
        let rate = sample.adjust(self.rate.get());
        self.rate.set(rate);
        self.is_busy.store(!sample.is_resting(rate), Relaxed);
        tracing::trace!(target: TARGET, rate = rate.round(), ?sample);
    }
}

/// The bytes of a commit's logs that wait for its fsync and have little to write.
#[derive(Debug, Clone, Copy, Default)]
pub struct SmallAppends {
    pub bytes: u64,
    pub bypassed: u64,
}

#[derive(Debug)]
struct ClassState {
    /// The part of the device's time that the class may take.
    part: AtomicF64,
    limiter: RateLimiter,
}

impl Default for DiskScheduler {
    fn default() -> Self {
        Self::new(DiskOptions::default())
    }
}

impl DiskScheduler {
    #[doc(hidden)]
    pub fn new(options: DiskOptions) -> Self {
        let planner = Planner::new(&options);
        let (model, limits) = (&planner.model, planner.model.limits());
        Self {
            options,
            origin: OnceLock::new(),
            shards: AtomicU64::new(0),
            window: Window::default(),
            bandwidth: AtomicF64::new(model.bandwidth()),
            iops: AtomicF64::new(model.iops()),
            bytes_per_operation: AtomicU64::new(model.bytes_per_operation()),
            limits: [limits.bytes_per_second, limits.iops].map(AtomicU64::new),
            planner: Mutex::new(planner),
            is_saturated: AtomicBool::new(false),
            gathers_commits: AtomicBool::new(false),
            gathered_commits: GatheredCommits::default(),
            classes: std::array::from_fn(|_| ClassState {
                part: AtomicF64::new(MAX_UTILIZATION),
                limiter: RateLimiter::default(),
            }),
            commits: RateLimiter::default(),
            seeks: RateLimiter::default(),
            last_gap: AtomicU64::new(0),
            yields_until: AtomicU64::new(0),
            unsynced_bytes: AtomicU64::new(0),
            latency_limit: LatencyLimit {
                rate: AtomicF64::new(INITIAL_RATE),
                ..LatencyLimit::default()
            },
        }
    }

    /// The estimated bytes per second.
    #[inline]
    pub(crate) fn bandwidth(&self) -> f64 {
        self.bandwidth.get()
    }

    /// The [`DiskOptions::earlier_limits`] for the next run.
    #[doc(hidden)]
    pub fn limits(&self) -> DiskLimits {
        let [bytes_per_second, iops] = self.limits.each_ref().map(|it| it.load(Relaxed));
        DiskLimits {
            bytes_per_second,
            iops,
        }
    }

    /// The bytes that cost as much as an operation. Zero while no limit of IOPS is known.
    #[doc(hidden)]
    #[inline]
    pub fn bytes_per_operation(&self) -> u64 {
        self.bytes_per_operation
            .load(Relaxed)
            .min(MAX_BYTES_PER_OPERATION)
    }

    /// Whether the device was saturated recently.
    #[doc(hidden)]
    #[inline]
    pub fn is_saturated(&self) -> bool {
        self.is_saturated.load(Relaxed)
    }

    /// Whether the device lacks the bandwidth to write small appends at `sync` twice. Commits then
    /// wait for all that producers have in flight, so that it is large enough to bypass the journal.
    #[doc(hidden)]
    #[inline]
    pub fn gathers_commits(&self) -> bool {
        self.gathers_commits.load(Relaxed)
    }

    /// The device's time for `operations` that move `bytes` together.
    #[inline]
    fn cost(&self, bytes: u64, operations: u64) -> Duration {
        let transfer = bytes as f64 / self.bandwidth.get();
        Duration::from_secs_f64(transfer.max(operations as f64 / self.iops.get()))
    }

    /// Reserves the IOPS of a commit. Returns when it may start: after no more than `patience`,
    /// unless the IOPS are stated.
    #[doc(hidden)]
    pub fn reserve_commit(&self, patience: Duration, now: Instant) -> Instant {
        let seconds = OPERATIONS_PER_COMMIT / (COMMIT_IOPS * self.iops.get());
        if seconds <= 0.0 {
            return now;
        }
        let turn = self
            .commits
            .reserve(Duration::from_secs_f64(seconds), BURST, now);
        if turn <= now {
            return now;
        }
        self.window.has_lingered.store(true, Relaxed);
        if turn - now <= patience || self.options.iops.is_some() {
            return turn;
        }
        // Commits that start before their turns must not push later turns ever further away.
        self.commits.limit_debt(MAX_COMMIT_DELAY, now);
        now + patience
    }

    /// `is_background`: the commit has only the appends of followers that catch up.
    #[doc(hidden)]
    #[inline]
    pub fn commit_began(&self, small: SmallAppends, is_background: bool, now: Instant) {
        if !is_background {
            self.yields_until.store(self.nanos(now + WINDOW), Relaxed);
        }
        let window = &self.window;
        window.small_bytes.fetch_add(small.bytes, Relaxed);
        window.bypassed_bytes.fetch_add(small.bypassed, Relaxed);
    }

    #[doc(hidden)]
    #[inline]
    pub fn gathered_commits(&self) -> &GatheredCommits {
        &self.gathered_commits
    }

    /// Whether there are commits that background I/O must yield to.
    #[doc(hidden)]
    #[inline]
    pub fn has_commits(&self, now: Instant) -> bool {
        self.nanos(now) < self.yields_until.load(Relaxed)
    }

    /// Whether there are producers whose latency limits some classes.
    #[inline]
    pub(crate) fn has_appends(&self, now: Instant) -> bool {
        self.nanos(now) < self.latency_limit.applies_until.load(Relaxed)
    }

    /// Counts appends that have been acknowledged, of which some were `late`.
    fn acknowledged(&self, appends: u64, late: u64, now: Instant) {
        let limit = &self.latency_limit;
        limit.applies_until.store(self.nanos(now + WINDOW), Relaxed);
        limit.appends.fetch_add(appends, Relaxed);
        limit.late_appends.fetch_add(late, Relaxed);
        self.advance(now);
    }

    /// Reserves `bytes` of the latency limit. Returns when they may start.
    fn reserve_beside_appends(&self, bytes: u64, now: Instant) -> Instant {
        if !self.has_appends(now) {
            return now;
        }
        let limit = &self.latency_limit;
        limit.has_io.store(true, Relaxed);
        let interval = RateLimiter::cost(bytes, limit.rate.get());
        let start = limit.limiter.reserve(interval, BURST, now);
        if start > now {
            limit.has_waited.store(true, Relaxed);
        }
        start
    }

    /// Reserves the device for one operation of `class`. Returns when it may start. The class runs
    /// ahead of its share as its `backlog` grows from 0 to 1.
    fn reserve_background(
        &self,
        class: IoClass,
        bytes: u64,
        backlog: f64,
        now: Instant,
    ) -> Instant {
        self.advance(now);
        if !self.has_commits(now) {
            return now;
        }
        let (state, cost) = (&self.classes[class as usize], self.cost(bytes, 1));
        self.window.used[class as usize].fetch_add(nanos(cost), Relaxed);
        let interval = cost.mul_f64((1.0 - backlog).clamp(0.0, 1.0) / state.part.get());
        let start = state.limiter.reserve(interval, BURST, now);
        if start > now {
            self.window.has_waited[class as usize].store(true, Relaxed);
        }
        start
    }

    /// Ends the window if it is over, and plans the next.
    fn advance(&self, now: Instant) {
        let (window, at) = (&self.window, self.nanos(now));
        let span = || Duration::from_nanos(at.saturating_sub(window.began.load(Relaxed)));
        if span() < WINDOW {
            return;
        }
        let Ok(mut planner) = self.planner.try_lock() else {
            return;
        };
        // Another shard may just have ended it.
        let span = span();
        if span >= WINDOW {
            window.began.store(at, Relaxed);
            self.plan(&mut planner, span);
            self.latency_limit.end_window();
        }
    }

    fn plan(&self, planner: &mut Planner, span: Duration) {
        let usage = self.window.take(span);
        let background = planner.update(&usage);
        let gathers = planner.gathers_commits(&usage);
        let model = &planner.model;
        self.bandwidth.set(model.bandwidth());
        self.iops.set(model.iops());
        self.bytes_per_operation
            .store(model.bytes_per_operation(), Relaxed);
        self.limits[0].store(model.limits().bytes_per_second, Relaxed);
        self.limits[1].store(model.limits().iops, Relaxed);
        self.is_saturated.store(model.is_saturated(), Relaxed);
        self.gathers_commits.store(gathers, Relaxed);
        tracing::trace!(
            target: TARGET,
            bandwidth = model.bandwidth().round(),
            iops = model.iops().round(),
            gathers,
            background,
            small_appends = usage.small_appends.round(),
            bypassed = usage.bypassed.round(),
            sample = ?usage.device
        );
        let parts = divide(background, &usage.classes);
        for (class, part) in self.classes.iter().zip(parts) {
            class.part.set(part);
        }
    }

    /// Whether a background fsync is due. It always is at `most` unsynced bytes.
    ///
    /// A device may serve nothing else while it flushes its cache, so the cache is kept shallow.
    #[doc(hidden)]
    #[inline]
    pub fn is_fsync_due(&self, most: u64) -> bool {
        let limit = match self.options.max_unsynced_bytes {
            Some(_) => FSYNC_BYTES,
            None if self.options.has_volatile_cache => {
                FSYNC_BYTES.max(OPERATIONS_PER_FSYNC * self.bytes_per_operation())
            }
            None => most,
        };
        self.unsynced_bytes.load(Relaxed) >= limit.min(most)
    }

    #[doc(hidden)]
    #[inline]
    pub fn fsync_began(&self) {
        self.unsynced_bytes.store(0, Relaxed);
    }

    /// Whether the next fsync would exceed `journal.recovery.ms`.
    #[inline]
    fn exceeds_recovery_limit(&self) -> bool {
        let limit = self.options.max_unsynced_bytes;
        limit.is_some_and(|it| self.unsynced_bytes.load(Relaxed) >= it.max(FSYNC_BYTES))
    }

    #[inline]
    fn nanos(&self, time: Instant) -> u64 {
        nanos(time - *self.origin.get_or_init(|| time - WINDOW))
    }
}

#[inline]
fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

#[derive(Debug, Default)]
struct AtomicF64(AtomicU64);

impl AtomicF64 {
    fn new(value: f64) -> Self {
        Self(AtomicU64::new(value.to_bits()))
    }

    #[inline]
    fn get(&self) -> f64 {
        f64::from_bits(self.0.load(Relaxed))
    }

    #[inline]
    fn set(&self, value: f64) {
        self.0.store(value.to_bits(), Relaxed);
    }
}
