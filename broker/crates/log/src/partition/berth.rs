//! Memory of the tail for batches that are still on their way, so that they are received where they are
//! written from.
//!
//! A direct write takes memory that matches its file: the byte for position *p* lies at *p* mod 4,096 of its
//! block. So a berth leaves as many bytes free at its front as the log is expected to have in its last block. If
//! the log ends elsewhere when their turn comes, the batches are copied like any others.

use std::ops::{Deref, RangeInclusive};

use bytes::BufMut;
use corelog_runtime::{AppendBuffer, BLOCK, Permit};

use super::PartitionLog;
use super::tail::{LARGE_APPEND, LARGEST_CHUNK};

/// Dereferences to the bytes that have arrived.
#[derive(Debug)]
pub struct Berth {
    buffer: AppendBuffer,
    /// Bytes before the batches.
    lead: usize,
    /// Where the batches end, once they are there.
    end: usize,
    _counted: Permit,
}

impl Berth {
    /// The lengths that there are berths for. Copying less costs less than a read of its own.
    pub const LENGTHS: RangeInclusive<usize> = LARGE_APPEND..=LARGEST_CHUNK;

    /// Takes the bytes that are missing.
    pub fn room(&mut self) -> impl BufMut {
        let missing = self.end - self.buffer.len();
        (&mut self.buffer).limit(missing)
    }

    pub(super) fn lead(&self) -> usize {
        self.lead
    }

    /// The free bytes at the front, and the batches.
    pub(super) fn parts_mut(&mut self) -> (&mut [u8], &mut [u8]) {
        let bytes = self.buffer.as_mut_slice().expect("nobody reads a berth");
        bytes.split_at_mut(self.lead)
    }

    pub(super) fn into_buffer(self) -> AppendBuffer {
        assert_eq!(self.buffer.len(), self.end, "the batches have arrived");
        self.buffer
    }
}

impl Deref for Berth {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.buffer.as_slice()[self.lead..]
    }
}

impl PartitionLog {
    /// A berth for `length` bytes that are to be appended after `ahead` others. Never waits: there is none for
    /// other [lengths](Berth::LENGTHS), and none while memory is short.
    #[doc(hidden)]
    pub fn berth(&self, ahead: usize, length: usize) -> Option<Berth> {
        if !Berth::LENGTHS.contains(&length) {
            return None;
        }
        let position = self.state().active().size() + ahead as u64;
        let lead = (position % BLOCK as u64) as usize;
        // The same whatever the lead, so that the last berth's memory serves the next.
        let capacity = length.next_multiple_of(BLOCK) + BLOCK;
        let (mut buffer, counted) = self.resources.memory.for_berth(capacity)?;
        buffer.pad_to(lead);
        Some(Berth {
            buffer,
            lead,
            end: lead + length,
            _counted: counted,
        })
    }
}
