//! Finds chunks and batches in a in-memory tail.
//!
//! The journal and sequential readers bring a [`TailHint`], and need no search. Other lookups search
//! from the end, so that the size of the cache does not slow those of recent bytes.

use std::collections::VecDeque;
use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_runtime::BufferSlice;

use super::{BatchLocation, Tail};
use crate::segments::Segment;

/// The numbers of a chunk and a batch, which unlike indexes outlast the eviction of earlier ones.
/// Every use checks them, so a stale hint costs only a search.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct TailHint {
    pub(super) chunk: u32,
    pub(super) batch: u32,
}

impl Tail {
    /// The hint for whoever has got to the cursor `end`, which lies in the chunk at index `chunk` or
    /// a later one, and takes the batch at index `batch` next.
    #[inline]
    pub(crate) fn hint(&self, chunk: usize, batch: usize, end: u64) -> TailHint {
        let passed = self.chunks.range(chunk..).take_while(|it| it.end() < end);
        TailHint {
            chunk: self
                .evicted
                .chunk
                .wrapping_add((chunk + passed.count()) as u32),
            batch: self.evicted.batch.wrapping_add(batch as u32),
        }
    }

    /// The index of the chunk that holds the byte at `cursor`.
    #[inline]
    pub(crate) fn chunk_at(&self, cursor: u64) -> Option<usize> {
        let index = self.search(&self.chunks, |chunk| chunk.end() <= cursor);
        (self.chunks.get(index)?.start <= cursor).then_some(index)
    }

    /// Like `Tail::chunk_at`. The hinted chunk may have ended at `cursor`.
    #[inline(always)]
    pub(crate) fn chunk_near(&self, hint: TailHint, cursor: u64) -> Option<usize> {
        let hinted = hint.chunk.wrapping_sub(self.evicted.chunk);
        let holds = |index: &usize| {
            let chunk = self.chunks.get(*index);
            chunk.is_some_and(|chunk| (chunk.start..chunk.end()).contains(&cursor))
        };
        let near = [hinted as usize, hinted.wrapping_add(1) as usize];
        let found = near.into_iter().find(holds);
        found.or_else(|| self.chunk_at(cursor))
    }

    /// The index of the batch that contains `offset`, or that follows the gap containing it.
    #[inline]
    pub(crate) fn batch_at(&self, offset: Offset) -> Option<usize> {
        let held = self.batches.front()?.previous_end_offset()..self.batches.back()?.next_offset;
        if !held.contains(&offset) {
            return None;
        }
        let index = self.search(&self.batches, |batch| batch.next_offset <= offset);
        (self.batches[index].previous_end_offset() <= offset).then_some(index)
    }

    /// Like [`Tail::batch_at`].
    pub(crate) fn batch_near(&self, hint: TailHint, offset: Offset) -> Option<usize> {
        let hinted = hint.batch.wrapping_sub(self.evicted.batch) as usize;
        match self.batches.get(hinted) {
            Some(it) if (it.previous_end_offset()..it.next_offset).contains(&offset) => {
                Some(hinted)
            }
            _ => self.batch_at(offset),
        }
    }

    /// The index of the batch that starts at `cursor`.
    #[inline]
    pub(crate) fn batch_starting_at(&self, hint: TailHint, cursor: u64) -> usize {
        let hinted = hint.batch.wrapping_sub(self.evicted.batch) as usize;
        match self.batches.get(hinted) {
            Some(batch) if batch.start == cursor => hinted,
            _ => self.batch_ending_after(cursor),
        }
    }

    /// The index of the first batch that ends after `cursor`, or the number of batches.
    #[inline]
    pub(crate) fn batch_ending_after(&self, cursor: u64) -> usize {
        self.search(&self.batches, |batch| batch.end() <= cursor)
    }

    /// The first batch that ends after `offset`.
    #[inline]
    pub(crate) fn batch_from(&self, offset: Offset) -> Option<&BatchLocation> {
        let index = self.search(&self.batches, |batch| batch.next_offset <= offset);
        self.batches.get(index)
    }

    /// The segment of one of its batches, and the position there.
    #[inline]
    pub(crate) fn place_of(&self, batch: &BatchLocation) -> Option<(&Rc<Segment>, u64)> {
        let chunk = &self.chunks[self.chunk_at(batch.start)?];
        Some((&chunk.segment, chunk.position + (batch.start - chunk.start)))
    }

    /// The bytes from one cursor to another, as slices of the chunks that hold them.
    #[inline]
    pub(crate) fn slices(&self, from: u64, to: u64) -> impl Iterator<Item = BufferSlice> + '_ {
        let first = match self.chunks.back() {
            Some(last) if last.start <= from => self.chunks.len() - 1,
            _ => self.search(&self.chunks, |chunk| chunk.end() <= from),
        };
        self.slices_from(first, from, to)
    }

    /// Like [`Tail::slices`], if no chunk before the index `first` holds any of the bytes.
    #[inline]
    pub(crate) fn slices_from(
        &self,
        first: usize,
        from: u64,
        to: u64,
    ) -> impl Iterator<Item = BufferSlice> + '_ {
        self.chunks
            .range(first..)
            .take_while(move |chunk| chunk.start < to)
            .filter_map(move |chunk| {
                let start = usize::try_from(from.saturating_sub(chunk.start)).ok()?;
                let end = usize::try_from(to - chunk.start)
                    .unwrap_or(usize::MAX)
                    .min(chunk.len());
                (start < end).then(|| chunk.slice(start, end))
            })
    }

    /// [`VecDeque::partition_point`], in steps logarithmic in the result's distance from the end.
    fn search<T>(&self, items: &VecDeque<T>, is_before: impl Fn(&T) -> bool) -> usize {
        #[cfg(debug_assertions)]
        self.searches.update(|count| count + 1);
        let (mut low, mut high, mut step) = (0, items.len(), 1_usize);
        while low < high {
            let probe = high.saturating_sub(step).max(low.midpoint(high));
            match is_before(&items[probe]) {
                true => low = probe + 1,
                false => high = probe,
            }
            step = step.saturating_mul(2);
        }
        low
    }
}
