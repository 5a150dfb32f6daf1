//! What a log's segments lack of it, and in which order they may get it.
//!
//! The block rule: a block that holds acknowledged bytes is rewritten only while flushed journal
//! entries hold every one of them from the block's start, and until a sync of the segment after
//! the rewrite. A torn rewrite is then mended by the replay. A log's last block is begun and not
//! full; a checkpoint writes it padded with zeros and lets the journal forget it. Before that
//! block is written again its old bytes, at most 4,095, go into the journal, or, when a checkpoint
//! writes it again, into a file of their own.

use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use corelog_runtime::{BLOCK, BufferSlice};
use crc32c::crc32c;

use super::LogState;
use crate::partition::Manifest;
use crate::partition::start::PartitionStart;
use crate::segments::Segment;
use crate::transactions::Checkpointed;

/// Bytes of one write to a segment.
const WRITE_BYTES: usize = 1 << 20;
/// A chunk at least this large is written from where it lies; smaller ones are copied together.
pub(crate) const WHOLE_CHUNK_BYTES: usize = 64 << 10;

/// How far a write-out goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reach {
    /// Up to the last full block, or the last byte of a closed segment.
    WholeBlocks,
    /// Up to the last written byte, the begun block padded with zeros.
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
    pub(crate) uncovered: usize,
}

pub(crate) enum NextWrite {
    Write(Write),
    /// What comes next is being written straight to the segment: one block must not be written by
    /// two at a time.
    OnItsWay,
    Nothing,
}

/// Where a log stands in a checkpoint, and how much had happened to it by then.
pub(crate) struct Standing {
    pub(crate) start: PartitionStart,
    pub(crate) revision: u64,
}

impl LogState {
    /// A write-out begins. What a checkpoint says of the log once it has ended, and the cursor it goes up
    /// to: what is written to the journal meanwhile is the next one's, else it would chase a busy producer.
    pub(crate) fn begin_write_out(&mut self, reach: Reach) -> (Standing, u64) {
        self.padding = reach == Reach::Everything;
        let standing = Standing {
            start: self.describe(reach),
            revision: self.revision,
        };
        (standing, self.marks.written().cursor)
    }

    /// The write-out ended that went up to `until`.
    pub(crate) fn end_write_out(&mut self, reach: Reach, until: u64, is_complete: bool) {
        self.padding = false;
        if is_complete && reach == Reach::Everything {
            // From here on the journal may forget what is below.
            self.covered_from = until;
        }
    }

    pub(crate) fn has_unwritten_blocks(&self) -> bool {
        let next = self.next_write(Reach::WholeBlocks, self.marks.written().cursor);
        matches!(next, NextWrite::Write(_))
    }

    /// A whole chunk may go straight to its segment only while nobody pads the block it begins in.
    pub(crate) fn is_padding(&self) -> bool {
        self.padding
    }

    /// The next bytes below the cursor `until` that the segments do not hold.
    pub(crate) fn next_write(&self, reach: Reach, until: u64) -> NextWrite {
        let mut next: Option<Write> = None;
        for chunk in &self.tail.chunks {
            let written = usize::try_from(until.saturating_sub(chunk.start)).unwrap_or(usize::MAX);
            let mut end = chunk.len().min(written);
            let is_final = chunk.segment.is_sealed() && end == chunk.len();
            if reach == Reach::WholeBlocks && !is_final {
                end -= end % BLOCK;
            }
            if chunk.written_out >= end {
                if next.is_some() {
                    break;
                }
                continue;
            }
            if chunk.on_its_way {
                if next.is_some() {
                    break;
                }
                return NextWrite::OnItsWay;
            }
            let from = chunk.written_out - chunk.written_out % BLOCK;
            let write = match &mut next {
                None => {
                    let start = chunk.start + from as u64;
                    let uncovered = self.covered_from.saturating_sub(start);
                    next.insert(Write {
                        segment: chunk.segment.clone(),
                        position: chunk.position + from as u64,
                        start,
                        bytes: Vec::new(),
                        length: 0,
                        uncovered: usize::try_from(uncovered)
                            .unwrap_or(0)
                            .min(chunk.written_out - from),
                    })
                }
                // Only what follows without a gap in the same file goes into one write.
                Some(write)
                    if from == 0
                        && Rc::ptr_eq(&write.segment, &chunk.segment)
                        && write.start + write.length as u64 == chunk.start
                        && write.length + end <= WRITE_BYTES =>
                {
                    write
                }
                Some(_) => break,
            };
            let end = end.min(from + WRITE_BYTES - write.length);
            write.bytes.push(chunk.slice(from, end));
            write.length += end - from;
            let more = end == chunk.len() && write.length < WRITE_BYTES;
            let is_whole_chunk =
                write.bytes.len() == 1 && chunk.is_whole() && end - from >= WHOLE_CHUNK_BYTES;
            if !more || is_whole_chunk {
                break;
            }
        }
        next.map_or(NextWrite::Nothing, NextWrite::Write)
    }

    /// The segments hold these bytes now.
    pub(crate) fn written_out(&mut self, write: &Write) {
        let end = write.start + write.length as u64;
        self.tail.written_out(write.start, end);
    }

    /// The old bytes of a begun block that nothing but its segment holds, and that a checkpoint may be
    /// about to rewrite.
    pub(crate) fn begun_block_to_save(&self) -> Option<BufferSlice> {
        let end = self.covered_from;
        let mut chunks = self.tail.chunks.iter();
        let chunk = chunks.find(|chunk| chunk.start < end && end <= chunk.end())?;
        let length = usize::try_from(end - chunk.start).expect("inside a chunk");
        let begun = length % BLOCK;
        (begun > 0).then(|| chunk.slice(length - begun, length))
    }

    /// The block that [`LogState::begun_block_to_save`] gives was saved.
    pub(crate) fn begun_block_saved(&mut self) {
        let saved = self.begun_block_to_save().map_or(0, |block| block.len());
        self.covered_from -= saved as u64;
    }

    /// The old bytes at the front of this write, which are to go into the journal first; none if they are
    /// on their way there since an earlier write-out came here.
    pub(crate) fn begin_covering(&mut self, write: &Write) -> Option<BufferSlice> {
        let end = write.start + write.uncovered as u64;
        let bytes = self.tail.slices(write.start, end).next()?;
        (self.covering.replace(end) != Some(end)).then_some(bytes)
    }

    /// The old bytes of a begun block are there, of a write that was planned when the log had been cut back
    /// so many times. Whether it may be done now: a checkpoint that came in between covers everything anew.
    pub(crate) fn covered(&mut self, old: &Range<u64>, cuts: u64) -> bool {
        self.covering = None;
        let is_covered = self.covered_from == old.end && self.cuts == cuts;
        if is_covered {
            self.covered_from = old.start;
        }
        is_covered
    }

    fn describe(&self, reach: Reach) -> PartitionStart {
        let (segment, position, block_crc) = self.written_place();
        let written = self.marks.written();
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
            // Only a checkpoint, which writes everything out, says them.
            producers: match reach {
                Reach::Everything => self.producers.encode_at(written.end_offset),
                Reach::WholeBlocks => Bytes::new(),
            },
            transactions: match reach {
                Reach::Everything => self.transactions.checkpointed_at(written.end_offset),
                Reach::WholeBlocks => Checkpointed::default(),
            },
            manifest: (reach == Reach::Everything).then(|| {
                Manifest::of(&self.segments, (segment.base_offset(), position), self.gaps)
            }),
        }
    }

    /// Where the next byte behind the written ones goes, and the CRC of the block begun before it.
    fn written_place(&self) -> (&Segment, u64, u32) {
        let written = self.marks.written();
        let (next, cursor) = (&written.segment, written.cursor);
        if next.base_offset() == written.end_offset {
            return (next, 0, crc32c(&[])); // closed, and nothing in the new one yet
        }
        let chunks = &self.tail.chunks;
        // The chunk that the cursor stands in or behind; a chunk that begins at the cursor will do
        // when what was before it left the memory.
        let chunk = chunks
            .iter()
            .rfind(|chunk| chunk.start < cursor)
            .or(chunks.front());
        match chunk {
            // A cut left nothing in it, and the log ends among offsets that were left out.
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
                assert!(next.size().is_multiple_of(BLOCK as u64), "a begun block");
                (next, next.size(), crc32c(&[]))
            }
        }
    }
}
