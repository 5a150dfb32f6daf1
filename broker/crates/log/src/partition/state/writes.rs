//! Plans the writes from a log's tail to its segments.
//!
//! Torn-write protection: a block with acknowledged bytes may be rewritten only if a durable copy
//! of all of them exists, and that copy is kept until the segment is fsynced. Recovery can then
//! repair a torn rewrite.
//!
//! This matters for the partial last block, which a checkpoint writes zero-padded before it
//! recycles the journal. Before that block is rewritten, its old bytes (at most 4,095) are
//! journaled again or, if a checkpoint does the rewrite, saved to a separate file.

use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use corelog_runtime::{BLOCK, BufferSlice};
use crc32c::crc32c;

use super::LogState;
use crate::partition::Manifest;
use crate::partition::start::PartitionStart;
use crate::resources::MAX_WRITE_BYTES;
use crate::segments::Segment;
use crate::transactions::Checkpointed;

/// How far a write-out goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteOutMode {
    /// Up to the last full block, or the last byte of a closed segment.
    WholeBlocks,
    /// Up to the last journaled byte, with the partial block zero-padded.
    Everything,
}

/// The next write to a segment.
pub(crate) struct Write {
    pub(crate) segment: Rc<Segment>,
    pub(crate) position: u64,
    /// The cursor of the first byte.
    pub(crate) start: u64,
    pub(crate) bytes: Vec<BufferSlice>,
    pub(crate) length: usize,
    /// Bytes at the front that must be in the journal before they are written again.
    pub(crate) without_backup: usize,
}

pub(crate) enum NextWrite {
    Write(Write),
    /// The next chunk has a bypass write in flight. A block must not have two concurrent writes.
    InFlight,
    Nothing,
}

/// A log's state for a checkpoint, and the revision that it reflects.
pub(crate) struct LogSnapshot {
    pub(crate) start: PartitionStart,
    pub(crate) revision: u64,
}

impl LogState {
    /// Starts a write-out. Returns the state to checkpoint once it completes, and its end cursor.
    /// The cursor is fixed now, so that a busy producer cannot prolong the write-out forever.
    pub(crate) fn begin_write_out(&mut self, mode: WriteOutMode) -> (LogSnapshot, u64) {
        self.padding = mode == WriteOutMode::Everything;
        let log_snapshot = LogSnapshot {
            start: self.describe(mode),
            revision: self.revision,
        };
        (log_snapshot, self.positions.written().cursor)
    }

    /// Ends the write-out up to cursor `until`.
    pub(crate) fn end_write_out(&mut self, mode: WriteOutMode, until: u64, is_complete: bool) {
        self.padding = false;
        self.counted_next = 0;
        if is_complete && mode == WriteOutMode::Everything {
            // The journal may now drop everything below.
            self.backed_up_from = until;
        }
    }

    /// The bytes that only the journal holds.
    pub(crate) fn write_out_bytes(&self) -> u64 {
        self.tail.dirty_bytes(self.positions.written().cursor)
    }

    /// Like [`LogState::write_out_bytes`], with the extents between them. It visits few chunks.
    pub(crate) fn unwritten_span(&self) -> u64 {
        let first = self.tail.uncached().find(|it| it.written_out < it.len());
        let from = first.map_or(u64::MAX, |it| it.start + it.written_out as u64);
        self.positions.written().cursor.saturating_sub(from)
    }

    /// During a write-out, only `bytes` more make the next one due.
    pub(crate) fn postpone_write_out(&mut self, bytes: u64) {
        self.counted_next = self.positions.written().cursor + bytes;
    }

    pub(crate) fn has_unwritten_blocks(&self) -> bool {
        let until = self.positions.written().cursor;
        let next = self.next_write(WriteOutMode::WholeBlocks, until, MAX_WRITE_BYTES);
        matches!(next, NextWrite::Write(_))
    }

    /// While this is true, a chunk that starts in a partial block must not bypass the journal.
    #[inline]
    pub(crate) fn is_padding(&self) -> bool {
        self.padding
    }

    /// The next bytes below the cursor `until` that the segments do not hold, at most `most`.
    pub(crate) fn next_write(&self, mode: WriteOutMode, until: u64, most: usize) -> NextWrite {
        assert!(most.is_multiple_of(BLOCK), "a write is cut at a block");
        let mut next: Option<Write> = None;
        for chunk in self.tail.uncached() {
            let written = usize::try_from(until.saturating_sub(chunk.start)).unwrap_or(usize::MAX);
            let mut end = chunk.len().min(written);
            let is_final = chunk.segment.is_sealed() && end == chunk.len();
            if mode == WriteOutMode::WholeBlocks && !is_final {
                end -= end % BLOCK;
            }
            if chunk.written_out >= end {
                if next.is_some() {
                    break;
                }
                continue;
            }
            if chunk.write_in_flight {
                if next.is_some() {
                    break;
                }
                return NextWrite::InFlight;
            }
            let from = chunk.written_out - chunk.written_out % BLOCK;
            let write = match &mut next {
                None => {
                    let start = chunk.start + from as u64;
                    let without_backup = self.backed_up_from.saturating_sub(start);
                    next.insert(Write {
                        segment: chunk.segment.clone(),
                        position: chunk.position + from as u64,
                        start,
                        bytes: Vec::new(),
                        length: 0,
                        without_backup: usize::try_from(without_backup)
                            .unwrap_or(0)
                            .min(chunk.written_out - from),
                    })
                }
                // Merge only contiguous bytes of the same file.
                Some(write)
                    if from == 0
                        && Rc::ptr_eq(&write.segment, &chunk.segment)
                        && write.start + write.length as u64 == chunk.start
                        && write.length + end <= most =>
                {
                    write
                }
                Some(_) => break,
            };
            let end = end.min(from + most - write.length);
            write.bytes.push(chunk.slice(from, end));
            write.length += end - from;
            if end < chunk.len() || write.length == most {
                break;
            }
        }
        next.map_or(NextWrite::Nothing, NextWrite::Write)
    }

    /// Records that `write` has completed.
    pub(crate) fn written_out(&mut self, write: &Write) {
        let end = write.start + write.length as u64;
        self.tail.written_out(write.start, end);
    }

    /// The partial block that a checkpoint must back up before rewriting it, because the segment
    /// has the only durable copy.
    pub(crate) fn partial_block_to_save(&self) -> Option<BufferSlice> {
        let end = self.backed_up_from;
        let chunk = &self.tail.chunks[self.tail.chunk_at(end.checked_sub(1)?)?];
        let length = usize::try_from(end - chunk.start).expect("inside a chunk");
        let begun = length % BLOCK;
        (begun > 0).then(|| chunk.slice(length - begun, length))
    }

    /// The block that [`LogState::partial_block_to_save`] gives was saved.
    pub(crate) fn partial_block_saved(&mut self) {
        let saved = self.partial_block_to_save().map_or(0, |block| block.len());
        self.backed_up_from -= saved as u64;
    }

    /// The old bytes at the start of `write`, which must be journaled first. Returns `None` if an
    /// earlier write-out has already submitted them.
    pub(crate) fn begin_covering(&mut self, write: &Write) -> Option<BufferSlice> {
        let end = write.start + write.without_backup as u64;
        let bytes = self.tail.slices(write.start, end).next()?;
        (self.covering.replace(end) != Some(end)).then_some(bytes)
    }

    /// Records that the backup of `old` is durable. Returns whether the write may proceed, which it
    /// may not if a checkpoint or a truncation intervened.
    pub(crate) fn mark_backed_up(&mut self, old: &Range<u64>, truncations: u64) -> bool {
        self.covering = None;
        let is_covered = self.backed_up_from == old.end && self.truncations == truncations;
        if is_covered {
            self.backed_up_from = old.start;
        }
        is_covered
    }

    fn describe(&self, mode: WriteOutMode) -> PartitionStart {
        let (segment, position, block_crc) = self.written_place();
        let written = self.positions.written();
        PartitionStart {
            applied_sequence: written.group,
            segment_base: segment.base_offset(),
            position,
            next_offset: written.end_offset,
            log_start: written.log_start,
            high_watermark: self.high_watermark().min(written.end_offset),
            dropped_tombstones_end: self.dropped_tombstones_end,
            block_crc,
            epochs: self.epochs_at(written.end_offset),
            // Only checkpoints need these.
            producers: match mode {
                WriteOutMode::Everything => self.producers.encode_at(written.end_offset),
                WriteOutMode::WholeBlocks => Bytes::new(),
            },
            transactions: match mode {
                WriteOutMode::Everything => self.transactions.checkpointed_at(written.end_offset),
                WriteOutMode::WholeBlocks => Checkpointed::default(),
            },
            manifest: (mode == WriteOutMode::Everything).then(|| {
                Manifest::of(&self.segments, (segment.base_offset(), position), self.gaps)
            }),
            redundancy: Default::default(),
        }
    }

    /// The segment and file position of the written cursor, and the CRC of the partial block before
    /// it.
    fn written_place(&self) -> (&Segment, u64, u32) {
        let written = self.positions.written();
        let (next, cursor) = (&written.segment, written.cursor);
        if next.base_offset() == written.end_offset {
            return (next, 0, crc32c(&[])); // closed, and nothing in the new one yet
        }
        let chunks = &self.tail.chunks;
        // The last chunk that starts before the cursor or, if that was evicted, the one that starts
        // at it.
        let chunk = chunks
            .iter()
            .rfind(|chunk| chunk.start < cursor)
            .or(chunks.front());
        match chunk {
            // A truncation emptied the active segment, and the log ends in an offset gap.
            Some(chunk) if chunk.segment.base_offset() < next.base_offset() => {
                (next, 0, crc32c(&[]))
            }
            Some(chunk) => {
                assert!(
                    chunk.start <= cursor,
                    "bytes that were not written out stay in memory"
                );
                let length = usize::try_from(cursor - chunk.start).expect("inside a chunk");
                let block = chunk.slice(length - length % BLOCK, length);
                let position = chunk.position + length as u64;
                (&chunk.segment, position, crc32c(&block))
            }
            // Nothing in memory: the log ends at a block boundary.
            None => {
                assert!(next.size().is_multiple_of(BLOCK as u64), "a partial block");
                (next, next.size(), crc32c(&[]))
            }
        }
    }

    /// Bytes of the tail that its segments do not hold yet.
    pub(crate) fn dirty_bytes(&self) -> u64 {
        self.tail().dirty_bytes(self.tail().end())
    }
}
