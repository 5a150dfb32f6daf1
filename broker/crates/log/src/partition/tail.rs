//! The tail: a partition's newest bytes in memory. It holds the data that is not yet in a segment,
//! and caches older data for consumers near the log end.
//!
//! The bytes are stored in chunks of aligned memory. Each chunk maps to a block-aligned range of
//! one segment file, so a full chunk can be written without a copy.
//!
//! A large append gets exactly sized chunks for its whole blocks, and a one-block chunk for the
//! remainder. The next large append moves that remainder to the front of its first chunk, so a
//! stream of large appends needs no small writes. If the last chunk holds a block or more, a large
//! append instead closes it at the next block boundary. An [append
//! reservation](super::AppendReservation) becomes the same two chunks without a copy.
//!
//! An idle log keeps its partial last block in an exactly sized *compact* chunk outside the
//! shard's pool. So the pool can be fully reclaimed with any number of partitions. The next append
//! moves those bytes to its first chunk. So does a log whose small chunks have just bypassed the
//! journal.
//!
//! A *cursor* counts the bytes appended since the log was opened. Unlike a file position, it
//! continues across segments.

mod cached;
mod lookup;

use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_runtime::{AppendBuffer, BLOCK, BufferSlice, CACHE_LINE, prefetch};

use super::reservation::AppendReservation;
use crate::canary::{Canary, is_planted};
use crate::options::LogOptions;
use crate::resources::CacheEntry;
use crate::segments::Segment;
pub(crate) use lookup::TailHint;

/// The chunk size for small appends, which share chunks.
const SMALL_CHUNK: usize = 16 << 10;
const _: () = assert!(SMALL_CHUNK.is_multiple_of(BLOCK));
/// Appends of at least this size get exactly sized chunks, which may bypass the journal even without
/// a backlog.
pub(crate) const LARGE_APPEND: usize = 32 << 10;
pub(crate) const MAX_CHUNK_BYTES: usize = 1 << 20;
const _: () = assert!(MAX_CHUNK_BYTES.is_multiple_of(BLOCK));

impl LogOptions {
    /// The largest chunk of a tail. One group may carry two partial chunks beside half a journal
    /// file of other bytes, and must fit one file.
    pub(crate) fn largest_chunk(&self) -> usize {
        let eighth = usize::try_from(self.journal.file_bytes / 8).unwrap_or(usize::MAX);
        MAX_CHUNK_BYTES.min(eighth - eighth % BLOCK)
    }
}

/// A buffer that maps to a contiguous range of one segment file.
#[repr(align(64))]
pub(crate) struct Chunk {
    buffer: AppendBuffer,
    /// The buffer's length, up to `limit`. Kept here so that a lookup follows no pointer.
    len: usize,
    pub(crate) segment: Rc<Segment>,
    /// Where the chunk's first byte lies in the segment; a multiple of the block size.
    pub(crate) position: u64,
    /// The cursor of the chunk's first byte.
    pub(crate) start: u64,
    /// The nominal size: the buffer's capacity, or the whole blocks of an append reservation.
    size: u32,
    /// The maximum length: `size`, or less if the chunk was closed early or truncated.
    limit: usize,
    /// Bytes from the start that the segment file holds.
    pub(crate) written_out: usize,
    /// A bypass write of the whole chunk is in flight.
    pub(crate) write_in_flight: bool,
}

const _: () = assert!(size_of::<Chunk>() == CACHE_LINE);

fn nominal_size(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("a chunk lies within a segment")
}

/// The memory that an append needs.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct MemoryPlan {
    /// The first new chunk takes the place of the last one, whose bytes move to its front.
    pub(crate) replaces_last: bool,
    /// Capacities of the new chunks, in order.
    pub(crate) sizes: Vec<usize>,
}

impl MemoryPlan {
    /// An upper bound of the memory for appending `length` bytes to any tail.
    pub(crate) fn max_bytes_for(length: usize) -> usize {
        match length {
            ..LARGE_APPEND => BLOCK + length.next_multiple_of(SMALL_CHUNK),
            _ => (length + BLOCK).next_multiple_of(BLOCK),
        }
    }
}

impl Chunk {
    pub(crate) fn new(
        buffer: AppendBuffer,
        segment: Rc<Segment>,
        position: u64,
        start: u64,
    ) -> Chunk {
        assert!(position.is_multiple_of(BLOCK as u64));
        let limit = buffer.capacity().max(BLOCK);
        Chunk {
            len: buffer.len(),
            buffer,
            segment,
            position,
            start,
            size: nominal_size(limit),
            limit,
            written_out: 0,
            write_in_flight: false,
        }
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(crate) fn end(&self) -> u64 {
        self.start + self.len() as u64
    }

    #[inline]
    fn spare_capacity(&self) -> usize {
        self.limit - self.len()
    }

    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        self.spare_capacity() == 0
    }

    /// Whether the chunk is filled to its nominal size, so that it can be written in place.
    #[inline]
    pub(crate) fn has_nominal_size(&self) -> bool {
        self.len() == self.size as usize
    }

    #[inline]
    pub(crate) fn capacity(&self) -> usize {
        self.buffer.capacity()
    }

    /// Whether this is an idle log's exactly sized chunk, which cannot be appended to.
    fn is_compact(&self) -> bool {
        self.capacity() < BLOCK
    }

    #[inline]
    pub(crate) fn slice(&self, from: usize, to: usize) -> BufferSlice {
        self.buffer.slice(from..to)
    }

    /// The last `begun` bytes of this chunk, which the segment holds, as a compact chunk.
    fn compacted(&self, begun: usize) -> Chunk {
        let block = self.len() - begun;
        let mut moved = Chunk::new(
            AppendBuffer::unpooled(begun),
            self.segment.clone(),
            self.position + block as u64,
            self.start + block as u64,
        );
        moved.fill_from_disk(&self.slice(block, self.len()));
        if self.is_full() {
            moved.limit = moved.len();
        }
        moved
    }

    /// Restores bytes that the segment already holds.
    pub(crate) fn fill_from_disk(&mut self, bytes: &[u8]) {
        let taken = self.buffer.append(bytes);
        assert_eq!(taken, bytes.len());
        self.len = taken;
        self.written_out = taken;
    }

    /// Truncates the chunk to `length` and closes it.
    fn shorten_to(&mut self, length: usize) {
        self.len = length;
        self.limit = length;
        self.written_out = self.written_out.min(length);
    }

    /// Limits the chunk to the end of its current block.
    fn close_at_block_end(&mut self) {
        self.limit = self.len().next_multiple_of(BLOCK).min(self.limit);
    }

    #[inline]
    fn append(&mut self, bytes: &[u8]) -> usize {
        let take = bytes.len().min(self.spare_capacity());
        let taken = self.buffer.append(&bytes[..take]);
        assert_eq!(taken, take);
        self.len += taken;
        taken
    }
}

/// A batch whose bytes are in the tail.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BatchLocation {
    pub(crate) base_offset: Offset,
    pub(crate) next_offset: Offset,
    /// The cursor of its first byte.
    pub(crate) start: u64,
    pub(crate) length: u32,
    /// The size of the offset gap before the batch.
    pub(crate) gap: u32,
}

impl BatchLocation {
    /// The log end offset before this batch. A fetch from within the gap returns this batch.
    #[inline]
    pub(crate) fn previous_end_offset(&self) -> Offset {
        Offset::new(self.base_offset.get() - i64::from(self.gap))
    }

    #[inline]
    pub(crate) fn end(&self) -> u64 {
        self.start + u64::from(self.length)
    }
}

/// A partition's tail.
#[derive(Default)]
#[repr(C)]
pub(crate) struct Tail {
    /// The cursor after the last byte.
    end: u64,
    /// How many chunks and batches have left the front. See [`TailHint`].
    evicted: TailHint,
    pub(crate) chunks: VecDeque<Chunk>,
    pub(crate) batches: VecDeque<BatchLocation>,
    /// One for each of the first chunks, which may be evicted.
    cached: VecDeque<CacheEntry>,
    /// The capacity of these chunks.
    cached_bytes: usize,
    #[cfg(debug_assertions)]
    pub(crate) searches: std::cell::Cell<u64>,
}

impl Tail {
    #[inline]
    pub(crate) fn end(&self) -> u64 {
        self.end
    }

    /// Prefetches the last chunk's state and the last batch's location.
    #[inline]
    pub(crate) fn prefetch_end(&self) {
        self.chunks.back().into_iter().for_each(prefetch);
        self.batches.back().into_iter().for_each(prefetch);
    }

    /// Whether `length` more bytes go to the last chunk as it is.
    #[inline]
    pub(crate) fn has_space_for(&self, length: usize) -> bool {
        let has_space = |last: &Chunk| !last.is_compact() && length <= last.spare_capacity();
        length < LARGE_APPEND && self.chunks.back().is_some_and(has_space)
    }

    /// Plans the new chunks that `length` more bytes need.
    pub(crate) fn plan(&mut self, length: usize, largest_chunk: usize) -> MemoryPlan {
        let mut left = length;
        let mut replaces_last = false;
        let was_idle = self.chunks.back().is_none_or(Chunk::is_compact);
        if let Some(last) = self.chunks.back_mut()
            && !last.is_full()
        {
            let is_large = length >= LARGE_APPEND;
            if was_idle || is_large && last.len() < BLOCK {
                replaces_last = true;
                left += last.len();
            } else {
                if is_large {
                    last.close_at_block_end();
                }
                left = left.saturating_sub(last.spare_capacity());
            }
        }
        // If a checkpoint writes the block that an extent has left, all of its chunk is journaled.
        let follows_extent =
            replaces_last && self.chunks.back().is_some_and(|it| it.written_out == 0);
        let mut sizes = Vec::new();
        while left > 0 {
            let size = match length {
                _ if was_idle && left <= BLOCK => BLOCK,
                ..LARGE_APPEND if follows_extent && sizes.is_empty() => BLOCK,
                ..LARGE_APPEND => SMALL_CHUNK,
                _ if left < BLOCK => BLOCK,
                _ => (left - left % BLOCK).min(largest_chunk),
            };
            sizes.push(size);
            left = left.saturating_sub(size);
        }
        MemoryPlan {
            replaces_last,
            sizes,
        }
    }

    /// Adds empty chunks that continue `segment` after its last byte, as planned.
    pub(crate) fn add_chunks(
        &mut self,
        replaces_last: bool,
        buffers: Vec<AppendBuffer>,
        segment: &Rc<Segment>,
    ) {
        let replaced = replaces_last.then(|| self.chunks.pop_back()).flatten();
        let (mut position, mut start) = match (&replaced, self.chunks.back()) {
            (Some(replaced), _) => (replaced.position, replaced.start),
            (None, Some(last)) if Rc::ptr_eq(&last.segment, segment) => (
                last.position + last.limit as u64,
                last.start + last.limit as u64,
            ),
            // Every chunk before was dropped, or belongs to a closed segment: then the log ends at
            // a block boundary.
            _ => (segment.size(), self.end),
        };
        let first = self.chunks.len();
        for buffer in buffers {
            let chunk = Chunk::new(buffer, segment.clone(), position, start);
            position += chunk.limit as u64;
            start += chunk.limit as u64;
            self.chunks.push_back(chunk);
        }
        if let Some(replaced) = replaced {
            assert!(
                Rc::ptr_eq(&replaced.segment, segment),
                "a segment that was closed takes no more bytes"
            );
            let target = &mut self.chunks[first];
            let moved = target.append(&replaced.slice(0, replaced.len()));
            assert_eq!(moved, replaced.len(), "less than a block fits any chunk");
            target.written_out = replaced.written_out;
        }
    }

    /// Whether the reservation's padding matches the partial last block, and that block is a chunk
    /// of its own.
    pub(crate) fn fits(&self, reservation: &AppendReservation) -> bool {
        let open = self.chunks.back().filter(|last| !last.is_full());
        let begun = open.map_or(0, Chunk::len);
        begun == reservation.lead()
            || (is_planted(Canary::AlignmentNotChecked) && begun < reservation.lead())
    }

    /// Adds an aligned reservation as the next chunk, at `position` of `segment`. Its trailing
    /// partial block is copied to `trailing_block`.
    pub(crate) fn link_reservation(
        &mut self,
        mut reservation: AppendReservation,
        trailing_block: AppendBuffer,
        segment: &Rc<Segment>,
        position: u64,
    ) {
        assert!(self.fits(&reservation), "the reservation is aligned");
        let is_open = self.chunks.back().is_some_and(|last| !last.is_full());
        let (mut begun, mut written_out) = (0, 0);
        if is_open && let Some(replaced) = self.chunks.pop_back() {
            (begun, written_out) = (replaced.len(), replaced.written_out);
            if !is_planted(Canary::PartialBlockNotCopied) {
                reservation.parts_mut().0[..begun].copy_from_slice(&replaced.slice(0, begun));
            }
        }
        let (position, start) = (position - begun as u64, self.end - begun as u64);
        let length = begun + reservation.len();
        let size = length - length % BLOCK;
        let whole = Chunk {
            size: nominal_size(size),
            len: size,
            limit: size,
            written_out,
            ..Chunk::new(reservation.into_buffer(), segment.clone(), position, start)
        };
        let mut rest = Chunk::new(
            trailing_block,
            segment.clone(),
            position + size as u64,
            whole.end(),
        );
        rest.append(&whole.slice(size, length));
        self.end = rest.end();
        self.chunks.push_back(whole);
        if rest.len() > 0 {
            self.chunks.push_back(rest);
        }
    }

    /// Closes the last chunk after its whole blocks, so that it can be written in place. The rest
    /// moves to a compact chunk.
    pub(crate) fn split_partial_block(&mut self) {
        let is_splittable = |it: &&mut Chunk| {
            !it.is_full() && it.len() > 0 && it.capacity() > BLOCK && it.written_out == 0
        };
        let Some(last) = self.chunks.back_mut().filter(is_splittable) else {
            return;
        };
        let begun = last.len() % BLOCK;
        let rest = (begun > 0).then(|| Chunk {
            written_out: 0,
            ..last.compacted(begun)
        });
        last.shorten_to(last.len() - begun);
        last.size = nominal_size(last.len());
        if last.len() == 0 {
            self.chunks.pop_back();
        }
        self.chunks.extend(rest);
    }

    /// The last segment takes no more bytes.
    pub(crate) fn close_segment(&mut self) {
        if let Some(last) = self.chunks.back_mut() {
            last.limit = last.len();
        }
    }

    /// Initializes the tail of a newly opened log with its partial last block.
    pub(crate) fn restore(&mut self, mut chunk: Chunk, bytes: &[u8]) {
        assert!(self.chunks.is_empty());
        chunk.fill_from_disk(bytes);
        self.end = chunk.end();
        self.chunks.push_back(chunk);
    }

    /// Truncates the tail at `cursor`, a batch boundary. The new partial last block is copied to
    /// `trailing_block`.
    pub(crate) fn truncate_to(&mut self, cursor: u64, trailing_block: AppendBuffer) {
        let index = self.chunk_at(cursor).expect("a batch in the tail");
        self.uncache_from(index);
        let chunk = &self.chunks[index];
        let length = usize::try_from(cursor - chunk.start).expect("inside a chunk");
        let block = length - length % BLOCK;
        let begun = chunk.slice(block, length);
        let written_out = chunk.written_out.clamp(block, length) - block;
        let (segment, block_bytes) = (chunk.segment.clone(), block as u64);
        let mut last = Chunk::new(
            trailing_block,
            segment,
            chunk.position + block_bytes,
            chunk.start + block_bytes,
        );
        last.fill_from_disk(&begun);
        last.written_out = written_out;
        self.chunks.truncate(index + 1);
        self.chunks[index].shorten_to(block);
        if block == 0 {
            self.chunks.pop_back();
        }
        if last.len() > 0 {
            self.chunks.push_back(last);
        }
        let kept = self.batches.partition_point(|batch| batch.start < cursor);
        self.batches.truncate(kept);
        self.end = cursor;
    }

    /// Discards the tail after a truncation below it. `bytes` is the new partial last block.
    pub(crate) fn reset(&mut self, mut chunk: Chunk, bytes: &[u8]) {
        self.uncache_from(0);
        self.chunks.clear();
        self.batches.clear();
        if !bytes.is_empty() {
            chunk.fill_from_disk(bytes);
            self.end = chunk.end();
            self.chunks.push_back(chunk);
        }
    }

    /// The cursor of the next batch, after any batches whose bytes are not yet copied.
    fn next_batch_start(&self) -> u64 {
        self.batches
            .back()
            .map_or(0, BatchLocation::end)
            .max(self.end)
    }

    /// Registers the next batch, before its bytes are copied.
    #[inline]
    pub(crate) fn begin_batch(&mut self, batch: BatchLocation) {
        debug_assert_eq!(
            batch.start,
            self.next_batch_start(),
            "batches are contiguous"
        );
        self.batches.push_back(batch);
    }

    /// Copies `bytes` after the last byte, into chunks that were planned and added before.
    #[inline(always)]
    pub(crate) fn write(&mut self, bytes: &[u8]) {
        self.end += bytes.len() as u64;
        // Once the last chunk has bytes, the others are full.
        if let Some(last) = self.chunks.back_mut().filter(|last| last.len() > 0) {
            let taken = last.append(bytes);
            return assert_eq!(taken, bytes.len(), "its memory was added before");
        }
        self.write_to_new_chunks(bytes);
    }

    fn write_to_new_chunks(&mut self, mut bytes: &[u8]) {
        let mut index = self
            .chunks
            .iter()
            .rposition(Chunk::is_full)
            .map_or(0, |full| full + 1);
        while !bytes.is_empty() {
            let taken = self.chunks[index].append(bytes);
            bytes = &bytes[taken..];
            index += 1;
        }
    }

    /// Marks the chunks between these cursors as having a bypass write in flight.
    pub(crate) fn set_write_in_flight(&mut self, cursors: &Range<u64>) {
        let first = self.chunk_at(cursors.start).expect("a chunk of the tail");
        let chunks = self.chunks.range_mut(first..);
        for chunk in chunks.take_while(|chunk| chunk.start < cursors.end) {
            assert!(
                chunk.written_out == 0,
                "a bypass write is the first of its blocks"
            );
            assert!(!chunk.write_in_flight, "a block has one write at a time");
            chunk.write_in_flight = true;
        }
    }

    /// Records the result of a bypass write. A truncation may have removed its chunks.
    #[inline]
    pub(crate) fn finish_bypass_write(&mut self, cursors: &Range<u64>, is_written: bool) {
        let uncached = self.chunks.range_mut(self.cached.len()..);
        let chunks = uncached.skip_while(|chunk| chunk.start < cursors.start);
        for chunk in chunks.take_while(|chunk| chunk.start < cursors.end) {
            chunk.write_in_flight = false;
            if is_written {
                chunk.written_out = chunk.len();
            }
        }
    }

    /// Marks the bytes between two cursors as written to their segment.
    pub(crate) fn written_out(&mut self, from: u64, to: u64) {
        for chunk in self.chunks.range_mut(self.cached.len()..) {
            if chunk.start < to && chunk.end() > from {
                let reached = usize::try_from(to - chunk.start).unwrap_or(usize::MAX);
                chunk.written_out = chunk.written_out.max(reached.min(chunk.len()));
            }
        }
    }

    /// Bytes below `cursor` that are in memory and not in a segment.
    pub(crate) fn dirty_bytes(&self, cursor: u64) -> u64 {
        self.uncached()
            .map(|chunk| {
                cursor
                    .min(chunk.end())
                    .saturating_sub(chunk.start + chunk.written_out as u64)
            })
            .sum()
    }

    #[cfg(test)]
    pub(crate) fn memory_bytes(&self) -> usize {
        self.cached_bytes() + self.uncached_bytes()
    }
}
