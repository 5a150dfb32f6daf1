//! The order in which the cache evicts *ranges*: bytes that were read from a segment file or from
//! the object store. Their owners hold the bytes, and look them up.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use corelog_runtime::BufferPool;

use super::cache::{CacheEntry, CacheSize, Need};

/// The heap that a range takes beside its bytes.
const BOOKKEEPING: usize = 512;
/// The ranges that were read last may have this fraction of the extended pool as
/// [`Need::NextReader`].
const RECENT_DIVISOR: usize = 2;

/// Makes the owner of a range drop it and its [`RangeEntry`]. It runs whenever the shard takes
/// memory, so the owner must hold no borrow then.
pub(crate) type Evict = Box<dyn FnOnce()>;

/// Whether a consumer has yet to read a range. It runs when [`Evict`] might.
pub(crate) type IsAwaited = Box<dyn Fn() -> bool>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Class {
    /// It has been read, and nothing suggests another read. The pool is not extended for it.
    Scanned,
    /// It was scanned, and a consumer had yet to read it when the cache last asked.
    Awaited,
    /// It has been read, and will probably be read again.
    Kept,
    /// A reader is about to take it.
    Expected,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    class: Class,
    /// On [`CachedRanges::clock`].
    used_at: u64,
}

struct CachedRange {
    bytes: usize,
    evict: Evict,
    /// `None` for one that is always kept.
    is_awaited: Option<IsAwaited>,
}

pub(super) struct CachedRanges {
    pool: BufferPool,
    size: Rc<CacheSize>,
    order: RefCell<BTreeMap<Rank, CachedRange>>,
    /// Counts the uses of all ranges.
    pub(super) clock: Cell<u64>,
    /// The size of all ranges, including their bookkeeping.
    pub(super) bytes: Cell<usize>,
    /// The same for each [`Class`].
    class_bytes: [Cell<usize>; 4],
}

impl CachedRanges {
    pub(super) fn new(pool: &BufferPool, size: &Rc<CacheSize>) -> Rc<Self> {
        Rc::new(Self {
            pool: pool.clone(),
            size: Rc::clone(size),
            order: RefCell::default(),
            clock: Cell::new(0),
            bytes: Cell::new(0),
            class_bytes: Default::default(),
        })
    }

    pub(super) fn add(
        self: &Rc<Self>,
        bytes: usize,
        evict: Evict,
        is_awaited: Option<IsAwaited>,
    ) -> RangeEntry {
        let range = CachedRange {
            bytes: bytes + BOOKKEEPING,
            evict,
            is_awaited,
        };
        self.bytes.update(|sum| sum + range.bytes);
        RangeEntry {
            ranges: Rc::clone(self),
            bytes: range.bytes,
            rank: Cell::new(self.push(false, range)),
            counted: Some(CacheEntry::new(&self.size, bytes, BOOKKEEPING, 0)),
        }
    }

    fn push(&self, is_expected: bool, range: CachedRange) -> Rank {
        let class = match range.is_awaited {
            _ if is_expected => Class::Expected,
            Some(_) => Class::Scanned,
            None => Class::Kept,
        };
        let used_at = self.clock.replace(self.clock.get() + 1);
        let rank = Rank { class, used_at };
        self.insert(rank, range);
        rank
    }

    fn insert(&self, rank: Rank, range: CachedRange) {
        self.class_bytes[rank.class as usize].update(|sum| sum + range.bytes);
        self.order.borrow_mut().insert(rank, range);
    }

    /// Removes the range that was pushed with `rank`. It may have been found awaited since.
    fn remove(&self, rank: Rank) -> Option<CachedRange> {
        [rank.class, Class::Awaited].into_iter().find_map(|class| {
            let range = self.order.borrow_mut().remove(&Rank { class, ..rank })?;
            self.class_bytes[class as usize].update(|sum| sum - range.bytes);
            Some(range)
        })
    }

    fn bytes_of(&self, class: Class) -> usize {
        self.class_bytes[class as usize].get()
    }

    /// The size of the ranges that stay cached for another read.
    pub(super) fn count_kept_bytes(&self) -> usize {
        self.first_scanned();
        self.bytes_of(Class::Awaited) + self.bytes_of(Class::Kept)
    }

    /// The same with those that are read ahead.
    pub(super) fn wanted_bytes(&self) -> usize {
        self.count_kept_bytes() + self.bytes_of(Class::Expected)
    }

    /// Whether scans have so much of the pool that they must replace their own ranges.
    pub(super) fn is_mostly_scanned(&self) -> bool {
        self.bytes_of(Class::Scanned) > self.pool.budget() / RECENT_DIVISOR
    }

    /// Who needs the range that is evicted first.
    pub(super) fn first_need(&self) -> Option<Need> {
        let recent = (self.pool.budget() + self.pool.extension()) / RECENT_DIVISOR;
        Some(match self.first(u64::MAX)?.class {
            Class::Expected => Need::ReadAhead,
            _ if self.bytes.get() > recent => Need::Replay,
            _ => Need::NextReader,
        })
    }

    /// Whether [`CachedRanges::evict_unwanted`] would evict one.
    pub(super) fn has_unwanted(&self) -> bool {
        self.first_unwanted().is_some()
    }

    /// Evicts the oldest range that no reader is known to want. Returns whether there was one.
    pub(super) fn evict_unwanted(&self) -> bool {
        self.evict(self.first_unwanted())
    }

    /// Of the awaited ranges, it asks only the oldest again.
    fn first_unwanted(&self) -> Option<Rank> {
        let awaited = self.first_of(Class::Awaited, u64::MAX);
        (awaited.filter(|it| !self.is_awaited(it))).or_else(|| self.first_scanned())
    }

    /// The oldest scanned range that is not awaited. The older ones change their class.
    fn first_scanned(&self) -> Option<Rank> {
        loop {
            let rank = self.first_of(Class::Scanned, u64::MAX)?;
            if !self.is_awaited(&rank) {
                return Some(rank);
            }
            let class = Class::Awaited;
            self.insert(Rank { class, ..rank }, self.remove(rank)?);
        }
    }

    fn is_awaited(&self, rank: &Rank) -> bool {
        let order = self.order.borrow();
        order[rank].is_awaited.as_ref().is_some_and(|it| it())
    }

    /// Evicts the first of the ranges that were last used before `used_before`. Returns whether
    /// there was one.
    pub(super) fn evict_one(&self, used_before: u64) -> bool {
        self.evict(self.first(used_before))
    }

    fn evict(&self, rank: Option<Rank>) -> bool {
        let range = rank.and_then(|it| self.remove(it));
        range.map(|it| (it.evict)()).is_some()
    }

    fn first(&self, used_before: u64) -> Option<Rank> {
        let read =
            [Class::Scanned, Class::Awaited, Class::Kept].map(|it| self.first_of(it, used_before));
        let oldest = read.into_iter().flatten().min_by_key(|it| it.used_at);
        oldest.or_else(|| self.first_of(Class::Expected, used_before))
    }

    fn first_of(&self, class: Class, used_before: u64) -> Option<Rank> {
        let rank = |used_at| Rank { class, used_at };
        let order = self.order.borrow();
        Some(*order.range(rank(0)..rank(used_before)).next()?.0)
    }
}

/// Counts one range as cached, until it is dropped.
#[non_exhaustive]
pub struct RangeEntry {
    ranges: Rc<CachedRanges>,
    rank: Cell<Rank>,
    bytes: usize,
    /// `None` only while it is being dropped.
    counted: Option<CacheEntry>,
}

impl RangeEntry {
    /// Makes it the most recently used range. One that a reader `is_expected` to take outlasts
    /// those that have been read.
    pub fn touch(&self, is_expected: bool) {
        if let Some(range) = self.ranges.remove(self.rank.get()) {
            self.rank.set(self.ranges.push(is_expected, range));
        }
    }

    /// Makes it count as awaited from now on.
    pub(crate) fn keep(&self) {
        let rank = self.rank.get();
        if let Some(mut range) = self.ranges.remove(rank) {
            range.is_awaited = None;
            self.rank
                .set(self.ranges.push(rank.class == Class::Expected, range));
        }
    }
}

impl Drop for RangeEntry {
    fn drop(&mut self) {
        let ranges = &self.ranges;
        ranges.remove(self.rank.get());
        ranges.bytes.update(|sum| sum - self.bytes);
        self.counted = None;
        ranges.size.fit_extension(&ranges.pool);
    }
}
