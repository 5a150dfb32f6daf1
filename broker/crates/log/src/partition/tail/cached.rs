//! The cached part of a log's in-memory tail: its oldest chunks, which are already in a segment and
//! may be evicted at any time.
//!
//! There may be gigabytes of them, so nothing that runs for an append or a write-out visits them.

use std::collections::VecDeque;
use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_runtime::BLOCK;

use super::{BatchLocation, Chunk, Tail};
use crate::canary::{Canary, is_planted};
use crate::resources::{CacheEntry, CacheSize, Need, Needs};

/// The heap that a cached batch and a cached chunk take beside their bytes. Their queues may be half
/// empty, and a buffer has reference counts.
const BATCH_BOOKKEEPING: usize = 2 * size_of::<BatchLocation>();
const CHUNK_BOOKKEEPING: usize = 3 * (size_of::<Chunk>() + size_of::<CacheEntry>());
/// The most batches that a tail caches. Their queue is copied when it grows, which stalls the shard.
const MAX_CACHED_BATCHES: usize = 500_000;

impl Tail {
    /// The chunks that must stay in memory. They include all that are not written out.
    #[inline]
    pub(crate) fn uncached(&self) -> impl Iterator<Item = &Chunk> {
        self.chunks.range(self.cached.len()..)
    }

    pub(crate) fn uncached_bytes(&self) -> usize {
        self.uncached().map(Chunk::capacity).sum()
    }

    pub(crate) fn cached_bytes(&self) -> usize {
        self.cached_bytes
    }

    /// The cursor below which chunks may be evicted: they are in their segment and below the
    /// journaled `cursor`, and every batch that starts in them can be read entirely from the segment.
    pub(crate) fn evictable_end(&self, cursor: u64) -> u64 {
        let mut uncached = self.uncached();
        let open = uncached.find(|chunk| !chunk.is_full() || chunk.written_out < chunk.len());
        let end = open.map_or(self.end, |chunk| chunk.start).min(cursor);
        let split = self.batches.get(self.batch_ending_after(end));
        split.map_or(end, |batch| batch.start.min(end))
    }

    /// Moves an idle log's partial last block out of the pool. Returns the cursor below which chunks
    /// may then be evicted, or `None` if the segments lack some bytes.
    pub(crate) fn compact(&mut self) -> Option<u64> {
        if self
            .uncached()
            .any(|chunk| chunk.written_out != chunk.len())
        {
            return None;
        }
        let last = self.chunks.range_mut(self.cached.len()..).next_back()?;
        let begun = last.len() % BLOCK;
        if begun > 0 && (last.is_compact() || is_planted(Canary::IdleChunkKept)) {
            return Some(last.start);
        }
        let compact = (begun > 0).then(|| last.compacted(begun));
        last.shorten_to(last.len() - begun);
        if last.len() == 0 {
            self.chunks.pop_back();
        }
        self.chunks.extend(compact);
        Some(self.end - begun as u64)
    }

    /// Counts the chunks below the cursor `end` as cached.
    pub(crate) fn cache_up_to(&mut self, end: u64, size: &Rc<CacheSize>, group: u64) {
        let Some(first) = self.uncached().next().filter(|chunk| chunk.end() <= end) else {
            return;
        };
        let mut next_batch = self.batch_ending_after(first.start);
        let uncached = self.chunks.range(self.cached.len()..);
        for chunk in uncached.take_while(|chunk| chunk.end() <= end) {
            let batches = self.batches.range(next_batch..);
            let batches = batches
                .take_while(|batch| batch.end() <= chunk.end())
                .count();
            next_batch += batches;
            let bookkeeping = CHUNK_BOOKKEEPING + batches * BATCH_BOOKKEEPING;
            let entry = CacheEntry::new(size, chunk.capacity(), bookkeeping, group);
            self.cached.push_back(entry);
            self.cached_bytes += chunk.capacity();
        }
    }

    /// Takes the chunks from `index` on out of the cache, before they change.
    pub(super) fn uncache_from(&mut self, index: usize) {
        while self.cached.len() > index {
            self.cached.pop_back();
            self.cached_bytes -= self.chunks[self.cached.len()].capacity();
        }
    }

    /// Who needs the oldest cached chunk, and its [age](CacheEntry::group).
    pub(crate) fn oldest_cached(&self, needs: Needs) -> Option<(Need, u64)> {
        let chunk = self.chunks.front()?;
        let need = match chunk.end() {
            end if end > needs.followers => Need::Follower,
            end if end > needs.consumers => Need::Consumer,
            end if end > needs.backlog_consumers => Need::BacklogConsumer,
            end if end > needs.former_consumers => Need::FormerConsumer,
            _ => Need::Nobody,
        };
        Some((need, self.cached.front()?.group))
    }

    /// Evicts the chunks that nobody needs, until `keep` bytes are cached.
    pub(crate) fn trim(&mut self, keep: usize, needs: Needs) {
        while self.cached_bytes > keep
            && let Some((need, _)) = self.oldest_cached(needs)
            && (need == Need::Nobody || self.batches.len() > MAX_CACHED_BATCHES)
        {
            self.evict_oldest();
        }
    }

    /// Evicts the cached chunks of the segments that begin below `offset`.
    pub(crate) fn evict_segments_below(&mut self, offset: Offset) {
        while !self.cached.is_empty() && self.chunks[0].segment.base_offset() < offset {
            self.evict_oldest();
        }
    }

    pub(crate) fn evict_all(&mut self) {
        while !self.cached.is_empty() {
            self.evict_oldest();
        }
    }

    pub(crate) fn evict_oldest(&mut self) {
        let oldest = self.cached.pop_front().and(self.chunks.pop_front());
        let oldest = oldest.expect("only cached chunks are evicted");
        self.cached_bytes -= oldest.capacity();
        self.evicted.chunk = self.evicted.chunk.wrapping_add(1);
        shrink_if_sparse(&mut self.chunks);
        shrink_if_sparse(&mut self.cached);
        self.forget_batches_while(|batch| batch.start < oldest.end());
    }

    /// Makes readers find the first batches in their segments.
    pub(crate) fn forget_batches_while(&mut self, is_gone: impl Fn(&BatchLocation) -> bool) {
        while self.batches.front().is_some_and(&is_gone) {
            self.batches.pop_front();
            self.evicted.batch = self.evicted.batch.wrapping_add(1);
        }
        shrink_if_sparse(&mut self.batches);
    }
}

fn shrink_if_sparse<T>(queue: &mut VecDeque<T>) {
    if queue.len() < queue.capacity() / 3 && queue.capacity() * size_of::<T>() > BLOCK {
        queue.shrink_to(queue.len() + queue.len() / 2);
    }
}
