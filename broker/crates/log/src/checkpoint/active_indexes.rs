//! Bounds the memory of active segments' indexes. After a checkpoint, the entries that it covers
//! move to the index files, from which the next lookup loads them.

use std::cmp::Reverse;
use std::rc::Rc;

use corelog_collections::DynSort;

use super::{Checkpointer, caches};
use crate::partition::PartitionLog;

/// An index of up to this size stays in memory.
const SMALL_INDEX_BYTES: usize = 32 << 10;
/// Eviction rewrites the files whole, so a busy partition's waits until this fraction of its entries
/// is in memory.
const REWRITE_DIVISOR: usize = 8;
/// The most indexes of idle partitions, and the most of others, that one checkpoint evicts.
const MAX_EVICTIONS: usize = 64;

impl Checkpointer {
    /// Evicts the indexes of the logs that were `unchanged` at this checkpoint and still are, and
    /// then the largest while all together exceed the limit.
    pub(super) async fn evict_active_indexes(&self, unchanged: &[Rc<PartitionLog>]) {
        let is_large = |log: &&Rc<PartitionLog>| index_bytes(log) > SMALL_INDEX_BYTES;
        let idle = unchanged.iter().filter(|it| !it.state().needs_checkpoint());
        for log in idle.filter(is_large).take(MAX_EVICTIONS) {
            self.evict_index(log).await;
        }
        let mut logs = self.logs.all();
        let total: usize = logs.iter().map(|log| index_bytes(log)).sum();
        let mut excess = total.saturating_sub(self.resources.options.index_bytes);
        if excess == 0 {
            return;
        }
        logs.retain(|log| is_large(&log) && is_worth_rewriting(log));
        logs.dyn_sort_by_key(|log| Reverse(index_bytes(log)));
        for log in logs.iter().take(MAX_EVICTIONS) {
            excess = excess.saturating_sub(index_bytes(log));
            self.evict_index(log).await;
            // Appends may be waiting for the next checkpoint.
            if excess == 0 || self.journal.is_half_used() {
                return;
            }
        }
    }

    async fn evict_index(&self, log: &PartitionLog) {
        // A truncation holds this lock, and blocks index loading while it waits for a checkpoint.
        let Some(_no_truncation) = log.segments_lock.try_acquire(1) else {
            return;
        };
        let segment = log.active_segment();
        let (base, position, next_offset) = {
            let state = log.state();
            let start = state.checkpointed();
            (start.segment_base, start.position, start.next_offset)
        };
        if log.is_open() && base == segment.base_offset() {
            let evicted = segment.evict_index_below(&self.resources.storage, position, next_offset);
            caches::is_written(segment.path(), evicted.await);
        }
    }
}

fn index_bytes(log: &PartitionLog) -> usize {
    log.state().active().index.borrow().memory_bytes()
}

fn is_worth_rewriting(log: &PartitionLog) -> bool {
    let (in_memory, evicted) = log.state().active().index.borrow().entry_counts();
    in_memory >= (in_memory + evicted) / REWRITE_DIVISOR
}
