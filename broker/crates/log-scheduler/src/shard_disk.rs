//! One shard's side of the disk scheduler: times its operations, and waits for their turn.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use corelog_runtime::{BLOCK, Instant, Semaphore, now, sleep_until, turn_time};

use super::latency_limit::UsualLatency;
use super::{CLASSES, DiskScheduler, IoClass, RateLimit};

/// An operation is late after this many times its usual latency, twice its transfer time, and
/// [`JITTER`].
const LATE_FACTOR: u32 = 4;
const JITTER: Duration = Duration::from_millis(1);
/// A wait is split, to check whether it is still wanted.
const LONGEST_SLEEP: Duration = Duration::from_millis(10);
/// Shorter waits for a rate limit accumulate, because timers are coarser than this.
const SHORTEST_SLEEP: Duration = Duration::from_millis(2);
/// A commit queues behind the background I/O in flight, so that takes steps of this duration.
const STEP: Duration = Duration::from_micros(250);
const MIN_STEP_BYTES: usize = 64 << 10;
/// An fsync might never end under continuous writes, so these pause after this long.
const SLOW_FSYNC: Duration = Duration::from_millis(20);
/// Appends are slowed from this backlog on, and each by no more than this.
const BACKPRESSURE_FROM: f64 = 0.5;
const MAX_BACKPRESSURE: Duration = Duration::from_secs(1);
/// A shard reports its appends this often, so that they seldom touch what all shards share.
const REPORT_INTERVAL: Duration = Duration::from_millis(20);

/// Each has its own usual latency.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IoKind {
    Commit,
    Fsync,
    WriteOut,
    Read,
}

pub struct ShardDisk {
    scheduler: Arc<DiskScheduler>,
    /// About the tenth percentile of each kind's latency, without the transfer.
    usual: [Cell<Option<Duration>>; 4],
    classes: [ClassQueue; CLASSES],
    usual_latency: UsualLatency,
    appends: Cell<UnreportedAppends>,
}

#[derive(Clone, Copy, Default)]
struct UnreportedAppends {
    all: u64,
    late: u64,
    reported: Option<Instant>,
    /// As of that report, their latency is not the usual one.
    is_busy: bool,
}

struct ClassQueue {
    /// Only the first operation has a reservation, so that the others follow the newest plan, and
    /// cost nothing if they are cancelled.
    first: Semaphore,
    /// The upper bound from the settings.
    limit: RefCell<Option<Arc<RateLimit>>>,
}

impl ShardDisk {
    pub fn new(scheduler: Arc<DiskScheduler>) -> Self {
        Self {
            scheduler,
            usual: Default::default(),
            usual_latency: UsualLatency::default(),
            appends: Cell::default(),
            classes: std::array::from_fn(|_| ClassQueue {
                first: Semaphore::new(1),
                limit: RefCell::new(None),
            }),
        }
    }

    #[inline]
    pub fn scheduler(&self) -> &DiskScheduler {
        &self.scheduler
    }

    pub fn set_limit(&self, class: IoClass, limit: Arc<RateLimit>) {
        self.classes[class as usize].limit.replace(Some(limit));
    }

    /// Whether background I/O yields to commits now.
    #[inline]
    pub fn has_commits(&self) -> bool {
        self.scheduler.has_commits(now())
    }

    /// The size of the next background read or write, at most `largest`.
    #[inline]
    pub fn step(&self, largest: usize) -> usize {
        match self.has_commits() {
            true => self.small_step(largest),
            false => largest,
        }
    }

    /// Whether copies yield to producers now, who below `sync` cause few commits.
    #[inline]
    pub fn has_producers(&self) -> bool {
        let now = now();
        self.scheduler.has_commits(now) || self.scheduler.has_appends(now)
    }

    /// Counts `count` appends, the first of which `began` then.
    #[inline]
    pub fn appends_acknowledged(&self, began: Instant, count: u64) {
        let (now, mut appends) = (turn_time(), self.appends.get());
        let latency = now - began;
        appends.all += count;
        if self.usual_latency.is_late(latency) {
            appends.late += count;
        }
        if !appends.is_busy {
            self.usual_latency.learn(latency, count);
        }
        if appends
            .reported
            .is_none_or(|it| now - it >= REPORT_INTERVAL)
        {
            appends = self.report(appends, now);
        }
        self.appends.set(appends);
    }

    #[cold]
    fn report(&self, appends: UnreportedAppends, now: Instant) -> UnreportedAppends {
        self.usual_latency.update();
        self.scheduler.acknowledged(appends.all, appends.late, now);
        UnreportedAppends {
            reported: Some(now),
            is_busy: self.scheduler.latency_limit.is_busy.load(Relaxed),
            ..UnreportedAppends::default()
        }
    }

    /// The size of a background read or write that delays a commit little, at most `largest`.
    #[inline]
    pub fn small_step(&self, largest: usize) -> usize {
        let bytes = (self.scheduler.bandwidth() * STEP.as_secs_f64()) as usize;
        let bytes = bytes.max(self.scheduler.bytes_per_operation() as usize);
        largest.min(bytes.max(MIN_STEP_BYTES).next_multiple_of(BLOCK))
    }

    /// Waits for the turn of an operation of `class`, or until `is_urgent`. `backlog` tells how far
    /// the class lags behind appends that depend on it: at 1 they would have to stop.
    pub async fn admit(
        &self,
        class: IoClass,
        bytes: u64,
        backlog: f64,
        is_urgent: impl Fn() -> bool,
    ) {
        let queue = &self.classes[class as usize];
        let _first = queue.first.acquire(1).await;
        if is_urgent() {
            return;
        }
        let asked = now();
        let mut turn = self
            .scheduler
            .reserve_background(class, bytes, backlog, asked);
        if class.follows_latency() {
            let limited = (bytes as f64 * (1.0 - backlog)) as u64;
            turn = turn.max(self.scheduler.reserve_beside_appends(limited, asked));
        }
        let allowed = queue
            .limit
            .borrow()
            .as_ref()
            .map(|it| it.spend(bytes, asked));
        let allowed = allowed.filter(|it| *it - asked >= SHORTEST_SLEEP);
        let start = allowed.map_or(turn, |it| it.max(turn));
        while now() < start && !is_urgent() {
            sleep_until(start.min(now() + LONGEST_SLEEP)).await;
        }
    }

    /// Runs one operation of `bytes`, and tells the model how it went. The bytes of an fsync are
    /// those that it flushes.
    pub async fn run<T>(&self, kind: IoKind, bytes: u64, io: impl Future<Output = T>) -> T {
        let began = now();
        let result = io.await;
        let ended = now();
        let (took, transfer) = (ended - began, self.scheduler.cost(bytes, 0));
        let latency = took.saturating_sub(transfer).max(took / 8);
        let usual = self.usual[kind as usize].get().unwrap_or(latency);
        let late = took.saturating_sub(usual * LATE_FACTOR + 2 * transfer + JITTER);
        // A late operation counts little, or lasting saturation would soon look usual.
        let usual = match latency < usual {
            true => usual - usual / 32,
            false if late.is_zero() => usual + usual / 256,
            false => usual + usual / 4096,
        };
        self.usual[kind as usize].set(Some(usual.max(Duration::from_micros(5))));
        if matches!(kind, IoKind::Commit | IoKind::WriteOut) {
            self.scheduler.unsynced_bytes.fetch_add(bytes, Relaxed);
        }
        let moved = if kind == IoKind::Fsync { 0 } else { bytes };
        let is_commit = matches!(kind, IoKind::Commit | IoKind::Fsync);
        self.scheduler.completed(moved, late, is_commit, ended);
        result
    }

    /// Counts operations that were not timed, and their bytes.
    #[inline]
    pub fn count(&self, operations: u64, bytes: u64) {
        let all = &self.scheduler.window.all;
        all.operations.fetch_add(operations, Relaxed);
        all.bytes.fetch_add(bytes, Relaxed);
    }

    /// Counts appends that have waited for a class, so that they do not count as commits too.
    #[inline]
    pub fn count_admitted_appends(&self, bytes: u64) {
        let window = &self.scheduler.window;
        window.admitted_append_bytes.fetch_add(bytes, Relaxed);
    }

    #[inline]
    pub fn usual_fsync(&self) -> Duration {
        self.usual[IoKind::Fsync as usize].get().unwrap_or_default()
    }

    /// Whether commits must wait for the shard's fsync that `began` then. This holds producers to
    /// the rate that the device sustains.
    #[inline]
    pub fn waits_for_fsync(&self, began: Instant) -> bool {
        let is_slow = began.elapsed() >= SLOW_FSYNC.max(2 * self.usual_fsync());
        is_slow && self.scheduler.options.has_volatile_cache
            || self.scheduler.exceeds_recovery_limit()
    }

    /// The device's time for `bytes`.
    #[inline]
    pub fn transfer_time(&self, bytes: u64) -> Duration {
        self.scheduler.cost(bytes, 0)
    }

    /// The delay of an append that adds work of this `cost` to a `backlog`. It grows steeply as the
    /// backlog nears 1, so appends settle at the rate of that work.
    #[inline]
    pub fn backpressure(backlog: f64, cost: Duration) -> Duration {
        if backlog <= BACKPRESSURE_FROM {
            return Duration::ZERO;
        }
        let factor = (backlog - BACKPRESSURE_FROM) / (1.0 - backlog).max(0.0);
        let delay = Duration::try_from_secs_f64(cost.as_secs_f64() * factor);
        delay.unwrap_or(MAX_BACKPRESSURE).min(MAX_BACKPRESSURE)
    }
}
