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
pub type Evict = Box<dyn FnOnce()>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    is_expected: bool,
    /// On [`CachedRanges::clock`].
    used_at: u64,
}

pub(super) struct CachedRanges {
    pool: BufferPool,
    size: Rc<CacheSize>,
    order: RefCell<BTreeMap<Rank, Evict>>,
    /// Counts the uses of all ranges.
    pub(super) clock: Cell<u64>,
    /// The size of all ranges, including their bookkeeping.
    pub(super) bytes: Cell<usize>,
}

impl CachedRanges {
    pub(super) fn new(pool: &BufferPool, size: &Rc<CacheSize>) -> Rc<Self> {
        Rc::new(Self {
            pool: pool.clone(),
            size: Rc::clone(size),
            order: RefCell::default(),
            clock: Cell::new(0),
            bytes: Cell::new(0),
        })
    }

    pub(super) fn add(self: &Rc<Self>, bytes: usize, evict: Evict) -> RangeEntry {
        self.bytes.update(|sum| sum + bytes + BOOKKEEPING);
        RangeEntry {
            ranges: Rc::clone(self),
            rank: Cell::new(self.push(false, evict)),
            bytes: bytes + BOOKKEEPING,
            counted: Some(CacheEntry::new(&self.size, bytes, BOOKKEEPING, 0)),
        }
    }

    fn push(&self, is_expected: bool, evict: Evict) -> Rank {
        let used_at = self.clock.replace(self.clock.get() + 1);
        let rank = Rank {
            is_expected,
            used_at,
        };
        self.order.borrow_mut().insert(rank, evict);
        rank
    }

    /// Who needs the range that is evicted first.
    pub(super) fn first_need(&self) -> Option<Need> {
        let recent = (self.pool.budget() + self.pool.extension()) / RECENT_DIVISOR;
        Some(match self.first(u64::MAX)?.is_expected {
            true => Need::ReadAhead,
            false if self.bytes.get() > recent => Need::Replay,
            false => Need::NextReader,
        })
    }

    /// Evicts the first of the ranges that were last used before `used_before`. Returns whether
    /// there was one.
    pub(super) fn evict_one(&self, used_before: u64) -> bool {
        let first = self.first(used_before);
        let Some(evict) = first.and_then(|rank| self.order.borrow_mut().remove(&rank)) else {
            return false;
        };
        evict();
        true
    }

    fn first(&self, used_before: u64) -> Option<Rank> {
        let order = self.order.borrow();
        [false, true].into_iter().find_map(|is_expected| {
            let rank = |used_at| Rank {
                is_expected,
                used_at,
            };
            Some(*order.range(rank(0)..rank(used_before)).next()?.0)
        })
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
        let evict = self.ranges.order.borrow_mut().remove(&self.rank.get());
        if let Some(evict) = evict {
            self.rank.set(self.ranges.push(is_expected, evict));
        }
    }
}

impl Drop for RangeEntry {
    fn drop(&mut self) {
        let ranges = &self.ranges;
        ranges.order.borrow_mut().remove(&self.rank.get());
        ranges.bytes.update(|sum| sum - self.bytes);
        self.counted = None;
        ranges.size.fit_extension(&ranges.pool);
    }
}
