//! Asserts the rules of "Entry" in `broker/docs/journal.md` while a journal write is formed.
//! Recovery would find a broken rule only after a crash, when the records are already acknowledged.
//!
//! These assertions compare only what this process has computed. An epoch or a segment's base offset
//! may come from a corrupt file, so nothing is asserted about their order.

use std::ops::Range;

use corelog_protocol::Offset;
use corelog_runtime::BLOCK;

use super::format::{EntryHeader, EntryKind};
use crate::partition::JournalPosition;

#[cfg(test)]
mod tests;

/// The part of a [`JournalPosition`] that entries describe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ReplayPosition {
    cursor: u64,
    segment_base: Offset,
    end_offset: Offset,
    log_start: Offset,
}

impl From<&JournalPosition> for ReplayPosition {
    #[inline]
    fn from(position: &JournalPosition) -> Self {
        Self {
            cursor: position.cursor(),
            segment_base: position.segment().base_offset(),
            end_offset: position.end_offset(),
            log_start: position.log_start(),
        }
    }
}

/// Asserts that a replay of one log's `entries` leads from `at` to `end`. `segment_bytes` is the
/// size of the last segment, if the entries take all of it.
#[inline]
pub(super) fn assert_entries<'a>(
    mut at: ReplayPosition,
    entries: impl Iterator<Item = &'a EntryHeader>,
    end: ReplayPosition,
    segment_bytes: Option<u64>,
) {
    // Of the previous entry: where it ends in the segment, and the offsets of its batches.
    let (mut position, mut offsets) = (None, None);
    for entry in entries {
        if entry.kind == EntryKind::LogStart {
            assert!(entry.log_start > at.log_start, "the log start advances");
            assert!(
                entry.log_start <= at.end_offset,
                "a log start follows the records below it"
            );
            at.log_start = entry.log_start;
            continue;
        }
        assert!(
            entry.log_start == at.log_start,
            "an entry names the log start"
        );
        assert!(
            entry.segment_base == at.segment_base,
            "only a roll changes the segment"
        );
        assert!(
            position.is_none_or(|it| it == entry.position),
            "entries have the order of the bytes"
        );
        if entry.kind == EntryKind::Roll {
            assert!(
                entry.next_offset == at.end_offset,
                "a segment begins where the log ends"
            );
            (at.segment_base, position, offsets) = (entry.next_offset, Some(0), None);
            continue;
        }
        assert!(entry.length > 0, "an append or an extent has bytes");
        // The same batches may take several entries.
        let batches = Some((entry.base_offset, entry.next_offset));
        if batches != offsets {
            assert!(
                entry.base_offset == at.end_offset,
                "batches continue the log"
            );
            assert!(
                entry.next_offset > entry.base_offset,
                "batches have offsets"
            );
        }
        at.cursor += u64::from(entry.length);
        at.end_offset = entry.next_offset;
        (position, offsets) = (Some(entry.position + u64::from(entry.length)), batches);
    }
    assert!(
        at == end,
        "the entries hold all that the group acknowledges"
    );
    if let Some((position, size)) = position.zip(segment_bytes) {
        assert!(position == size, "the entries end where the segment does");
    }
}

/// Asserts that `extent` describes the write to these positions of its segment.
pub(super) fn assert_extent(extent: &EntryHeader, write: Range<u64>) {
    const BLOCK_BYTES: u64 = BLOCK as u64;
    let (start, end) = (extent.position, extent.position + u64::from(extent.length));
    assert!(
        write.start.is_multiple_of(BLOCK_BYTES),
        "an extent's write begins at a block"
    );
    assert!(
        end.is_multiple_of(BLOCK_BYTES),
        "an extent ends with a block"
    );
    assert!(
        matches!(start.checked_sub(write.start), Some(0..=BLOCK_BYTES)),
        "an extent's write begins at most one block earlier"
    );
    assert!(write.end == end, "an extent ends with its write");
}
