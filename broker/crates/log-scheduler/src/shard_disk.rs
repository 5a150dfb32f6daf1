//! One shard's side of the disk scheduler: times its operations, and waits for their turn.
//!
//! A device may do nothing else while it flushes its cache, so an fsync starts after each MiB, or
//! after more on a device with few IOPS. Commits wait for an fsync that has taken 20 ms and twice
//! its usual time. Neither rule applies if `queue/write_cache` says `write through`, unless
//! `journal.recovery.ms` is set. Commits also wait for an fsync if more has been written meanwhile
//! than that setting allows.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use corelog_runtime::{
    BLOCK, Instant, MAX_IO, RateLimiter, Semaphore, idle_time, now, run_queue_time, sleep_until,
    turn_time,
};

use super::usual_latency::UsualLatency;
use super::{
    BURST, CLASSES, Counts, DiskScheduler, IoClass, LONGEST_SLEEP, MAX_COMMIT_DELAY,
    MAX_UTILIZATION, SmallAppends, WINDOW,
};

/// An operation is late after this many times its usual latency, twice its transfer time, and
/// [`JITTER`].
const LATE_FACTOR: u32 = 4;
const JITTER: Duration = Duration::from_millis(1);
/// The device stood still if no late operation completed for this long. The time slices of cgroups'
/// throttles are shorter.
const STANDSTILL: Duration = Duration::from_millis(150);
/// The part of the IOPS that commits may take. Each takes a write and an fsync.
const COMMIT_IOPS: f64 = 0.7;
const OPERATIONS_PER_COMMIT: f64 = 2.0;
/// Fewer unsynced bytes than this stall nothing, and may wait for `journal.flush.ms`.
const FSYNC_BYTES: u64 = 1 << 20;
/// Background fsyncs take at most one operation in this many.
const OPERATIONS_PER_FSYNC: u64 = 16;
/// A commit queues behind the background I/O in flight, so that takes steps of this duration.
const STEP: Duration = Duration::from_micros(250);
const MIN_STEP_BYTES: usize = 64 << 10;
/// An fsync might never end under continuous writes, so these pause after this long.
const SLOW_FSYNC: Duration = Duration::from_millis(20);
/// Appends are slowed from this backlog on, and each by no more than this.
const BACKPRESSURE_FROM: f64 = 0.5;
const MAX_BACKPRESSURE: Duration = Duration::from_secs(1);
/// A device whose every operation takes this long serves one at a time.
const MIN_SEEK: Duration = Duration::from_millis(4);
/// Commits may leave such a device no gap, so paced work waits no longer for one.
const MAX_GAP_WAIT: Duration = WINDOW;
/// Work that has found no gap takes one operation in this many.
const OVERDUE_SEEKS: u32 = 3;
/// The limit while other work takes the gaps. Waiters have no queue, so one could lose every time.
const MAX_CONTENDED_GAP_WAIT: Duration = Duration::from_secs(3);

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
    index: usize,
    /// What the scheduler does not know yet, and when it is to be told.
    counts: RefCell<Counts>,
    unsynced_bytes: Cell<u64>,
    next_report: Cell<Instant>,
    /// When the last operation ended, and the last late one.
    last_ended: Cell<Instant>,
    last_late: Cell<Instant>,
    /// About the tenth percentile of each kind's latency, without the transfer.
    usual: [Cell<Option<Duration>>; 4],
    /// The time of the fastest operation so far.
    shortest: Cell<Option<Duration>>,
    classes: [ClassQueue; CLASSES],
    usual_latency: UsualLatency,
    /// The last reading of [`run_queue_time`], and by what part of the time it had grown.
    run_queue: Cell<Option<(Instant, Duration)>>,
    cpu_wait: Cell<f64>,
    delayed_commits: Cell<u64>,
    commit_delay: Cell<Duration>,
}

/// The scheduler's estimates, and what they have cost one shard's commits.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct DiskStats {
    pub bytes_per_second: u64,
    /// Zero while no limit is known.
    pub iops: u64,
    pub is_saturated: bool,
    pub delayed_commits: u64,
    pub commit_delay: Duration,
}

struct ClassQueue {
    /// Only the first operation has a reservation, so that the others follow the newest plan, and
    /// cost nothing if they are cancelled.
    first: Semaphore,
    /// The upper bound from the settings, in bytes per second.
    limit: RefCell<Option<(f64, Arc<RateLimiter>)>>,
}

impl Drop for ShardDisk {
    fn drop(&mut self) {
        self.scheduler.shards.fetch_sub(1, Relaxed);
    }
}

impl ShardDisk {
    pub fn new(scheduler: Arc<DiskScheduler>) -> Self {
        Self {
            index: scheduler.shards.fetch_add(1, Relaxed),
            scheduler,
            counts: RefCell::default(),
            unsynced_bytes: Cell::default(),
            next_report: Cell::new(now()),
            last_ended: Cell::new(now()),
            last_late: Cell::new(now()),
            usual: Default::default(),
            shortest: Cell::default(),
            usual_latency: UsualLatency::default(),
            run_queue: Cell::default(),
            cpu_wait: Cell::default(),
            delayed_commits: Cell::default(),
            commit_delay: Cell::default(),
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

    /// This shard's part of a rate that is meant for the whole disk.
    #[inline]
    pub fn share_of(&self, rate: f64) -> f64 {
        rate / self.scheduler.shards.load(Relaxed) as f64
    }

    /// Bounds `class` together with all other users of `limiter`.
    pub fn set_limit(&self, class: IoClass, bytes_per_second: u64, limiter: Arc<RateLimiter>) {
        let limit = (bytes_per_second.max(1) as f64, limiter);
        self.classes[class as usize].limit.replace(Some(limit));
    }

    pub fn stats(&self) -> DiskStats {
        // No completion ends the window of an idle disk.
        self.report_if_due(now());
        let is_limited = self.scheduler.bytes_per_operation() > 0;
        let found = is_limited.then(|| self.scheduler.limits().iops);
        DiskStats {
            bytes_per_second: self.bandwidth() as u64,
            iops: self.scheduler.options.iops.or(found).unwrap_or(0),
            is_saturated: self.scheduler.is_saturated(),
            delayed_commits: self.delayed_commits.get(),
            commit_delay: self.commit_delay.get(),
        }
    }

    /// Counts a commit that back-pressure, lingering or gathering has held back.
    pub fn commit_waited(&self, delay: Duration) {
        self.delayed_commits.update(|count| count + 1);
        self.commit_delay.update(|sum| sum + delay);
    }

    /// Reserves the IOPS of a commit. Returns when it may start: after no more than `patience`,
    /// unless the IOPS are stated.
    pub fn reserve_commit(&self, patience: Duration, now: Instant) -> Instant {
        let seconds = OPERATIONS_PER_COMMIT / (COMMIT_IOPS * self.scheduler.plan.iops.get());
        if seconds <= 0.0 {
            return now;
        }
        let commits = &self.scheduler.turns.commits;
        let turn = commits.reserve(Duration::from_secs_f64(seconds), BURST, now);
        self.counts.borrow_mut().has_lingered |= turn > now;
        if turn - now <= patience || self.scheduler.options.iops.is_some() {
            return turn.max(now);
        }
        // Commits that start before their turns must not push later turns ever further away.
        commits.limit_debt(MAX_COMMIT_DELAY, now);
        now + patience
    }

    /// `is_background`: the commit has only the appends of followers that catch up.
    #[inline]
    pub fn commit_began(&self, small: SmallAppends, is_background: bool, now: Instant) {
        if !is_background {
            self.scheduler.plan.last_commit.note(now);
        }
        let mut counts = self.counts.borrow_mut();
        counts.small_bytes += small.bytes;
        counts.bypassed_bytes += small.bypassed;
    }

    /// Whether there are commits that read-ahead must yield to.
    #[inline]
    pub fn has_commits(&self) -> bool {
        self.scheduler.plan.last_commit.age(now()) < WINDOW
    }

    /// Whether the classes yield to producers now, who below `sync` cause few commits.
    #[inline]
    pub fn has_producers(&self) -> bool {
        let (plan, now) = (&self.scheduler.plan, now());
        plan.last_commit.age(now) < WINDOW || plan.last_append.age(now) < WINDOW
    }

    /// Counts `count` appends, the first of which `began` then.
    #[inline]
    pub fn appends_acknowledged(&self, began: Instant, count: u64) {
        let (plan, now) = (&self.scheduler.plan, turn_time());
        let latency = now - began;
        self.counts.borrow_mut().appends += count;
        if self.usual_latency.is_late(latency) {
            self.counts.borrow_mut().late_appends += count;
        }
        if plan.is_resting.load(Relaxed) {
            self.usual_latency.learn(latency, count);
        }
        plan.last_append.note(now);
        self.report_if_due(now);
    }

    #[inline]
    fn report_if_due(&self, now: Instant) {
        if now >= self.next_report.get() {
            self.report(now);
        }
    }

    #[cold]
    fn report(&self, now: Instant) {
        let (scheduler, counts) = (&self.scheduler, &mut *self.counts.borrow_mut());
        self.usual_latency.update();
        let unsynced = self.unsynced_bytes.take();
        scheduler.turns.unsynced_bytes.fetch_add(unsynced, Relaxed);
        self.next_report
            .set(scheduler.report(self.index, counts, now));
    }

    /// The size of the next background read or write, at most `largest`. Beside producers it delays
    /// a commit little.
    #[inline]
    pub fn step(&self, largest: usize) -> usize {
        if !self.has_producers() {
            return largest;
        }
        let bytes = (self.bandwidth() * STEP.as_secs_f64()) as usize;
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
        self.report_if_due(asked);
        let turn = match self.has_producers() {
            true => self.reserve_share(class as usize, bytes, backlog, asked),
            false => asked,
        };
        let allowed = queue.limit.borrow().as_ref().map(|(rate, limiter)| {
            let cost = RateLimiter::cost(bytes, *rate);
            limiter.reserve(cost, Duration::ZERO, asked) + cost
        });
        // Short waits accumulate, because timers are coarse.
        let allowed = allowed.filter(|it| *it - asked >= BURST / 2);
        let start = allowed.map_or(turn, |it| it.max(turn));
        while now() < start && !is_urgent() {
            sleep_until(start.min(now() + LONGEST_SLEEP)).await;
        }
    }

    fn reserve_share(&self, class: usize, bytes: u64, backlog: f64, now: Instant) -> Instant {
        let DiskScheduler { plan, turns, .. } = &*self.scheduler;
        let operation = Duration::from_secs_f64(plan.iops.get().recip());
        let cost = self.transfer_time(bytes).max(operation);
        let interval = cost.mul_f64((1.0 - backlog).clamp(0.0, 1.0) / plan.parts[class].get());
        let start = turns.classes[class].reserve(interval, BURST, now);
        let (used, has_waited) = &mut self.counts.borrow_mut().classes[class];
        *used += cost;
        *has_waited |= start > now;
        start
    }

    /// The time of an operation, if the device seeks.
    #[inline]
    pub fn seek_time(&self) -> Option<Duration> {
        self.shortest.get().filter(|it| *it >= MIN_SEEK)
    }

    /// The bytes that cost as much as an operation, by a limit of IOPS or by the time of a seek.
    pub fn bytes_per_operation(&self) -> u64 {
        let seek = self.seek_time().unwrap_or_default();
        let by_seek = (seek.as_secs_f64() * self.bandwidth()) as u64;
        by_seek.max(self.scheduler.bytes_per_operation())
    }

    /// On a device that seeks, waits until it has served what all shards have asked of it, and
    /// reserves it for `operations` that can wait.
    pub async fn wait_for_gap(&self, operations: u32, is_urgent: impl Fn() -> bool) {
        let (turns, asked) = (&self.scheduler.turns, now());
        loop {
            let (busy, waited) = (turns.seeks.debt(now()), asked.elapsed());
            if busy.is_zero() && self.seek_time().is_some() {
                turns.last_gap.note(now());
            }
            // A gap that other work has taken shows that commits leave some.
            let is_overdue = waited.min(turns.last_gap.age(now())) >= MAX_GAP_WAIT
                || waited >= MAX_CONTENDED_GAP_WAIT;
            if let Some(seek) = self.seek_time().filter(|_| is_overdue) {
                // Otherwise all waiters would be overdue together, and one commit would follow all.
                (turns.last_gap).lower_age(seek * OVERDUE_SEEKS * operations, now());
            }
            if busy.is_zero() || is_overdue || is_urgent() {
                return self.reserve_seeks(operations, now());
            }
            sleep_until(now() + busy.min(LONGEST_SLEEP)).await;
        }
    }

    /// On a device that seeks, reserves it for `operations` without waiting for a gap.
    #[inline]
    pub fn reserve_seeks(&self, operations: u32, now: Instant) {
        if let Some(seek) = self.seek_time() {
            let (seeks, time) = (&self.scheduler.turns.seeks, seek * operations);
            seeks.reserve(time.div_f64(MAX_UTILIZATION), Duration::ZERO, now);
            seeks.limit_debt(MAX_GAP_WAIT, now);
        }
    }

    /// Runs one operation of `bytes`, and tells the model how it went. The bytes of an fsync are
    /// those that it flushes.
    pub async fn run<T>(&self, kind: IoKind, bytes: u64, io: impl Future<Output = T>) -> T {
        let (began, idle) = (now(), idle_time());
        match kind {
            // It has waited for a gap.
            IoKind::WriteOut => {}
            // The runtime splits a large write.
            IoKind::Commit => self.reserve_seeks(bytes.div_ceil(MAX_IO as u64) as u32, began),
            IoKind::Fsync | IoKind::Read => self.reserve_seeks(1, began),
        }
        let result = io.await;
        self.completed(kind, bytes, began, idle);
        result
    }

    /// The operation `began` when the shard's [`idle_time`] was `idle`.
    fn completed(&self, kind: IoKind, bytes: u64, began: Instant, idle: Duration) {
        let ended = now();
        let (took, transfer) = (ended - began, self.transfer_time(bytes));
        self.shortest
            .update(|it| Some(it.map_or(took, |it| it.min(took))));
        let latency = took.saturating_sub(transfer).max(took / 8);
        let first = &self.scheduler.plan.first_latencies[kind as usize];
        let first = || latency.min(*first.get_or_init(|| latency));
        let usual = self.usual[kind as usize].get().unwrap_or_else(first);
        let allowed = usual * LATE_FACTOR + 2 * transfer + JITTER;
        // A late operation counts little, or lasting saturation would soon look usual.
        let usual = match latency < usual {
            true => usual - usual / 32,
            false if took <= allowed => usual + usual / 256,
            false => usual + usual / 4096,
        };
        self.usual[kind as usize].set(Some(usual.max(Duration::from_micros(5))));
        if matches!(kind, IoKind::Commit | IoKind::WriteOut) {
            self.unsynced_bytes.update(|it| it + bytes);
        }
        self.counts.borrow_mut().busy += took.min(ended - self.last_ended.replace(ended));
        if took > allowed {
            self.count_late(took - allowed, idle_time().saturating_sub(idle), ended);
        }
        self.count(1, if kind == IoKind::Fsync { 0 } else { bytes });
        self.report_if_due(ended);
    }

    /// Counts an operation that ends `late`, and in whose time the shard was `idle` for so long.
    #[cold]
    fn count_late(&self, late: Duration, idle: Duration, now: Instant) {
        if self
            .run_queue
            .get()
            .is_none_or(|it| now - it.0 >= WINDOW / 2)
            && let Some(waited) = run_queue_time()
            && let Some((then, before)) = self.run_queue.replace(Some((now, waited)))
        {
            let part = waited.saturating_sub(before).div_duration_f64(now - then);
            self.cpu_wait.set(part);
        }
        let (on_any_shard, mut counts) = (
            &self.scheduler.plan.last_late_operation,
            self.counts.borrow_mut(),
        );
        let late = late.min(now - self.last_late.replace(now));
        counts.stood_still |= late.min(on_any_shard.age(now)) >= STANDSTILL;
        on_any_shard.note(now);
        counts.late_with_cpu += late;
        // A shard that runs tasks sees a completion late, however fast the device is.
        counts.late += late.min(idle);
        counts.cpu_wait = self.cpu_wait.get();
    }

    /// Counts operations that were not timed, and their bytes.
    #[inline]
    pub fn count(&self, operations: u64, bytes: u64) {
        let mut counts = self.counts.borrow_mut();
        counts.operations += operations;
        counts.bytes += bytes;
    }

    /// Whether a background fsync is due. It always is at `most` unsynced bytes.
    #[inline]
    pub fn is_fsync_due(&self, most: u64) -> bool {
        let options = &self.scheduler.options;
        let limit = match options.max_unsynced_bytes {
            Some(_) => FSYNC_BYTES,
            None if options.has_volatile_cache => {
                FSYNC_BYTES.max(OPERATIONS_PER_FSYNC * self.scheduler.bytes_per_operation())
            }
            None => most,
        };
        self.unsynced_bytes() >= limit.min(most)
    }

    #[inline]
    pub fn fsync_began(&self) {
        let reported = &self.scheduler.turns.unsynced_bytes;
        // Only a report raises it, so this writes no more often.
        if reported.load(Relaxed) > 0 {
            reported.store(0, Relaxed);
        }
        self.unsynced_bytes.set(0);
    }

    /// The bytes written since the last fsync began, without those that other shards still report.
    #[inline]
    fn unsynced_bytes(&self) -> u64 {
        self.scheduler.turns.unsynced_bytes.load(Relaxed) + self.unsynced_bytes.get()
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
        let options = &self.scheduler.options;
        let exceeds = |limit: u64| self.unsynced_bytes() >= limit.max(FSYNC_BYTES);
        is_slow && options.has_volatile_cache || options.max_unsynced_bytes.is_some_and(exceeds)
    }

    /// The estimated bytes per second.
    #[inline]
    fn bandwidth(&self) -> f64 {
        self.scheduler.plan.bandwidth.get()
    }

    /// The device's time for `bytes`.
    #[inline]
    pub fn transfer_time(&self, bytes: u64) -> Duration {
        Duration::from_secs_f64(bytes as f64 / self.bandwidth())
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
