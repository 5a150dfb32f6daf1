//! The shard's cache: the chunks of all in-memory tails that their segments already hold, and the
//! ranges that were read from segment files or the object store.
//!
//! The cache uses whatever the pool has free, and [makes room](Cache::make_room) for everybody else.
//! Chunks and ranges leave by [`Need`], and within one need the oldest first. Rather than evict what
//! somebody will read, the cache extends the pool into the machine's spare memory. A lone scan does
//! not extend it, because fresh pages cost more than its reads. The extension covers cached bytes
//! only, so appends wait at the same budget with or without it.

use std::cell::{Cell, RefCell};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::rc::{Rc, Weak};
use std::time::Duration;

use corelog_protocol::Offset;
use corelog_runtime::{BLOCK, BufferPool, Instant, now};
use corelog_types::TopicPartition;

use super::cache_extension::ExtensionLimit;
use super::cached_ranges::{CachedRanges, Evict, IsAwaited, RangeEntry};

/// Eviction visits every cached log, so it frees this fraction of the budget more than was asked.
const STEP_DIVISOR: usize = 32;
/// After a visit has found all chunks needed, ranges replace each other for this long without one.
const VISIT_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct Cache {
    pub(super) pool: BufferPool,
    pub(crate) size: Rc<CacheSize>,
    pub(crate) extension_limit: ExtensionLimit,
    /// Includes every log that has cached chunks.
    logs: RefCell<BTreeMap<TopicPartition, Weak<dyn CachedLog>>>,
    pub(super) ranges: Rc<CachedRanges>,
    /// When the last eviction ran, if it left only chunks that outlast all ranges.
    all_needed_at: Cell<Option<Instant>>,
}

/// Who will read a cached chunk or range, in the order of eviction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Need {
    Nobody,
    /// A range that was read a while ago.
    Replay,
    /// A consumer that has disconnected, and may come back.
    FormerConsumer,
    /// A consumer that has yet to reach the tail.
    BacklogConsumer,
    /// A range that was just read. Another consumer of that backlog may follow.
    NextReader,
    /// A range that its reader has yet to take.
    ReadAhead,
    /// A consumer that reads from the tail.
    Consumer,
    /// It is above the high watermark, so a member of the ISR may lack it.
    Follower,
}

/// What an eviction may take: all that has no greater need than this.
#[derive(Clone, Copy)]
pub(super) enum Scope {
    All(Need),
    /// Leaves the ranges that a reader wants, for which the pool can be extended.
    Unwanted(Need),
}

/// The cursors from which a log's tail is still needed.
#[derive(Clone, Copy)]
pub(crate) struct Needs {
    pub(crate) former_consumers: u64,
    pub(crate) backlog_consumers: u64,
    pub(crate) consumers: u64,
    pub(crate) followers: u64,
}

/// A log, as far as the cache knows it.
pub(crate) trait CachedLog {
    fn needs(&self) -> Needs;
    /// Who needs the oldest cached chunk, and its [age](CacheEntry::group).
    fn oldest(&self, needs: Needs) -> Option<(Need, u64)>;
    fn evict_oldest(&self);
    /// Whether a consumer has yet to read a record below `offset`.
    fn has_consumer_below(&self, offset: Offset) -> bool;
}

impl Cache {
    pub(super) fn new(pool: &BufferPool) -> Cache {
        let size = Rc::default();
        Cache {
            pool: pool.clone(),
            ranges: CachedRanges::new(pool, &size),
            size,
            extension_limit: ExtensionLimit::default(),
            logs: RefCell::default(),
            all_needed_at: Cell::default(),
        }
    }

    pub(crate) fn add(&self, id: TopicPartition, log: Weak<dyn CachedLog>) {
        self.logs.borrow_mut().insert(id, log);
    }

    pub(crate) fn remove(&self, id: TopicPartition) {
        self.logs.borrow_mut().remove(&id);
    }

    /// Counts a range, for which `bytes` of the pool are charged. Unless it `is_awaited`, it is
    /// evicted before the pool is extended. With `None` it always counts as awaited.
    pub(crate) fn add_range(
        &self,
        bytes: usize,
        evict: Evict,
        is_awaited: Option<IsAwaited>,
    ) -> RangeEntry {
        self.ranges.add(bytes, evict, is_awaited)
    }

    /// The part of [`Cache::bytes`] that belongs to tails.
    pub(crate) fn tail_bytes(&self) -> usize {
        self.bytes() - self.ranges.bytes.get()
    }

    /// Bytes of the cached chunks and ranges, including their bookkeeping.
    pub(crate) fn bytes(&self) -> usize {
        self.size.bytes.get()
    }

    /// Makes `bytes` of the pool available, as far as that takes nothing from the ISR. No log's
    /// state may be borrowed.
    #[inline]
    pub(crate) fn make_room(&self, bytes: usize) {
        self.make_room_up_to(Need::Consumer, bytes);
    }

    /// Like [`Cache::make_room`], but may evict whatever has no greater need than `need`.
    #[inline]
    pub(super) fn make_room_up_to(&self, need: Need, bytes: usize) {
        let wanted = || bytes.next_multiple_of(BLOCK) + self.size.bookkeeping.get();
        // Evicting a chunk frees nothing while a response pins it, so one round may not do.
        while wanted() > self.pool.available() {
            let before = self.bytes();
            self.free(need, wanted() - self.pool.available());
            if self.bytes() == before {
                return;
            }
        }
    }

    /// Like [`Cache::make_room_up_to`], but a scan does not visit all logs for each of its reads.
    pub(super) fn make_room_for_range(&self, need: Need, bytes: usize) {
        let lacks_room = || {
            bytes.next_multiple_of(BLOCK) + self.size.bookkeeping.get() > self.pool.available()
                && self.bytes() >= self.pool.extension() + BLOCK
        };
        // The allocator gives the new range the pages of the one that it replaces.
        while lacks_room() && self.ranges.is_mostly_scanned() && self.ranges.evict_unwanted() {}
        if lacks_room()
            && (self.all_needed_at.get()).is_some_and(|at| at.elapsed() < VISIT_INTERVAL)
            && self.spare() < bytes
        {
            while lacks_room() && self.ranges.first_need().is_some_and(|it| it <= need) {
                self.ranges.evict_one(u64::MAX);
            }
            if need < Need::Consumer {
                return;
            }
        }
        self.make_room_up_to(need, bytes);
    }

    #[cold]
    fn free(&self, need: Need, bytes: usize) {
        let (pool, step) = (&self.pool, self.step());
        let within_budget = self.bytes().saturating_sub(pool.extension());
        if within_budget < BLOCK {
            return;
        }
        let spare = self.spare();
        let (available, has_ranges) = (pool.available(), self.ranges.bytes.get() > 0);
        let mut missing = within_budget.min(bytes + step);
        // Ranges that are kept belong in the extension, and must not take the budget from tails.
        let is_for_ranges = || self.ranges.count_kept_bytes() > pool.extension();
        // While unwritten tails fill the budget, this runs after every write-out.
        if spare < missing || (self.size.added.get() >= step && !is_for_ranges()) {
            let scope = match spare < missing {
                true => Scope::All(Need::FormerConsumer),
                false => Scope::Unwanted(Need::FormerConsumer),
            };
            let evicted = self.evict(scope, bytes, bytes + step);
            missing = missing.saturating_sub(evicted);
            // A search that found enough may find more, although nothing is added meanwhile.
            self.size.added.set(if missing == 0 { step } else { 0 });
        }
        if missing > spare {
            let least = (available + bytes).saturating_sub(pool.available() + spare);
            let scope = match least == 0 && has_ranges {
                true => Scope::All(need.min(Need::NextReader)),
                false => Scope::All(need),
            };
            self.evict(scope, least, (missing - spare).max(step));
        }
        if missing.min(spare) > 0 {
            self.extension_limit.note_growth();
        }
        pool.set_extension(self.bytes().min(pool.extension() + missing.min(spare)));
    }

    /// How much further the pool may be extended.
    fn spare(&self) -> usize {
        let extension = self.pool.extension();
        (self.extension_limit.get(extension)).saturating_sub(extension)
    }

    /// Shrinks the extension to what is cached, after a log has evicted chunks by itself.
    pub(crate) fn fit_extension(&self) {
        self.size.fit_extension(&self.pool);
    }

    /// Runs `evict`, which drops chunks that no append is about to replace. While the pool is
    /// extended, their memory goes back to the kernel.
    pub(crate) fn dropping(&self, evict: impl FnOnce()) {
        match self.pool.extension() {
            0 => evict(),
            _ => self.pool.releasing_to_kernel(evict),
        }
        self.fit_extension();
    }

    pub(super) fn step(&self) -> usize {
        (self.pool.budget() / STEP_DIVISOR).max(BLOCK)
    }

    /// Evicts `bytes`, or all within `scope`. Returns the bytes evicted. If ranges have freed
    /// `least`, nothing that a reader is about to take goes for the rest.
    pub(super) fn evict(&self, scope: Scope, least: usize, bytes: usize) -> usize {
        let (mut logs, mut order) = (Vec::new(), BinaryHeap::new());
        self.logs.borrow_mut().retain(|_, log| {
            let Some(log) = log.upgrade() else {
                return false;
            };
            let needs = log.needs();
            let oldest = log.oldest(needs);
            order.extend(oldest.map(|oldest| Reverse((oldest, logs.len()))));
            logs.push((log, needs));
            oldest.is_some()
        });
        let (Scope::All(need) | Scope::Unwanted(need)) = scope;
        let (before, mut was_range) = (self.bytes(), false);
        while before - self.bytes() < bytes {
            let chunk = order.peek().map(|Reverse(((need, _), _))| *need);
            let range = match scope {
                Scope::All(_) => self.ranges.first_need(),
                Scope::Unwanted(_) => self.ranges.has_unwanted().then_some(Need::Replay),
            };
            let most = match was_range && before - self.bytes() >= least {
                true => need.min(Need::NextReader),
                false => need,
            };
            let next = chunk.into_iter().chain(range).min();
            if next.is_none_or(|need| need > most) {
                break;
            }
            was_range = next == range;
            if was_range {
                match scope {
                    Scope::All(_) => self.ranges.evict_one(u64::MAX),
                    Scope::Unwanted(_) => self.ranges.evict_unwanted(),
                };
            } else if let Some(Reverse((_, index))) = order.pop() {
                let (log, needs) = &logs[index];
                log.evict_oldest();
                order.extend(log.oldest(*needs).map(|oldest| Reverse((oldest, index))));
            }
        }
        let are_all_needed = order
            .peek()
            .is_some_and(|Reverse(((need, _), _))| *need >= Need::Consumer);
        self.all_needed_at.set(are_all_needed.then(now));
        before - self.bytes()
    }
}

/// The sums over all [`CacheEntry`]s.
#[derive(Default)]
pub(crate) struct CacheSize {
    bytes: Cell<usize>,
    /// The part of `bytes` that lies outside the pool. As much of the pool is kept unused.
    bookkeeping: Cell<usize>,
    /// Bytes cached since a search last found too few chunks that no connected reader needs.
    added: Cell<usize>,
}

impl CacheSize {
    #[inline]
    pub(super) fn fit_extension(&self, pool: &BufferPool) {
        if pool.extension() > self.bytes.get() {
            pool.set_extension(self.bytes.get());
        }
    }
}

/// Counts one chunk or range as cached, until it is dropped.
pub(crate) struct CacheEntry {
    size: Rc<CacheSize>,
    bytes: usize,
    bookkeeping: usize,
    /// The log's last journal group when the chunk was cached. Orders chunks across logs.
    pub(crate) group: u64,
}

impl CacheEntry {
    pub(crate) fn new(size: &Rc<CacheSize>, buffer: usize, bookkeeping: usize, group: u64) -> Self {
        let bytes = buffer + bookkeeping;
        size.bytes.update(|sum| sum + bytes);
        size.bookkeeping.update(|sum| sum + bookkeeping);
        size.added.update(|sum| sum.saturating_add(bytes));
        Self {
            size: Rc::clone(size),
            bytes,
            bookkeeping,
            group,
        }
    }
}

impl Drop for CacheEntry {
    fn drop(&mut self) {
        self.size.bytes.update(|sum| sum - self.bytes);
        self.size.bookkeeping.update(|sum| sum - self.bookkeeping);
    }
}
