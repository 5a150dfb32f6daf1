//! The newest bytes of a partition, in memory: what the journal holds and the segment does not
//! yet, and behind it a cache for readers at the end of the log.
//!
//! The bytes lie in chunks of aligned memory that map one to one to places in segment files, so
//! that a full chunk can be written as it is. Chunks start at block boundaries of their file.
//!
//! A large append gets chunks that fit it: whole blocks up to its last one, and a chunk of one block
//! for what is left. When the next large append comes, the bytes in that block move to the front of
//! its first chunk, so that a stream of large appends is one whole chunk each, with nothing left
//! over to be written by itself. Before a small chunk that has more than a block, a large append
//! closes it at its block's end. A [berth](super::berth) becomes the same two chunks without the copy.
//!
//! An idle log keeps only the bytes of its begun block, in a *compact* chunk of just their size outside the shard's
//! pool. So the pool can be emptied however many partitions there are. The next append moves them to its first chunk.
//!
//! `cursor`s count the bytes ever appended since the log was opened; unlike file positions they run
//! on across segments.

use std::collections::VecDeque;
use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_runtime::{AppendBuffer, BLOCK, BufferSlice};

use super::berth::Berth;
use crate::canary::{Canary, is_planted};
use crate::segments::Segment;

/// An append leaves small chunks behind for those that follow it.
const SMALL_CHUNK: usize = 16 << 10;
/// From this size on an append gets chunks that fit it, which may go to the segment as they are.
pub(crate) const LARGE_APPEND: usize = 32 << 10;
pub(crate) const LARGEST_CHUNK: usize = 1 << 20;

/// A part of the tail in one piece of memory and one place of one file.
pub(crate) struct Chunk {
    buffer: AppendBuffer,
    pub(crate) segment: Rc<Segment>,
    /// Where the chunk's first byte lies in the segment; a multiple of the block size.
    pub(crate) position: u64,
    /// The cursor of the chunk's first byte.
    pub(crate) start: u64,
    /// Bytes it was made for: all of its memory, or the whole blocks of a berth.
    size: usize,
    /// Bytes the chunk will take: its size, or less when it was closed early or cut.
    limit: usize,
    /// Bytes from the start that the segment file holds.
    pub(crate) written_out: usize,
    /// The whole chunk is on its way to the segment.
    pub(crate) on_its_way: bool,
}

/// The memory that an append needs.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    /// The first new chunk takes the place of the last one, whose bytes move to its front.
    pub(crate) replaces_last: bool,
    /// Capacities of the new chunks, in order.
    pub(crate) sizes: Vec<usize>,
}

impl Plan {
    /// No plan for `length` bytes needs more, wherever the log ends.
    pub(crate) fn most_for(length: usize) -> usize {
        match length {
            ..LARGE_APPEND => (length + BLOCK).next_multiple_of(SMALL_CHUNK),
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
            buffer,
            segment,
            position,
            start,
            size: limit,
            limit,
            written_out: 0,
            on_its_way: false,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.buffer.len().min(self.limit)
    }

    pub(crate) fn end(&self) -> u64 {
        self.start + self.len() as u64
    }

    fn room(&self) -> usize {
        self.limit - self.len()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.room() == 0
    }

    /// Full to its size: its memory can be written as it is.
    pub(crate) fn is_whole(&self) -> bool {
        self.len() == self.size
    }

    pub(crate) fn capacity(&self) -> usize {
        self.buffer.capacity()
    }

    /// It takes no more bytes, although its block is not full.
    fn is_compact(&self) -> bool {
        self.capacity() < BLOCK
    }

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
        self.written_out = taken;
    }

    /// Ends at `length`, below what it holds, and takes no more.
    fn cut_to(&mut self, length: usize) {
        self.limit = length;
        self.written_out = self.written_out.min(length);
    }

    /// Takes no bytes beyond the block it has begun.
    fn close_at_block_end(&mut self) {
        self.limit = self.len().next_multiple_of(BLOCK).min(self.limit);
    }

    fn append(&mut self, bytes: &[u8]) -> usize {
        let take = bytes.len().min(self.room());
        let taken = self.buffer.append(&bytes[..take]);
        assert_eq!(taken, take);
        taken
    }
}

/// A batch whose bytes are in the tail.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BatchPlace {
    pub(crate) base_offset: Offset,
    pub(crate) next_offset: Offset,
    /// The cursor of its first byte.
    pub(crate) start: u64,
    pub(crate) length: u32,
    /// Offsets that were left out before it.
    pub(crate) gap: u32,
}

impl BatchPlace {
    /// Where the log ended when it came. Who asks for an offset from here on gets this batch.
    pub(crate) fn follows(&self) -> Offset {
        Offset::new(self.base_offset.get() - i64::from(self.gap))
    }

    pub(crate) fn end(&self) -> u64 {
        self.start + u64::from(self.length)
    }
}

/// A partition's tail.
#[derive(Default)]
pub(crate) struct Tail {
    pub(crate) chunks: VecDeque<Chunk>,
    pub(crate) batches: VecDeque<BatchPlace>,
    /// The cursor behind the last byte.
    end: u64,
}

impl Tail {
    pub(crate) fn end(&self) -> u64 {
        self.end
    }

    /// What `length` more bytes need beyond the room left.
    pub(crate) fn plan(&mut self, length: usize) -> Plan {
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
                left = left.saturating_sub(last.room());
            }
        }
        let mut sizes = Vec::new();
        while left > 0 {
            let size = match length {
                _ if was_idle && left <= BLOCK => BLOCK,
                ..LARGE_APPEND => SMALL_CHUNK,
                _ if left < BLOCK => BLOCK,
                _ => (left - left % BLOCK).min(LARGEST_CHUNK),
            };
            sizes.push(size);
            left = left.saturating_sub(size);
        }
        Plan {
            replaces_last,
            sizes,
        }
    }

    /// Adds empty chunks that continue `segment` behind its last byte, as planned.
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
            let taker = &mut self.chunks[first];
            let moved = taker.append(&replaced.slice(0, replaced.len()));
            assert_eq!(moved, replaced.len(), "less than a block fits any chunk");
            taker.written_out = replaced.written_out;
        }
    }

    /// The log ends where the berth expects it to, and its begun block has a chunk of its own.
    pub(crate) fn fits(&self, berth: &Berth) -> bool {
        let open = self.chunks.back().filter(|last| !last.is_full());
        let begun = open.map_or(0, Chunk::len);
        begun == berth.lead() || (is_planted(Canary::GuessNotChecked) && begun < berth.lead())
    }

    /// Takes a berth that fits as the next chunk, at `position` of `segment`. `small` takes the block that it
    /// leaves begun.
    pub(crate) fn adopt(
        &mut self,
        mut berth: Berth,
        small: AppendBuffer,
        segment: &Rc<Segment>,
        position: u64,
    ) {
        assert!(self.fits(&berth), "a berth goes on where the log ends");
        let is_open = self.chunks.back().is_some_and(|last| !last.is_full());
        let (mut begun, mut written_out) = (0, 0);
        if is_open && let Some(replaced) = self.chunks.pop_back() {
            (begun, written_out) = (replaced.len(), replaced.written_out);
            if !is_planted(Canary::BegunBlockLeftBehind) {
                berth.parts_mut().0[..begun].copy_from_slice(&replaced.slice(0, begun));
            }
        }
        let (position, start) = (position - begun as u64, self.end - begun as u64);
        let length = begun + berth.len();
        let size = length - length % BLOCK;
        let whole = Chunk {
            size,
            limit: size,
            written_out,
            ..Chunk::new(berth.into_buffer(), segment.clone(), position, start)
        };
        let mut rest = Chunk::new(small, segment.clone(), position + size as u64, whole.end());
        rest.append(&whole.slice(size, length));
        self.end = rest.end();
        self.chunks.push_back(whole);
        if rest.len() > 0 {
            self.chunks.push_back(rest);
        }
    }

    /// The last segment takes no more bytes.
    pub(crate) fn close_segment(&mut self) {
        if let Some(last) = self.chunks.back_mut() {
            last.limit = last.len();
        }
    }

    /// The tail of a log just opened: the block its segment ends in, if that block is begun.
    pub(crate) fn restore(&mut self, mut chunk: Chunk, bytes: &[u8]) {
        assert!(self.chunks.is_empty());
        chunk.fill_from_disk(bytes);
        self.end = chunk.end();
        self.chunks.push_back(chunk);
    }

    /// Ends the tail at `cursor`, where a batch begins. `small` takes the block that this leaves begun.
    pub(crate) fn cut_back(&mut self, cursor: u64, small: AppendBuffer) {
        let index = self.chunk_at(cursor).expect("a batch in the tail");
        let chunk = &self.chunks[index];
        let length = usize::try_from(cursor - chunk.start).expect("inside a chunk");
        let block = length - length % BLOCK;
        let begun = chunk.slice(block, length);
        let written_out = chunk.written_out.clamp(block, length) - block;
        let (segment, block_bytes) = (chunk.segment.clone(), block as u64);
        let mut last = Chunk::new(
            small,
            segment,
            chunk.position + block_bytes,
            chunk.start + block_bytes,
        );
        last.fill_from_disk(&begun);
        last.written_out = written_out;
        self.chunks.truncate(index + 1);
        self.chunks[index].cut_to(block);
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

    /// The log was cut back in its segment, inside a block that begins with `bytes`. Nothing that is
    /// in memory stays.
    pub(crate) fn begin_anew(&mut self, mut chunk: Chunk, bytes: &[u8]) {
        self.chunks.clear();
        self.batches.clear();
        if !bytes.is_empty() {
            chunk.fill_from_disk(bytes);
            self.end = chunk.end();
            self.chunks.push_back(chunk);
        }
    }

    /// The first batch that ends behind `offset`.
    pub(crate) fn batch_from(&self, offset: Offset) -> Option<&BatchPlace> {
        let batches = &self.batches;
        batches.get(batches.partition_point(|batch| batch.next_offset <= offset))
    }

    /// The segment of one of its batches, and the position there.
    pub(crate) fn place_of(&self, batch: &BatchPlace) -> Option<(&Rc<Segment>, u64)> {
        let chunk = &self.chunks[self.chunk_at(batch.start)?];
        Some((&chunk.segment, chunk.position + (batch.start - chunk.start)))
    }

    /// Where the next batch begins: behind those whose bytes are still to come.
    pub(crate) fn next_batch_start(&self) -> u64 {
        self.batches.back().map_or(0, BatchPlace::end).max(self.end)
    }

    /// The next batch. Its bytes follow.
    pub(crate) fn begin_batch(&mut self, batch: BatchPlace) {
        assert_eq!(
            batch.start,
            self.next_batch_start(),
            "batches lie behind each other"
        );
        self.batches.push_back(batch);
    }

    /// Copies `bytes` behind the last byte, into chunks that were planned and added before.
    pub(crate) fn write(&mut self, mut bytes: &[u8]) {
        self.end += bytes.len() as u64;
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

    /// The whole chunk that begins at `start` goes straight to its segment.
    pub(crate) fn set_on_its_way(&mut self, start: u64) {
        let index = self.chunk_at(start).expect("a chunk of the tail");
        self.chunks[index].on_its_way = true;
    }

    /// It reached the segment, or failed to. A log that was cut back may not have the chunk any more.
    pub(crate) fn way_ended(&mut self, start: u64, is_written: bool) {
        if let Some(chunk) = self.chunks.iter_mut().find(|chunk| chunk.start == start) {
            chunk.on_its_way = false;
            if is_written {
                chunk.written_out = chunk.len();
            }
        }
    }

    /// The segments hold the bytes from one cursor to another.
    pub(crate) fn written_out(&mut self, from: u64, to: u64) {
        for chunk in &mut self.chunks {
            if chunk.start < to && chunk.end() > from {
                let reached = usize::try_from(to - chunk.start).unwrap_or(usize::MAX);
                chunk.written_out = chunk.written_out.max(reached.min(chunk.len()));
            }
        }
    }

    /// The index of the chunk that holds the byte at `cursor`.
    pub(crate) fn chunk_at(&self, cursor: u64) -> Option<usize> {
        let index = self.chunks.partition_point(|chunk| chunk.end() <= cursor);
        let chunk = self.chunks.get(index)?;
        (chunk.start <= cursor && cursor < chunk.end()).then_some(index)
    }

    /// The bytes from one cursor to another, as slices of the chunks that hold them.
    pub(crate) fn slices(&self, from: u64, to: u64) -> impl Iterator<Item = BufferSlice> + '_ {
        let first = self.chunks.partition_point(|chunk| chunk.end() <= from);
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

    /// Bytes below `cursor` that are in memory and not in a segment.
    pub(crate) fn dirty_bytes(&self, cursor: u64) -> u64 {
        self.chunks
            .iter()
            .map(|chunk| {
                cursor
                    .min(chunk.end())
                    .saturating_sub(chunk.start + chunk.written_out as u64)
            })
            .sum()
    }

    /// Drops the oldest chunks that nothing but the cache needs until at most `keep` bytes of them
    /// are left. A chunk is needed until its segment holds it and its group was written, that is up
    /// to `cursor`; and until every batch that begins in it can be read from the segment whole.
    pub(crate) fn trim(&mut self, keep: usize, cursor: u64) {
        let needed_from = self
            .chunks
            .iter()
            .find(|chunk| !chunk.is_full() || chunk.written_out < chunk.len())
            .map_or(self.end, |chunk| chunk.start)
            .min(cursor);
        let split = self
            .batches
            .partition_point(|batch| batch.end() <= needed_from);
        let needed_from = self
            .batches
            .get(split)
            .map_or(needed_from, |batch| batch.start.min(needed_from));
        let droppable = self
            .chunks
            .partition_point(|chunk| chunk.end() <= needed_from);
        let mut cached: usize = self.chunks.range(..droppable).map(Chunk::capacity).sum();
        while cached > keep {
            let Some(oldest) = self.chunks.pop_front() else {
                break;
            };
            cached -= oldest.capacity();
        }
        self.forget_batches();
    }

    /// Gives back all memory but the block the log ends in, for a log that is idle.
    pub(crate) fn shrink(&mut self) {
        if self.chunks.iter().any(|c| c.written_out != c.len()) {
            return;
        }
        let Some(last) = self.chunks.pop_back() else {
            return;
        };
        self.chunks.clear();
        let begun = last.len() % BLOCK;
        if begun > 0 {
            let stays = last.is_compact() || is_planted(Canary::IdleChunkKept);
            self.chunks
                .push_back(if stays { last } else { last.compacted(begun) });
        }
        self.forget_batches();
    }

    fn forget_batches(&mut self) {
        let kept_from = self.chunks.front().map_or(self.end, |chunk| chunk.start);
        while self
            .batches
            .front()
            .is_some_and(|batch| batch.start < kept_from)
        {
            self.batches.pop_front();
        }
    }

    pub(crate) fn capacity(&self) -> usize {
        self.chunks.iter().map(Chunk::capacity).sum()
    }
}
