//! Append reservations: tail memory into which batches are received directly, which saves a copy.
//!
//! Direct I/O needs memory that is aligned like the file: the byte at position *p* must be at *p*
//! mod 4,096 in its block. So a reservation starts with padding for the expected size of the log's
//! partial last block. If that prediction is wrong at append time, the batches are copied as usual.
//!
//! The prediction ignores batches that are still arriving, so a stalled sender harms no other.
//! Reservations take at most an eighth of the logs' memory, and none exceeds an eighth of
//! `journal.file.bytes`. A connection gets one only if its last request was at least half as long.

use std::ops::{Deref, RangeInclusive};

use bytes::BufMut;
use corelog_runtime::{AppendBuffer, BLOCK, Permit};

use super::PartitionLog;
use super::tail::{LARGE_APPEND, MAX_CHUNK_BYTES};

/// A buffer for incoming batches. Dereferences to the bytes received so far.
#[derive(Debug)]
pub struct AppendReservation {
    buffer: AppendBuffer,
    /// Bytes of padding before the batches.
    lead: usize,
    /// The buffer's length once all batches are received.
    end: usize,
    _counted: Permit,
}

impl AppendReservation {
    /// The sizes that get a reservation. For smaller appends, a copy is cheaper than a separate
    /// socket read.
    pub const LENGTHS: RangeInclusive<usize> = LARGE_APPEND..=MAX_CHUNK_BYTES;

    /// The unfilled part of the buffer.
    pub fn spare_capacity(&mut self) -> impl BufMut {
        let missing = self.end - self.buffer.len();
        (&mut self.buffer).limit(missing)
    }

    pub(super) fn lead(&self) -> usize {
        self.lead
    }

    /// The padding and the batches.
    pub(super) fn parts_mut(&mut self) -> (&mut [u8], &mut [u8]) {
        let bytes = self
            .buffer
            .as_mut_slice()
            .expect("a reservation is not shared");
        bytes.split_at_mut(self.lead)
    }

    pub(super) fn into_buffer(self) -> AppendBuffer {
        assert_eq!(self.buffer.len(), self.end, "the batches have arrived");
        self.buffer
    }
}

impl Deref for AppendReservation {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.buffer.as_slice()[self.lead..]
    }
}

impl PartitionLog {
    /// Reserves memory for `length` bytes that will be appended after `ahead` other bytes. Never
    /// waits: returns `None` under memory pressure, or for a size outside
    /// [`AppendReservation::LENGTHS`].
    #[doc(hidden)]
    pub fn reservation(&self, ahead: usize, length: usize) -> Option<AppendReservation> {
        if !AppendReservation::LENGTHS.contains(&length)
            || length > self.resources.options.largest_chunk()
        {
            return None;
        }
        let position = self.state().active().size() + ahead as u64;
        let lead = (position % BLOCK as u64) as usize;
        // Independent of the padding, so that the pool can reuse the previous reservation's buffer.
        let capacity = length.next_multiple_of(BLOCK) + BLOCK;
        let (mut buffer, counted) = self.resources.memory.for_reservation(capacity)?;
        buffer.pad_to(lead);
        Some(AppendReservation {
            buffer,
            lead,
            end: lead + length,
            _counted: counted,
        })
    }
}
