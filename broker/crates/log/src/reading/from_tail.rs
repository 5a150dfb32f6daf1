//! Reads from the tail: the newest bytes of a log, which are in memory.

use corelog_protocol::record::BATCH_HEADER_BYTES;

use super::{Bounds, LogSlice, ReadBatches};
use crate::partition::{Tail, TailHint};

/// Where a reader's last read of the tail ended. It is only a hint, which every read checks, so any
/// value is valid for any log and offset.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct ReadCursor(TailHint);

/// Adds the tail's batches within `bounds` to `read`, and returns their size. Returns `None` if the
/// tail does not hold the first offset.
pub(super) fn read_tail(
    tail: &Tail,
    bounds: &Bounds,
    cursor: &mut ReadCursor,
    read: &mut ReadBatches,
) -> Option<usize> {
    let mut next_batch = tail.batch_near(cursor.0, bounds.from)?;
    let start = tail.batches[next_batch].start;
    let first_chunk = tail.chunk_near(cursor.0, start)?;
    let mut chunks = tail.chunks.range(first_chunk..).peekable();
    let (mut bytes, mut held) = (0, read.held_bytes());
    read.next_offset = bounds.from;
    for batch in tail.batches.range(next_batch..) {
        while let Some(chunk) = chunks.next_if(|chunk| chunk.start < batch.end()) {
            held += chunk.capacity();
        }
        let with_it = bytes + batch.length as usize;
        let fits = with_it <= bounds.max_bytes || (bytes == 0 && bounds.is_first);
        // The first batch tells the caller how much memory to wait for.
        let has_memory = held <= bounds.max_held || (bytes == 0 && read.is_empty());
        if !fits || !has_memory || batch.next_offset > bounds.until {
            break;
        }
        (bytes, read.next_offset) = (with_it, batch.next_offset);
        read.has_empty_batch |= batch.length as usize == BATCH_HEADER_BYTES;
        next_batch += 1;
    }
    let end = start + bytes as u64;
    let slices = tail.slices_from(first_chunk, start, end);
    read.slices.extend(slices.map(LogSlice::Memory));
    read.bytes += bytes;
    cursor.0 = tail.hint(first_chunk, next_batch, end);
    Some(bytes)
}
