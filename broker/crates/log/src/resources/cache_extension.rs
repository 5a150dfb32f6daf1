//! How far the cache may grow beyond the shard's memory budget into the machine's spare memory, and
//! the task that gives that memory back.

use std::cell::{Cell, OnceCell};
use std::time::Duration;

use corelog_runtime::{BLOCK, Instant, Notify, now, sleep, yield_now};

use super::cache::{Cache, Need, Scope};

/// How long a measurement of spare memory is relied on.
const MEASURE_INTERVAL: Duration = Duration::from_millis(100);
/// An extension that has not grown for this long shrinks to what readers need. Sooner, a steady load
/// would fault the same pages in again and again.
const SHRINK_INTERVAL: Duration = Duration::from_secs(5);
/// While the pool is extended, a range that nobody has read during one such interval is evicted.
pub(crate) const RANGE_EXPIRY_INTERVAL: Duration = Duration::from_secs(120);

/// Zero, unless it is [set](Self::set).
#[derive(Default)]
pub(crate) struct ExtensionLimit {
    max_bytes: Cell<usize>,
    spare: OnceCell<Box<dyn Fn() -> i64>>,
    measured: Cell<Option<(Instant, usize)>>,
    has_grown: Cell<bool>,
    grown: Notify,
}

impl ExtensionLimit {
    /// See `ShardLog::extend_cache`.
    pub(crate) fn set(&self, max_bytes: usize, spare: Box<dyn Fn() -> i64>) {
        assert!(self.spare.set(spare).is_ok(), "the limit is set once");
        self.max_bytes.set(max_bytes);
    }

    /// The limit for an extension that has `extension` bytes now.
    pub(super) fn get(&self, extension: usize) -> usize {
        match (self.spare.get(), self.measured.get()) {
            (None, _) => 0,
            (_, Some((at, limit))) if at.elapsed() < MEASURE_INTERVAL => limit,
            (Some(spare), _) => {
                let limit = (extension as u64).saturating_add_signed(spare());
                let limit = limit.min(self.max_bytes.get() as u64) as usize;
                self.measured.set(Some((now(), limit)));
                limit
            }
        }
    }

    pub(super) fn note_growth(&self) {
        self.has_grown.set(true);
        self.grown.notify_waiters();
    }
}

impl Cache {
    /// Extends the pool for a new range of `bytes`, if the machine has them to spare. The budget then
    /// stays free for appends, which go on reusing their few buffers.
    pub(super) fn extend_for_range(&self, bytes: usize) {
        let (pool, limit) = (&self.pool, &self.extension_limit);
        let wanted = pool.extension() + bytes.next_multiple_of(BLOCK);
        // A waiter would get the memory, and the extension covers only what is cached.
        if !pool.has_waiters() && wanted <= limit.get(pool.extension()) {
            pool.set_extension(wanted);
            limit.grown.notify_waiters();
        }
    }

    /// Shrinks the extension when the machine runs short or readers have caught up. Never returns,
    /// and arms no timer while there is no extension.
    pub(crate) async fn shrink_when_due(&self) {
        let (pool, limit) = (&self.pool, &self.extension_limit);
        let mut changed_at = now();
        let (mut expired_at, mut used_before) = (now(), 0);
        loop {
            if pool.extension() == 0 {
                limit.grown.notified().await;
                (expired_at, used_before) = (now(), self.ranges.clock.get());
            }
            sleep(MEASURE_INTERVAL).await;
            self.fit_extension();
            let allowed = limit.get(pool.extension());
            self.shrink_to(|| allowed, Scope::All(Need::Follower)).await;
            if expired_at.elapsed() >= RANGE_EXPIRY_INTERVAL {
                self.expire_ranges(used_before).await;
                (expired_at, used_before) = (now(), self.ranges.clock.get());
            }
            if limit.has_grown.take() {
                changed_at = now();
            } else if changed_at.elapsed() >= SHRINK_INTERVAL {
                let ranges = || self.ranges.wanted_bytes();
                self.shrink_to(ranges, Scope::Unwanted(Need::FormerConsumer))
                    .await;
                changed_at = now();
            }
        }
    }

    async fn expire_ranges(&self, used_before: u64) {
        let pool = &self.pool;
        while pool.releasing_to_kernel(|| self.ranges.evict_one(used_before)) {
            yield_now().await;
        }
    }

    async fn shrink_to(&self, target: impl Fn() -> usize, scope: Scope) {
        let pool = &self.pool;
        while pool.extension() > target() {
            let target = target();
            pool.set_extension(target);
            let step = self.step().min(pool.extension().saturating_sub(target));
            if step == 0 || pool.releasing_to_kernel(|| self.evict(scope, step, step)) == 0 {
                return;
            }
            pool.set_extension(target.min(pool.extension()));
            yield_now().await;
        }
    }
}
