//! Checks that corruption has not shifted a batch's base offset within an offset gap, before the
//! batch is sent to repair another replica. Unlike a consumer's read, this does not fail if it is
//! unsure: the other replica may be able to confirm the offset.

use std::io;
use std::ops::Range;
use std::rc::Rc;

use corelog_log_scheduler::IoClass;
use corelog_protocol::Offset;

use super::patch::piece_crc;
use super::reader::{PacedReader, failed};
use super::{RepairError, scan, sidecars};
use crate::ReadError;
use crate::partition::PartitionLog;
use crate::segments::checksums;

/// What the `.checksums` files say of some base offsets, from the best to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum BaseOffsets {
    Confirmed,
    /// No file covers them, or other corruption keeps it from telling.
    InDoubt,
    /// A header differs although every batch passes its own checks. The segment is reported.
    Moved,
}

/// Checks whether a batch has moved into, out of or within `offsets`, whose batches take `bytes`.
pub(super) async fn check_base_offsets(
    log: &PartitionLog,
    offsets: Range<Offset>,
    bytes: u64,
) -> Result<BaseOffsets, RepairError> {
    let (first, mut position, _) = match log.place_in_file(offsets.start).await {
        Ok(place) => place,
        Err(error) if error.is_corruption() => return Ok(BaseOffsets::InDoubt),
        Err(error) => return Err(failed(log.dir(), io::Error::other(error))),
    };
    let end = offsets.end.min(log.state().gaps().end);
    let (mut next, mut worst) = (Some(first.base_offset()), BaseOffsets::Confirmed);
    while let Some(base) = next.filter(|it| *it < end) {
        let found = match PacedReader::open(log, base, IoClass::Replication).await {
            Some(mut reader) => {
                if base == first.base_offset() && !Rc::ptr_eq(&reader.segment, &first) {
                    return Err(RepairError::Interrupted);
                }
                // With the batch before them and the batch after them.
                let around_end = reader.segment.size().min(position + bytes + 1);
                check_pieces(&mut reader, position.saturating_sub(1)..around_end).await?
            }
            None => BaseOffsets::InDoubt,
        };
        worst = worst.max(found);
        (next, position) = (log.state().next_segment_base(base), 0);
    }
    Ok(worst)
}

/// Checks the pieces of the `.checksums` file that overlap `bytes`.
async fn check_pieces(
    reader: &mut PacedReader<'_>,
    bytes: Range<u64>,
) -> Result<BaseOffsets, RepairError> {
    let mut confirmed_end = bytes.start;
    for piece in sidecars::read_checksums(reader).await? {
        if piece.bytes.end <= bytes.start || bytes.end <= piece.bytes.start {
            continue;
        }
        // The piece covers only headers, so corrupt records do not keep it from telling.
        if piece_crc(reader, &piece.bytes, &[]).await? == Some(piece.crc) {
            if piece.bytes.start <= confirmed_end {
                confirmed_end = piece.bytes.end;
            }
        } else if scan::only_checksums_differ(reader, &piece).await? {
            reader.check_current()?;
            reader.log.report_corruption(&ReadError::Corrupt {
                path: reader.segment.path().to_owned(),
                position: piece.bytes.start,
                reason: checksums::DIFFER.to_owned(),
            });
            return Ok(BaseOffsets::Moved);
        }
    }
    Ok(match confirmed_end >= bytes.end {
        true => BaseOffsets::Confirmed,
        false => BaseOffsets::InDoubt,
    })
}
