//! Finds the appends that recovery must replay from a page cache ring, the file that holds them
//! until they are journaled. No I/O.

use std::collections::BTreeMap;

use crc32c::crc32c;

use super::format::{
    COPY_ALIGNMENT, COPY_MAGIC, Entries, EntryHeader, GROUP_HEADER_BYTES, GroupHeader,
};

/// The intact copies in a ring's bytes, of any generation: position, header and body.
pub fn copies_in(ring: &[u8]) -> impl Iterator<Item = (usize, GroupHeader, &[u8])> {
    let mut at = 0;
    std::iter::from_fn(move || {
        loop {
            let (words, _) = ring.get(at..)?.as_chunks::<COPY_ALIGNMENT>();
            let magic = COPY_MAGIC.to_le_bytes();
            at += COPY_ALIGNMENT * words.iter().position(|it| it[..4] == magic)?;
            let (position, header) = (at, GroupHeader::decode_as(COPY_MAGIC, &ring[at..]));
            let copy = header.and_then(|header| {
                let body = ring[at + GROUP_HEADER_BYTES..].get(..header.body_length as usize)?;
                (crc32c(body) == header.body_crc).then_some((position, header, body))
            });
            let length = copy.map_or(1, |(_, _, body)| GROUP_HEADER_BYTES + body.len());
            at += length.next_multiple_of(COPY_ALIGNMENT);
            if copy.is_some() {
                return copy;
            }
        }
    })
}

/// An append in the ring.
pub struct CopiedAppend<'a> {
    pub entry: EntryHeader,
    /// The copy is redundant or stale if the partition's checkpoint has applied this group.
    pub first_group: u64,
    /// Every group up to this one was written when the copy was made, and no later one.
    pub written_sequence: u64,
    pub bytes: &'a [u8],
}

/// The copies of one generation that were in no written group when the newest was made.
#[derive(Default)]
pub struct ScannedRing {
    newest: Option<GroupHeader>,
    /// By sequence.
    copies: BTreeMap<u64, (GroupHeader, Vec<u8>)>,
}

impl ScannedRing {
    /// Adds the copies in a ring's bytes for which `is_current` holds.
    pub fn add(&mut self, ring: &[u8], is_current: impl Fn(&GroupHeader) -> bool) {
        let found: Vec<_> = copies_in(ring).filter(|it| is_current(&it.1)).collect();
        let headers = found.iter().map(|it| it.1).chain(self.newest);
        self.newest = headers.max_by_key(|header| header.sequence);
        let redundant = self.newest.map_or(0, |it| it.flushed_sequence);
        self.copies.retain(|sequence, _| *sequence > redundant);
        for (_, header, body) in found.into_iter().filter(|it| it.1.sequence > redundant) {
            self.copies.insert(header.sequence, (header, body.to_vec()));
        }
    }

    pub fn is_empty(&self) -> bool {
        self.newest.is_none()
    }

    /// Every group up to this one was written when the newest copy was made.
    pub fn written_sequence(&self) -> u64 {
        self.newest.map_or(0, |it| it.written_sequence)
    }

    /// The first copy before the newest that is corrupt or missing.
    pub fn first_missing(&self) -> Option<u64> {
        let newest = self.newest?;
        (newest.flushed_sequence + 1..newest.sequence).find(|it| !self.copies.contains_key(it))
    }

    /// Oldest first.
    pub fn appends(&self) -> impl Iterator<Item = CopiedAppend<'_>> {
        self.copies.values().flat_map(|(header, body)| {
            Entries::new(header, body).flatten().map(|(entry, bytes)| {
                let (entry, first_group) = entry.out_of_copy();
                CopiedAppend {
                    entry,
                    first_group,
                    written_sequence: header.written_sequence,
                    bytes,
                }
            })
        })
    }
}
