//! A per-shard LRU cache, bounded in bytes, of closed segments' indexes, of transaction indexes
//! and of confirmed base offsets.
//!
//! Indexes are loaded on demand. Checkpoints bound those of active segments.

use std::cell::Cell;
use std::rc::{Rc, Weak};

use corelog_runtime::Storage;

use super::segment::Segment;
use crate::resources::{Lru, LruEntry};
use crate::transactions::TransactionIndex;

pub(crate) struct IndexCache {
    storage: Storage,
    /// A `Weak` keeps the allocation of a deleted segment, so each entry leaves with its owner.
    lru: Rc<Lru<Loaded>>,
}

impl IndexCache {
    pub(super) fn new(storage: &Storage, limit: usize) -> IndexCache {
        IndexCache {
            storage: storage.clone(),
            lru: Lru::new(limit),
        }
    }

    /// Bytes of the indexes counted here.
    pub(crate) fn bytes(&self) -> usize {
        self.lru.bytes()
    }

    /// Loads a segment's index for a lookup.
    pub(crate) async fn load(&self, segment: &Rc<Segment>) {
        segment.load_index(&self.storage).await;
        self.mark_used(segment);
    }

    /// The largest timestamp of a segment's records. Reads its index the first time.
    pub(crate) async fn largest_timestamp(&self, segment: &Rc<Segment>) -> Option<i64> {
        if let Some(known) = segment.known_largest_timestamp() {
            return known;
        }
        self.load(segment).await;
        segment.index.borrow().largest_timestamp()
    }

    /// The time from which retention and the compaction lag count: the segment's largest timestamp,
    /// or its last append if it has none.
    pub(crate) async fn newest_time(&self, segment: &Rc<Segment>) -> Option<i64> {
        match self.largest_timestamp(segment).await? {
            ..0 => segment.last_append_ms(&self.storage).await,
            largest => Some(largest),
        }
    }

    pub(crate) async fn last_append_time(&self, segment: &Segment) -> Option<i64> {
        segment.last_append_ms(&self.storage).await
    }

    /// Marks a closed segment's index as recently used, and evicts others beyond the limit. Ignores
    /// a segment that is not fully written out, whose index would be reloaded from stale data.
    pub(crate) fn mark_used(&self, segment: &Rc<Segment>) {
        if !segment.may_evict_index() {
            return;
        }
        let bytes = segment.index.borrow().memory_bytes();
        let loaded = Loaded::Index(Rc::downgrade(segment));
        self.track(loaded, &segment.index_entry, bytes);
    }

    /// Marks a transaction index as recently used. Unpersisted entries are never evicted.
    pub(crate) fn touch_txn_index(&self, list: &Rc<TransactionIndex>) {
        let loaded = Loaded::List(Rc::downgrade(list));
        self.track(loaded, &list.entry, list.memory_bytes());
    }

    /// Counts what was added to a segment's cache of base offsets.
    pub(crate) fn touch_base_offsets(&self, segment: &Rc<Segment>) {
        let cache = &segment.base_offsets;
        let loaded = Loaded::BaseOffsets(Rc::downgrade(segment));
        self.track(loaded, &cache.entry, cache.memory_bytes());
    }

    fn track(&self, loaded: Loaded, entry: &Cell<Option<LruEntry>>, bytes: usize) {
        entry.set(Some(self.lru.push(loaded, bytes)));
        while let Some(loaded) = self.lru.pop_excess() {
            loaded.forget();
        }
    }
}

enum Loaded {
    Index(Weak<Segment>),
    BaseOffsets(Weak<Segment>),
    List(Weak<TransactionIndex>),
}

impl Loaded {
    fn forget(self) {
        match self {
            Loaded::Index(segment) => {
                // A truncation may have made it the active segment again.
                if let Some(segment) = segment.upgrade().filter(|it| it.may_evict_index()) {
                    segment.evict_index();
                }
            }
            Loaded::BaseOffsets(segment) => {
                if let Some(segment) = segment.upgrade() {
                    segment.base_offsets.clear();
                }
            }
            Loaded::List(list) => {
                if let Some(list) = list.upgrade() {
                    list.forget();
                }
            }
        }
    }
}
