//! A closed segment's `<base>.checksums` file, which protects the batch headers.
//!
//! The batch CRC does not cover the first 21 bytes: base offset, length, leader epoch, magic and
//! the CRC itself. A bit flip there can yield a valid but different batch. So a CRC-32C over these
//! bytes is accumulated on append and written when the segment is closed. There is one per roughly
//! [`PIECE_BYTES`], ending at a batch boundary.
//!
//! Data appended before the last startup is not covered, and the file records where coverage starts.
//! The background check of segments adds the missing checksums, but only where a log may have
//! offset gaps.
//!
//! The file is removed before its segment is truncated, replaced or changed by a startup. Reads and
//! compaction compare it only with segments that may have gaps, which costs a read up to one more
//! piece. They ignore a file that is corrupt or does not end with the segment, but an I/O error
//! fails the read.

use std::io;
use std::ops::Range;

use corelog_protocol::Offset;
use corelog_protocol::record::CRC_COVERS_FROM;
use corelog_runtime::{Storage, header_crc32c};
use corelog_types::FieldReader;
use crc32c::crc32c;
use futures_util::future::LocalBoxFuture;

use super::Segment;
use crate::paths::MAX_SMALL_FILE_BYTES;

/// The extension of the file.
pub const EXTENSION: &str = "checksums";
/// The ending of a file whose write was interrupted. It is never written again.
pub(crate) const TEMPORARY_SUFFIX: &str = ".checksums.tmp";
pub const MAGIC: [u8; 4] = *b"CLSC";
pub(crate) const FORMAT_VERSION: u16 = 1;
/// Magic, version, two bytes of zeros, CRC of what follows, base offset, covered from, count.
pub(crate) const HEADER_BYTES: usize = 28;
/// End and checksum.
pub(crate) const PIECE_ENTRY_BYTES: usize = 8;
/// A piece ends with the first batch that brings it to this size.
pub(crate) const PIECE_BYTES: u32 = 1 << 20;
/// What is wrong with a piece whose batches do not have its CRC.
pub(crate) const DIFFER: &str = "the batch headers differ from the .checksums file";

/// A run of batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Piece {
    /// The position after its last batch.
    end: u32,
    /// The CRC of its batches' concatenated header prefixes.
    crc: u32,
}

/// The bytes of a piece, and the CRC of its batches' header prefixes.
pub struct CoveredPiece {
    pub bytes: Range<u64>,
    pub crc: u32,
}

/// The checksums of one segment, from the first byte that is covered on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checksums {
    covered_from: u32,
    pieces: Vec<Piece>,
    /// Where the last of them ends, or `covered_from`.
    complete_to: u32,
    /// The current, incomplete piece.
    begun: Option<Piece>,
}

impl Checksums {
    /// Batches are observed from this position on.
    pub(crate) fn new(covered_from: u64) -> Checksums {
        Checksums {
            covered_from: position(covered_from),
            pieces: Vec::new(),
            complete_to: position(covered_from),
            begun: None,
        }
    }

    /// Adds the next batch, which ends at position `end`. `batch` must include at least the header.
    #[inline]
    pub fn observe(&mut self, end: u64, batch: &[u8]) {
        let end = position(end);
        let crc = self.begun.map_or(0, |begun| begun.crc);
        let first = batch.first_chunk::<CRC_COVERS_FROM>();
        let piece = Piece {
            end,
            crc: header_crc32c(crc, first.expect("it includes the header")),
        };
        if end - self.complete_to >= PIECE_BYTES {
            self.push(piece);
            self.begun = None;
        } else {
            self.begun = Some(piece);
        }
    }

    fn push(&mut self, piece: Piece) {
        self.complete_to = piece.end;
        self.pieces.push(piece);
    }

    fn all(&self) -> impl Iterator<Item = Piece> {
        self.pieces.iter().copied().chain(self.begun)
    }

    /// The position up to which the segment is covered.
    pub fn covered_to(&self) -> u64 {
        let last = self.all().last();
        last.map_or(self.covered_from, |piece| piece.end).into()
    }

    #[doc(hidden)]
    pub fn covered_pieces(&self) -> Vec<CoveredPiece> {
        let mut start = self.covered_from;
        let covered = self.all().map(|Piece { end, crc }| CoveredPiece {
            bytes: std::mem::replace(&mut start, end).into()..end.into(),
            crc,
        });
        covered.collect()
    }

    /// No batch was observed.
    pub fn is_empty(&self) -> bool {
        self.all().next().is_none()
    }

    /// The bytes of the file.
    #[doc(hidden)]
    pub fn encode(&self, base_offset: Offset) -> Vec<u8> {
        let count = self.all().count();
        let mut bytes = Vec::with_capacity(HEADER_BYTES + count * PIECE_ENTRY_BYTES);
        bytes.extend_from_slice(&MAGIC);
        bytes.extend_from_slice(&FORMAT_VERSION.to_le_bytes());
        bytes.extend_from_slice(&[0; 6]);
        bytes.extend_from_slice(&base_offset.get().to_le_bytes());
        bytes.extend_from_slice(&self.covered_from.to_le_bytes());
        let count = u32::try_from(count).expect("a segment is smaller than 2 GiB");
        bytes.extend_from_slice(&count.to_le_bytes());
        for piece in self.all() {
            bytes.extend_from_slice(&piece.end.to_le_bytes());
            bytes.extend_from_slice(&piece.crc.to_le_bytes());
        }
        let crc = crc32c(&bytes[12..]);
        bytes[8..12].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Whether the file has a newer format, which this version cannot read.
    pub fn is_of_later_format(bytes: &[u8]) -> bool {
        let version = bytes.get(4..6).map(|it| u16::from_le_bytes([it[0], it[1]]));
        bytes.starts_with(&MAGIC) && version.is_some_and(|it| it > FORMAT_VERSION)
    }

    /// Reads the file of the segment that begins at `base_offset`; the error says what is wrong
    /// with it.
    pub fn decode(bytes: &[u8], base_offset: Offset) -> Result<Checksums, String> {
        let mut fields = FieldReader::new(bytes);
        let cut = || format!("{} bytes, too short for a header", bytes.len());
        if bytes.len() < HEADER_BYTES {
            return Err(cut());
        }
        if fields.array() != Some(MAGIC) {
            return Err("not a file of checksums (its first bytes are wrong)".to_owned());
        }
        let version = fields.u16().ok_or_else(cut)?;
        if version != FORMAT_VERSION {
            return Err(format!(
                "of format {version}, and this version reads {FORMAT_VERSION}"
            ));
        }
        fields.u16().ok_or_else(cut)?;
        if fields.u32() != Some(crc32c(fields.rest())) {
            return Err("damaged (its checksum is wrong)".to_owned());
        }
        let base = fields.i64().ok_or_else(cut)?;
        if base != base_offset.get() {
            return Err(format!("of the segment that begins at offset {base}"));
        }
        let covered_from = fields.u32().ok_or_else(cut)?;
        let count = fields.u32().ok_or_else(cut)?;
        let (found, rest) = (
            fields.rest().len() / PIECE_ENTRY_BYTES,
            fields.rest().len() % PIECE_ENTRY_BYTES,
        );
        if found != count as usize || rest != 0 {
            return Err(format!("{found} entries of {count}"));
        }
        let mut checksums = Checksums::new(covered_from.into());
        while let (Some(end), Some(crc)) = (fields.u32(), fields.u32()) {
            if end <= checksums.complete_to {
                return Err(format!(
                    "the checksummed range that ends at byte {end} is out of order"
                ));
            }
            checksums.push(Piece { end, crc });
        }
        Ok(checksums)
    }

    /// The byte range of the first piece that differs from `found`, the checksums computed from the
    /// segment. Batches after the last piece are not compared.
    pub fn first_difference(&self, found: &Checksums) -> Option<(u64, u64)> {
        let mut others = found.all();
        let mut from = self.covered_from;
        for piece in self.all() {
            if others.next() != Some(piece) {
                return Some((from.into(), piece.end.into()));
            }
            from = piece.end;
        }
        None
    }

    /// Empty checksums with the same start position, for comparison.
    pub fn begin_same(&self) -> Checksums {
        Checksums::new(self.covered_from.into())
    }

    /// The position from which on the segment is covered.
    pub fn covered_from(&self) -> u64 {
        self.covered_from.into()
    }
}

/// Why a `.checksums` file is of no use.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FileError {
    #[error(transparent)]
    Unreadable(io::Error),
    #[error("{0}")]
    Corrupt(String),
}

/// Reads a closed segment's file: `None` if it is missing or of a later format.
async fn read(storage: &Storage, segment: &Segment) -> Result<Option<Checksums>, FileError> {
    let path = segment.path().with_extension(EXTENSION);
    match storage.read_file(&path, MAX_SMALL_FILE_BYTES as u64).await {
        Ok(bytes) if Checksums::is_of_later_format(&bytes) => Ok(None),
        Ok(bytes) => Checksums::decode(&bytes, segment.base_offset())
            .map(Some)
            .map_err(FileError::Corrupt),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(FileError::Unreadable(error)),
    }
}

/// Like `read`, but a file that was written for a segment of another length is an error too.
pub(crate) fn read_fitting<'a>(
    storage: &'a Storage,
    segment: &'a Segment,
) -> LocalBoxFuture<'a, Result<Option<Checksums>, FileError>> {
    Box::pin(async move {
        let checksums = read(storage, segment).await?;
        match checksums.as_ref().map(Checksums::covered_to) {
            Some(end) if end != segment.size() => Err(FileError::Corrupt(format!(
                "the checksums end at byte {end}, which is not the segment's end"
            ))),
            _ => Ok(checksums),
        }
    })
}

/// The pieces of what `read` returns.
pub(crate) async fn read_pieces(
    storage: &Storage,
    segment: &Segment,
) -> Result<Vec<CoveredPiece>, FileError> {
    let checksums = read(storage, segment).await?;
    Ok(checksums.map(|it| it.covered_pieces()).unwrap_or_default())
}

fn position(at: u64) -> u32 {
    u32::try_from(at).expect("a segment is smaller than 2 GiB")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    const BASE: Offset = Offset::new(42);

    /// As many batches of 300,000 bytes, the first at `from`.
    fn observed(from: u64, batches: u64) -> Checksums {
        let mut checksums = Checksums::new(from);
        for n in 0..batches {
            let byte = u8::try_from(n).unwrap();
            checksums.observe(from + (n + 1) * 300_000, &[byte; 61]);
        }
        checksums
    }

    #[test]
    fn checksums_come_back_from_their_file() {
        for batches in [1, 3, 4, 5, 20] {
            let checksums = observed(5000, batches);
            let read = Checksums::decode(&checksums.encode(BASE), BASE).unwrap();
            assert_eq!(read.covered_from(), 5000);
            assert_eq!(read.covered_to(), 5000 + batches * 300_000);
            assert_eq!(read.first_difference(&checksums), None);
        }
        assert!(Checksums::new(0).is_empty());
    }

    #[test]
    fn a_bit_in_what_a_batch_leaves_out_of_its_crc_changes_its_piece() {
        let written = observed(0, 10);
        for at in 0..CRC_COVERS_FROM {
            let mut found = written.begin_same();
            for n in 0..10_u64 {
                let mut batch = [u8::try_from(n).unwrap(); 61];
                batch[at] ^= u8::from(n == 5);
                found.observe((n + 1) * 300_000, &batch);
            }
            // Pieces of four batches.
            let piece = (1_200_000, 2_400_000);
            assert_eq!(written.first_difference(&found), Some(piece), "byte {at}");
        }
        let more = observed(0, 12);
        let longer = observed(0, 9).first_difference(&more);
        assert_eq!(
            longer,
            Some((2_400_000, 2_700_000)),
            "its last piece is not ended there"
        );
        assert_eq!(observed(0, 8).first_difference(&more), None);
    }

    #[test]
    fn any_damage_of_the_file_is_noticed() {
        let bytes = observed(0, 9).encode(BASE);
        for index in (0..6).chain(8..bytes.len()) {
            let mut damaged = bytes.clone();
            damaged[index] ^= 1;
            assert!(Checksums::decode(&damaged, BASE).is_err(), "byte {index}");
        }
        for length in 0..bytes.len() {
            assert!(Checksums::decode(&bytes[..length], BASE).is_err());
        }
        assert!(Checksums::decode(&bytes, Offset::new(43)).is_err());
    }
}
