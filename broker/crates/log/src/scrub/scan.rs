//! Locates the corrupt batches of a segment: from the last intact batch to the next one.
//!
//! The checks are those of [a read](crate::reading), and the `.checksums` file. No CRC covers a
//! batch's base offset, so that of a batch after a gap or after corruption counts only if the next
//! batch agrees with it. Otherwise both are corrupt: either may have moved.

use std::ops::Range;

use corelog_protocol::Offset;
use corelog_protocol::record::{BATCH_HEADER_BYTES, BATCH_PREFIX_BYTES, BatchError};
use corelog_protocol::record::{BatchHeader, CRC_COVERS_FROM};
use corelog_runtime::{BLOCK, header_crc32c};
use crc32c::crc32c_append;
use zerocopy::FromBytes;

use super::reader::PacedReader;
use super::{RepairError, max_patch_bytes};
use crate::segments::SegmentIndex;
use crate::segments::checksums::{self, Checksums, CoveredPiece};

/// With more corrupt ranges than this, the rest of the segment counts as one.
const MAX_RANGES: usize = 1024;
pub(super) const MAGIC_AT: usize = 16;
pub(super) const MAGIC: u8 = 2;

/// What lies between two intact batches.
#[derive(Debug)]
pub(super) struct CorruptRange {
    pub(super) bytes: Range<u64>,
    pub(super) offsets: Range<Offset>,
    pub(super) reason: String,
}

/// A place between two batches. No later batch has a lower offset.
#[derive(Clone, Copy)]
struct Boundary {
    position: u64,
    offset: Offset,
}

struct Fault {
    start: Boundary,
    /// No batch before this position ends the fault.
    search_from: u64,
    reason: String,
}

/// The bytes of a batch's header, which may be corrupt.
pub(super) struct RawHeader([u8; BATCH_HEADER_BYTES]);

impl RawHeader {
    pub(super) fn of(bytes: &[u8]) -> Option<Self> {
        bytes.first_chunk().copied().map(Self)
    }

    pub(super) fn fields(&self) -> &BatchHeader {
        BatchHeader::ref_from_bytes(&self.0).expect("it has the size of a header")
    }

    /// The batch's size according to its length field.
    pub(super) fn size(&self) -> u64 {
        BATCH_PREFIX_BYTES as u64 + u64::from(self.fields().batch_length.get().cast_unsigned())
    }

    pub(super) fn crc(&self) -> u32 {
        self.fields().crc.get()
    }

    /// Adds the batch to the `crc` of a piece of the `.checksums` file.
    pub(super) fn add_to(&self, crc: u32) -> u32 {
        let prefix = self.0.first_chunk::<CRC_COVERS_FROM>();
        header_crc32c(crc, prefix.expect("a part of the header"))
    }

    /// The header must have passed [`BatchHeader::check`].
    fn offsets(&self) -> Range<Offset> {
        let (base, delta) = (self.fields().base_offset, self.fields().last_offset_delta);
        Offset::new(base.get())..Offset::new(base.get() + i64::from(delta.get()) + 1)
    }
}

/// Returns the segment's corrupt ranges in order, and an index that is right if there are none.
pub(super) async fn scan(
    reader: &mut PacedReader<'_>,
    pieces: &[CoveredPiece],
) -> Result<(Vec<CorruptRange>, SegmentIndex), RepairError> {
    let base = reader.segment.base_offset();
    let interval = reader.segment.index.borrow().interval_bytes();
    let mut index = SegmentIndex::new(base, interval);
    let mut ranges = Vec::<CorruptRange>::new();
    let mut at = Boundary {
        position: 0,
        offset: base,
    };
    while let Some(mut fault) =
        next_fault(reader, at, !ranges.is_empty(), pieces, &mut index).await?
    {
        if let Some(before) = ranges.pop_if(|it| it.bytes.end == fault.start.position) {
            (fault.start.position, fault.start.offset) = (before.bytes.start, before.offsets.start);
            fault.reason = before.reason;
        }
        let found = match ranges.len() < MAX_RANGES {
            true => next_intact(reader, &fault).await?,
            false => None,
        };
        at = found.unwrap_or(Boundary {
            position: reader.end,
            offset: reader.end_offset,
        });
        ranges.push(CorruptRange {
            bytes: fault.start.position..at.position,
            offsets: fault.start.offset..at.offset,
            reason: fault.reason,
        });
        if found.is_none() {
            break;
        }
    }
    Ok((ranges, index))
}

/// Checks the batches from `at` on, up to the first fault.
async fn next_fault(
    reader: &mut PacedReader<'_>,
    mut at: Boundary,
    mut follows_corruption: bool,
    pieces: &[CoveredPiece],
    index: &mut SegmentIndex,
) -> Result<Option<Fault>, RepairError> {
    let mut pieces = &pieces[pieces.partition_point(|it| it.bytes.start < at.position)..];
    // The start of the last batch, if nothing before it confirms its base offset.
    let mut unconfirmed = None;
    // The start of the current piece, and its CRC so far.
    let mut begun = None;
    let fault = |start, search_from, reason| {
        Ok(Some(Fault {
            start,
            search_from,
            reason,
        }))
    };
    while at.position < reader.end {
        let header = match read_batch(reader, at, false).await? {
            Ok(header) => header,
            Err(reason) => {
                let claimed = claimed_end(reader, at).await?;
                let search_from = claimed.unwrap_or(at.position + 1);
                return fault(unconfirmed.unwrap_or(at), search_from, reason);
            }
        };
        if at.position == 0
            && let Err(reason) = reader.segment.check_first_crc(header.crc())
        {
            // Nothing tells where the other log's batches end.
            return fault(at, reader.end, reason);
        }
        let (start, offsets) = (at, header.offsets());
        let (size, timestamp) = (header.size(), header.fields().max_timestamp.get());
        let last_offset = Offset::new(offsets.end.get() - 1);
        index.observe(start.position, size as usize, last_offset, timestamp);
        unconfirmed = (follows_corruption || offsets.start != start.offset).then_some(start);
        follows_corruption = false;
        (at.position, at.offset) = (start.position + size, offsets.end);
        let Some((piece, later)) = pieces.split_first() else {
            continue;
        };
        if piece.bytes.start == start.position {
            begun = Some((start, 0));
        }
        begun = begun.map(|(first, crc)| (first, header.add_to(crc)));
        if at.position >= piece.bytes.end {
            pieces = later;
            if let Some((first, _)) = begun.take().filter(|(_, crc)| *crc != piece.crc) {
                return fault(first, at.position, checksums::DIFFER.to_owned());
            }
        }
    }
    let state = reader.log.state();
    match state.check_gap_before_segment(at.offset, reader.end_offset) {
        Err(reason) if reader.is_closed => fault(unconfirmed.unwrap_or(at), reader.end, reason),
        _ => Ok(None),
    }
}

/// What the headers of an intact segment show.
pub(super) struct IntactHeaders {
    pub(super) checksums: Checksums,
    /// The first [`MAX_RANGES`] gaps before its batches.
    pub(super) gaps: Vec<Range<Offset>>,
    /// Where its last batch ends.
    pub(super) end_offset: Offset,
}

/// Returns `None` unless all batches pass their checks, and agree with the `stored` checksums.
pub(super) async fn intact_headers(
    reader: &mut PacedReader<'_>,
    stored: Option<&Checksums>,
) -> Result<Option<IntactHeaders>, RepairError> {
    let (position, offset) = (0, reader.segment.base_offset());
    let (mut at, mut gaps) = (Boundary { position, offset }, Vec::new());
    let (mut checksums, mut covered) = (Checksums::new(0), stored.map(Checksums::begin_same));
    while at.position < reader.end {
        let Ok(header) = read_batch(reader, at, false).await? else {
            return Ok(None);
        };
        if at.position == 0 && reader.segment.check_first_crc(header.crc()).is_err() {
            return Ok(None);
        }
        let end = at.position + header.size();
        checksums.observe(end, &header.0);
        if let Some(covered) = covered
            .as_mut()
            .filter(|it| it.covered_from() <= at.position)
        {
            covered.observe(end, &header.0);
        }
        if header.offsets().start != at.offset && gaps.len() < MAX_RANGES {
            gaps.push(at.offset..header.offsets().start);
        }
        (at.position, at.offset) = (end, header.offsets().end);
    }
    let differs = stored
        .zip(covered)
        .is_some_and(|(stored, found)| stored.first_difference(&found).is_some());
    let last_gap = reader
        .log
        .state()
        .check_gap_before_segment(at.offset, reader.end_offset);
    let is_corrupt = differs || (reader.is_closed && last_gap.is_err());
    Ok((!is_corrupt).then_some(IntactHeaders {
        checksums,
        gaps,
        end_offset: at.offset,
    }))
}

/// Whether each batch of the piece passes its own checks, and yet their headers differ from its CRC.
pub(super) async fn only_checksums_differ(
    reader: &mut PacedReader<'_>,
    piece: &CoveredPiece,
) -> Result<bool, RepairError> {
    let (position, offset) = (piece.bytes.start, reader.segment.base_offset());
    let (mut at, mut crc) = (Boundary { position, offset }, 0);
    while at.position < piece.bytes.end.min(reader.end) {
        let Ok(header) = read_batch(reader, at, true).await? else {
            return Ok(false);
        };
        (at.position, at.offset) = (at.position + header.size(), header.offsets().end);
        crc = header.add_to(crc);
    }
    Ok(at.position == piece.bytes.end && crc != piece.crc)
}

/// Where the corrupt batch at `at` ends by its length field, if an intact batch begins there. A
/// search within the batch might find one that a record carries as its value.
async fn claimed_end(
    reader: &mut PacedReader<'_>,
    at: Boundary,
) -> Result<Option<u64>, RepairError> {
    let Some(header) = RawHeader::of(reader.bytes_at(at.position, BATCH_HEADER_BYTES).await?)
    else {
        return Ok(None);
    };
    let position = at.position + header.size();
    let is_intact = position < reader.end && {
        let next = Boundary { position, ..at };
        read_batch(reader, next, true).await?.is_ok()
    };
    Ok(is_intact.then_some(position))
}

/// Searches for the first intact batch after a fault, as far as a patch could reach.
async fn next_intact(
    reader: &mut PacedReader<'_>,
    fault: &Fault,
) -> Result<Option<Boundary>, RepairError> {
    let mut position = fault.search_from;
    let limit = position + max_patch_bytes(reader.log) as u64;
    while position < limit.min(reader.file_end) {
        let bytes = reader.bytes_at(position, BATCH_HEADER_BYTES).await?;
        let Some(magics) = bytes.get(MAGIC_AT..) else {
            position = (position + 1).next_multiple_of(BLOCK as u64);
            continue;
        };
        let skipped = magics.iter().take_while(|byte| **byte != MAGIC).count();
        if skipped > 0 {
            position += skipped as u64;
            continue;
        }
        let offset = fault.start.offset;
        if let Ok(header) = read_batch(reader, Boundary { position, offset }, true).await? {
            let offset = header.offsets().start;
            return Ok(Some(Boundary { position, offset }));
        }
        position += 1;
    }
    Ok(None)
}

/// Returns the header of the batch at `at`, or what is wrong with the batch.
async fn read_batch(
    reader: &mut PacedReader<'_>,
    at: Boundary,
    may_skip_offsets: bool,
) -> Result<Result<RawHeader, String>, RepairError> {
    let unreadable = || {
        Ok(Err(
            "the segment's bytes are missing, or cannot be read".to_owned()
        ))
    };
    let Some(header) = RawHeader::of(reader.bytes_at(at.position, BATCH_HEADER_BYTES).await?)
    else {
        return unreadable();
    };
    if let Err(reason) = check_header(reader, &header, at, may_skip_offsets) {
        return Ok(Err(reason));
    }
    let mut computed = crc32c_append(0, &header.0[CRC_COVERS_FROM..]);
    let (mut position, end) = (
        at.position + BATCH_HEADER_BYTES as u64,
        at.position + header.size(),
    );
    while position < end {
        let bytes = reader.bytes_at(position, 1).await?;
        if bytes.is_empty() {
            return unreadable();
        }
        let part = &bytes[..bytes.len().min((end - position) as usize)];
        computed = crc32c_append(computed, part);
        position += part.len() as u64;
    }
    Ok(match header.crc() {
        found if found == computed => Ok(header),
        found => Err(BatchError::Crc { found, computed }.to_string()),
    })
}

fn check_header(
    reader: &PacedReader<'_>,
    header: &RawHeader,
    at: Boundary,
    may_skip_offsets: bool,
) -> Result<(), String> {
    let left = (reader.end - at.position) as usize;
    header.fields().check(left).map_err(|it| it.to_string())?;
    let offsets = header.offsets();
    if offsets.end > reader.end_offset {
        let base = offsets.start;
        return Err(format!(
            "the batch at offset {base} reaches beyond this segment's end offset"
        ));
    }
    let follows = match may_skip_offsets {
        true => at.offset.max(offsets.start),
        false => at.offset,
    };
    reader.log.state().check_header(header.fields(), follows)
}
