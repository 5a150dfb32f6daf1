//! The index at the end of an object: it lists the object's checksummed ranges of batches (pieces)
//! and its aborted transactions. `broker/docs/on_disk_format.md` shows the bytes.

use std::ops::Range;

use bytes::{Buf, BufMut};
use corelog_protocol::{Offset, ProducerId, Timestamp};
use crc32c::crc32c;

use crate::{ObjectName, RemoteObject};

const MAGIC: &[u8; 4] = b"CLRO";
const VERSION: u16 = 1;
const PIECE_ENTRY_BYTES: usize = 28;
const ABORTED_ENTRY_BYTES: usize = 24;
/// The name and the two counts.
const SUMMARY_BYTES: usize = 36;
/// Length, version, CRC and magic, which every version ends with.
const FOOTER_BYTES: usize = 14;
/// The CRC and the magic.
const UNCHECKED_BYTES: usize = 8;

/// An object's index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trailer {
    pub(crate) name: ObjectName,
    /// At least one. They cover the name's offsets and the batches' bytes without a gap.
    pub(crate) pieces: Vec<Piece>,
    pub(crate) aborted: Vec<AbortedTransaction>,
}

/// Whole batches under one checksum: the unit of a download.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Piece {
    pub offsets: Range<Offset>,
    /// Its place in the object.
    pub bytes: Range<u64>,
    pub max_timestamp: Timestamp,
    pub(crate) crc: u32,
}

/// An aborted transaction that overlaps an object. It may begin and end in others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    /// The offset of its marker.
    pub last_offset: Offset,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TrailerError {
    /// Parse again with this many bytes, which are at most [`Trailer::BYTES_MAX`].
    #[error("reading the trailer (the object's index) needs the object's last {0} bytes")]
    Incomplete(u64),
    #[error("the object has version {0}, which needs a newer Corelog")]
    UnknownVersion(u16),
    #[error(transparent)]
    Damaged(#[from] Damage),
}

/// Bytes that are not what was put. A second download may be right.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Damage {
    #[error("the object does not end with a trailer (its index)")]
    NoTrailer,
    #[error("the object's trailer (its index) fails its checksum")]
    TrailerChecksum,
    #[error("the lengths or offsets in the object's trailer (its index) do not fit the object")]
    Inconsistent,
    #[error("the object's trailer (its index) belongs to an object of another name")]
    OtherName,
    #[error("the object's data at offset {0} fails its checksum")]
    PieceChecksum(Offset),
}

impl Trailer {
    /// A suffix that holds the trailer, unless hundreds of transactions were aborted.
    pub const USUAL_BYTES: u64 = 16 * 1024;
    /// Room for 2.7 million aborted transactions.
    pub const BYTES_MAX: u64 = 64 * 1024 * 1024;

    /// Reads the trailer at the end of `suffix`, any number of the last bytes of `object`.
    pub fn parse(suffix: &[u8], object: &RemoteObject) -> Result<Self, TrailerError> {
        let body = checked_body(suffix, object.size)?;
        let batch_bytes = object.size - (body.len() + FOOTER_BYTES) as u64;
        let (entries, summary) = body
            .split_last_chunk::<SUMMARY_BYTES>()
            .ok_or(Damage::Inconsistent)?;
        let mut name = Vec::new();
        put_name(&mut name, &object.name);
        let mut counts = summary.strip_prefix(&*name).ok_or(Damage::OtherName)?;
        let piece_bytes = u64::from(counts.get_u32()) * PIECE_ENTRY_BYTES as u64;
        let aborted_bytes = u64::from(counts.get_u32()) * ABORTED_ENTRY_BYTES as u64;
        if piece_bytes + aborted_bytes != entries.len() as u64 {
            return Err(Damage::Inconsistent.into());
        }
        let (pieces, aborted) = entries.split_at(piece_bytes as usize);
        Ok(Self {
            name: object.name,
            pieces: parse_pieces(pieces, &object.name, batch_bytes).ok_or(Damage::Inconsistent)?,
            aborted: parse_aborted(aborted).ok_or(Damage::Inconsistent)?,
        })
    }

    /// Checks the trailer and every piece of a whole object.
    pub fn verify_object(bytes: &[u8], name: ObjectName) -> Result<Self, TrailerError> {
        let size = bytes.len() as u64;
        let trailer = Self::parse(bytes, &RemoteObject { name, size })?;
        for piece in &trailer.pieces {
            piece.verify(&bytes[piece.bytes.start as usize..piece.bytes.end as usize])?;
        }
        Ok(trailer)
    }

    pub fn pieces(&self) -> &[Piece] {
        &self.pieces
    }

    /// The index of the piece that holds `offset`.
    pub fn piece_containing(&self, offset: Offset) -> Option<usize> {
        let index = self.pieces.partition_point(|it| it.offsets.end <= offset);
        self.name.offsets().contains(&offset).then_some(index)
    }

    /// The index of the first piece that ends after `from` and has a record of `timestamp` or later.
    pub fn first_piece_at_or_after(&self, timestamp: Timestamp, from: Offset) -> Option<usize> {
        let is_it = |it: &Piece| it.offsets.end > from && it.max_timestamp >= timestamp;
        self.pieces.iter().position(is_it)
    }

    /// The aborted transactions that overlap `offsets`, in the order in which they were given.
    pub fn aborted_within(
        &self,
        offsets: Range<Offset>,
    ) -> impl Iterator<Item = &AbortedTransaction> {
        self.aborted.iter().filter(move |it| it.overlaps(&offsets))
    }

    /// The size as stored. In memory it is about the same.
    pub fn size(&self) -> usize {
        self.pieces.len() * PIECE_ENTRY_BYTES
            + self.aborted.len() * ABORTED_ENTRY_BYTES
            + SUMMARY_BYTES
            + FOOTER_BYTES
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        assert!(self.size() as u64 <= Self::BYTES_MAX);
        let mut bytes = Vec::with_capacity(self.size());
        for piece in &self.pieces {
            bytes.put_i64(piece.offsets.start.get());
            bytes.put_u64(piece.bytes.start);
            bytes.put_i64(piece.max_timestamp.get());
            bytes.put_u32(piece.crc);
        }
        for aborted in &self.aborted {
            bytes.put_i64(aborted.producer_id.get());
            bytes.put_i64(aborted.first_offset.get());
            bytes.put_i64(aborted.last_offset.get());
        }
        put_name(&mut bytes, &self.name);
        bytes.put_u32(self.pieces.len() as u32);
        bytes.put_u32(self.aborted.len() as u32);
        bytes.put_u32(self.size() as u32);
        bytes.put_u16(VERSION);
        bytes.put_u32(crc32c(&bytes));
        bytes.put_slice(MAGIC);
        bytes
    }
}

impl Piece {
    /// Checks the download of `self.bytes`.
    pub fn verify(&self, bytes: &[u8]) -> Result<(), Damage> {
        let is_whole = bytes.len() as u64 == self.bytes.end - self.bytes.start;
        let is_intact = is_whole && crc32c(bytes) == self.crc;
        is_intact
            .then_some(())
            .ok_or(Damage::PieceChecksum(self.offsets.start))
    }
}

impl AbortedTransaction {
    pub(crate) fn overlaps(&self, offsets: &Range<Offset>) -> bool {
        self.first_offset < offsets.end && self.last_offset >= offsets.start
    }
}

fn put_name(bytes: &mut Vec<u8>, name: &ObjectName) {
    bytes.put_i64(name.base_offset.get());
    bytes.put_i64(name.end_offset.get());
    bytes.put_i32(name.leader_epoch.get());
    bytes.put_i64(name.max_timestamp.get());
}

/// The trailer without its footer, once the footer has vouched for it.
fn checked_body(suffix: &[u8], object_size: u64) -> Result<&[u8], TrailerError> {
    if object_size < FOOTER_BYTES as u64 {
        return Err(Damage::NoTrailer.into());
    }
    let Some(footer) = suffix.last_chunk::<FOOTER_BYTES>() else {
        return Err(TrailerError::Incomplete(
            Trailer::USUAL_BYTES.min(object_size),
        ));
    };
    let mut footer = &footer[..];
    let (length, version, crc) = (footer.get_u32(), footer.get_u16(), footer.get_u32());
    if footer != MAGIC {
        return Err(Damage::NoTrailer.into());
    }
    if !(FOOTER_BYTES as u64..=Trailer::BYTES_MAX.min(object_size)).contains(&length.into()) {
        return Err(Damage::Inconsistent.into());
    }
    let start = suffix.len().checked_sub(length as usize);
    let start = start.ok_or(TrailerError::Incomplete(length.into()))?;
    if crc32c(&suffix[start..suffix.len() - UNCHECKED_BYTES]) != crc {
        return Err(Damage::TrailerChecksum.into());
    }
    if version != VERSION {
        return Err(TrailerError::UnknownVersion(version));
    }
    Ok(&suffix[start..suffix.len() - FOOTER_BYTES])
}

fn parse_pieces(entries: &[u8], name: &ObjectName, batch_bytes: u64) -> Option<Vec<Piece>> {
    // Backwards, because a piece ends where the next begins.
    let (mut end_offset, mut end_position) = (name.end_offset, batch_bytes);
    let mut pieces = Vec::with_capacity(entries.len() / PIECE_ENTRY_BYTES);
    for mut entry in entries.rchunks_exact(PIECE_ENTRY_BYTES) {
        let piece = Piece {
            offsets: Offset::from_sentinel(entry.get_i64())?..end_offset,
            bytes: entry.get_u64()..end_position,
            max_timestamp: Timestamp::new(entry.get_i64()),
            crc: entry.get_u32(),
        };
        if piece.offsets.is_empty() || piece.bytes.is_empty() {
            return None;
        }
        (end_offset, end_position) = (piece.offsets.start, piece.bytes.start);
        pieces.push(piece);
    }
    pieces.reverse();
    let max_timestamp = pieces.iter().map(|it| it.max_timestamp).max()?;
    let is_whole = end_offset == name.base_offset && end_position == 0;
    let has_none = max_timestamp.max(name.max_timestamp).get() < 0;
    (is_whole && (has_none || max_timestamp == name.max_timestamp)).then_some(pieces)
}

fn parse_aborted(entries: &[u8]) -> Option<Vec<AbortedTransaction>> {
    let parse = |mut entry: &[u8]| {
        Some(AbortedTransaction {
            producer_id: ProducerId::from_sentinel(entry.get_i64())?,
            first_offset: Offset::from_sentinel(entry.get_i64())?,
            last_offset: Offset::from_sentinel(entry.get_i64())?,
        })
    };
    let (entries, _) = entries.as_chunks::<ABORTED_ENTRY_BYTES>();
    entries.iter().map(|it| parse(it)).collect()
}
