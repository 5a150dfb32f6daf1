//! Builds one journal write (a group): entries and the slices they carry are collected first, so
//! that the exact size is known, and then copied once into the buffer that is written.

use std::ops::Deref;

use corelog_runtime::{AppendBuffer, BLOCK, crc32c_append};

use super::body_checksum::{append_entry_of_batches, checked};
use super::format::{
    ENTRY_HEADER_BYTES, EntryCrcSeed, EntryHeader, GROUP_HEADER_BYTES, GroupHeader,
};
use crate::Generation;

/// The group header fields that do not depend on the body.
#[derive(Debug, Clone, Copy)]
pub(crate) struct GroupMetadata {
    pub(crate) shard: u16,
    pub(crate) generation: Generation,
    pub(crate) sequence: u64,
    pub(crate) flushed_sequence: u64,
    pub(crate) written_sequence: u64,
}

impl GroupMetadata {
    /// The header of a group whose `body` has this many `entries`.
    pub(super) fn header(&self, body: &[u8], body_crc: u32, entries: usize) -> GroupHeader {
        GroupHeader {
            shard: self.shard,
            generation: self.generation.number,
            sequence: self.sequence,
            flushed_sequence: self.flushed_sequence,
            written_sequence: self.written_sequence,
            salt: self.generation.salt,
            body_length: u32::try_from(body.len()).expect("a group is bounded far below 4 GiB"),
            entry_count: u32::try_from(entries).expect("bounded by the body"),
            body_crc: checked(body_crc, body),
        }
    }
}

/// Collects the entries of the next group. Reused to avoid allocations.
pub(crate) struct GroupBuilder<D> {
    entries: Vec<Entry>,
    pieces: Vec<D>,
    body_length: usize,
}

struct Entry {
    header: EntryHeader,
    pieces: u32,
    begins_with_batch: bool,
}

impl<D: Deref<Target = [u8]>> Default for GroupBuilder<D> {
    fn default() -> Self {
        Self::new()
    }
}

impl<D: Deref<Target = [u8]>> GroupBuilder<D> {
    pub(crate) fn new() -> GroupBuilder<D> {
        GroupBuilder {
            entries: Vec::new(),
            pieces: Vec::new(),
            body_length: 0,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn entry_count(&self) -> usize {
        self.entries.len()
    }

    /// The entries from the index `first` on.
    pub(super) fn entries_from(&self, first: usize) -> impl Iterator<Item = &EntryHeader> {
        self.entries[first..].iter().map(|entry| &entry.header)
    }

    /// Adds an entry that carries `pieces`, in order; their lengths must add up to what the header
    /// says it carries.
    pub(crate) fn push(&mut self, header: EntryHeader, pieces: impl IntoIterator<Item = D>) {
        self.push_append(header, pieces, false);
    }

    /// Like [`GroupBuilder::push`]. If the bytes begin with a batch, the batches' own CRCs stand for
    /// them in that of the group.
    #[inline]
    pub(super) fn push_append(
        &mut self,
        header: EntryHeader,
        pieces: impl IntoIterator<Item = D>,
        begins_with_batch: bool,
    ) {
        let first = self.pieces.len();
        self.pieces.extend(pieces);
        let inline_bytes: usize = self.pieces[first..].iter().map(|piece| piece.len()).sum();
        assert_eq!(
            inline_bytes,
            header.carried_bytes(),
            "an entry carries what its header says"
        );
        self.entries.push(Entry {
            header,
            pieces: u32::try_from(self.pieces.len() - first).expect("bounded by the body"),
            begins_with_batch,
        });
        self.body_length += ENTRY_HEADER_BYTES + inline_bytes;
    }

    /// Bytes of the entries so far.
    pub(crate) fn body_length(&self) -> usize {
        self.body_length
    }

    /// Bytes of the group on disk: header, body, padding to a whole block.
    pub(crate) fn encoded_bytes(&self) -> usize {
        (GROUP_HEADER_BYTES + self.body_length).next_multiple_of(BLOCK)
    }

    /// Fills `out`, whose capacity is [`GroupBuilder::encoded_bytes`], and empties the builder.
    pub(crate) fn encode(&mut self, stamp: &GroupMetadata, out: &mut AppendBuffer) {
        assert_eq!(out.remaining(), self.encoded_bytes());
        out.pad_to(GROUP_HEADER_BYTES);
        let seal = EntryCrcSeed::of(stamp.generation, stamp.sequence);
        let (mut pieces, mut crc) = (self.pieces.drain(..), 0);
        for entry in &self.entries {
            let (start, mut encoded) = (out.len(), [0; ENTRY_HEADER_BYTES]);
            entry.header.encode(seal, &mut encoded);
            out.append(&encoded);
            for piece in pieces.by_ref().take(entry.pieces as usize) {
                out.append(&piece);
            }
            crc = match entry.begins_with_batch {
                true => append_entry_of_batches(crc, &out.as_slice()[start..]),
                false => crc32c_append(crc, &out.as_slice()[start..]),
            };
        }
        let filled = out.as_mut_slice().expect("a new buffer is not shared");
        let (head, body) = filled.split_at_mut(GROUP_HEADER_BYTES);
        assert_eq!(body.len(), self.body_length);
        stamp.header(body, crc, self.entries.len()).encode(head);
        out.pad_to(out.capacity());
        self.entries.clear();
        self.body_length = 0;
    }
}
