//! How far the cache may extend the pool, and the task that gives the extension back.

use std::cell::{Cell, OnceCell};
use std::time::Duration;

use corelog_runtime::{Instant, Notify, now, sleep, yield_now};

use super::cache::{Cache, Need};

/// How long a measurement of spare memory is relied on.
const MEASURE_INTERVAL: Duration = Duration::from_millis(100);
/// An extension that has not grown for this long shrinks to what readers need. Sooner, a steady load
/// would fault the same pages in again and again.
const SHRINK_INTERVAL: Duration = Duration::from_secs(5);

/// Zero, unless it is [set](Self::set).
#[derive(Default)]
pub struct ExtensionLimit {
    max_bytes: Cell<usize>,
    spare: OnceCell<Box<dyn Fn() -> i64>>,
    measured: Cell<Option<(Instant, usize)>>,
    has_grown: Cell<bool>,
    grown: Notify,
}

impl ExtensionLimit {
    /// See `ShardLog::extend_cache`.
    pub fn set(&self, max_bytes: usize, spare: Box<dyn Fn() -> i64>) {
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
    /// Shrinks the extension when the machine runs short or readers have caught up. Never returns,
    /// and arms no timer while there is no extension.
    pub async fn shrink_when_due(&self) {
        let (pool, limit) = (&self.pool, &self.extension_limit);
        let mut changed_at = now();
        loop {
            if pool.extension() == 0 {
                limit.grown.notified().await;
            }
            sleep(MEASURE_INTERVAL).await;
            self.shrink_to(limit.get(pool.extension()), Need::Follower)
                .await;
            if limit.has_grown.take() {
                changed_at = now();
            } else if changed_at.elapsed() >= SHRINK_INTERVAL {
                self.shrink_to(0, Need::FormerConsumer).await;
                changed_at = now();
            }
        }
    }

    async fn shrink_to(&self, target: usize, need: Need) {
        let pool = &self.pool;
        while pool.extension() > target {
            pool.set_extension(target);
            let step = self.step().min(pool.extension().saturating_sub(target));
            if step == 0 || pool.releasing_to_kernel(|| self.evict(need, step)) == 0 {
                return;
            }
            pool.set_extension(target);
            yield_now().await;
        }
    }
}
