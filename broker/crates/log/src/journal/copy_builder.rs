//! Encodes new appends, in the journal's format, for the [page cache ring](super::cache_ring): the
//! file that keeps them through a process crash until the journal has them.

use std::ops::Deref;

use super::body_checksum::append_entry_of_batches;
use super::format::{
    COPY_ALIGNMENT, COPY_MAGIC, ENTRY_HEADER_BYTES, EntryCrcSeed, EntryHeader, GROUP_HEADER_BYTES,
};
use super::group::GroupMetadata;

#[derive(Default)]
pub(super) struct CopyBuilder {
    buffer: Vec<u8>,
    /// The buffer holds zeros from here on, so that padding is mostly in place.
    zeros_from: usize,
    body_length: usize,
    body_crc: u32,
    entries: usize,
}

/// The size of a copy.
pub(super) fn copy_bytes(body_length: usize) -> usize {
    (GROUP_HEADER_BYTES + body_length).next_multiple_of(COPY_ALIGNMENT)
}

impl CopyBuilder {
    /// The bytes of the entries so far.
    pub(super) fn body_length(&self) -> usize {
        self.body_length
    }

    /// Adds an entry that carries `pieces`, in order. They begin with a batch.
    #[inline]
    pub(super) fn push(
        &mut self,
        header: &EntryHeader,
        seed: EntryCrcSeed,
        pieces: impl Iterator<Item = impl Deref<Target = [u8]>>,
    ) {
        let start = GROUP_HEADER_BYTES + self.body_length;
        let length = ENTRY_HEADER_BYTES + header.carried_bytes();
        self.grow_to(start + length);
        let (head, mut rest) = self.buffer[start..][..length].split_at_mut(ENTRY_HEADER_BYTES);
        header.encode(seed, head);
        for piece in pieces {
            let place = rest.split_off_mut(..piece.len());
            place
                .expect("an entry carries no more than it says")
                .copy_from_slice(&piece);
        }
        assert!(rest.is_empty(), "an entry carries all that it says");
        self.body_crc = append_entry_of_batches(self.body_crc, &self.buffer[start..][..length]);
        self.body_length += length;
        self.entries += 1;
    }

    /// Empties the builder. The buffer begins with the copy, padded with zeros to `length`. The caller
    /// may take it, but not change its bytes.
    pub(super) fn finish(&mut self, metadata: &GroupMetadata, length: usize) -> &mut Vec<u8> {
        let end = GROUP_HEADER_BYTES + std::mem::take(&mut self.body_length);
        self.grow_to(length);
        let used = self.zeros_from.max(end);
        self.buffer[end..used.min(length)].fill(0);
        self.zeros_from = if used <= length { end } else { used };
        let (head, body) = self.buffer[..end].split_at_mut(GROUP_HEADER_BYTES);
        let crc = std::mem::take(&mut self.body_crc);
        let header = metadata.header(body, crc, std::mem::take(&mut self.entries));
        header.encode_as(COPY_MAGIC, head);
        &mut self.buffer
    }

    #[inline]
    fn grow_to(&mut self, length: usize) {
        if self.buffer.len() < length {
            self.buffer.resize(length, 0);
        }
    }
}
