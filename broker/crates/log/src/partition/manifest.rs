//! The segment manifest in a checkpoint: a log's segments, the CRCs of their first batches, and
//! where offset gaps are allowed.
//!
//! Startup verifies the directory against it (`opening::manifest`), and reads verify offsets
//! against its [`Gaps`]. See `broker/docs/journal.md` for the format.

use std::collections::BTreeMap;
use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_types::FieldReader;

use crate::segments::{FirstCrc, Segment};

/// The segments of one log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Manifest {
    /// The closed ones, oldest first.
    pub segments: Vec<ListedSegment>,
    pub gaps: Gaps,
    pub active_first_crc: Option<FirstCrc>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListedSegment {
    pub base: Offset,
    pub bytes: u64,
    pub first_crc: Option<FirstCrc>,
}

/// Where offset gaps are legitimate. They come from compaction, repair or Kafka, and followers
/// replicate them. Any later gap is corruption.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Gaps {
    /// All gaps end at or below this offset.
    pub end: Offset,
    /// All gaps between segments end at or below this offset. Compaction creates none, because it
    /// retains at least the header of a segment's last batch.
    pub between_segments_end: Offset,
}

impl Gaps {
    /// Allows gaps within segments below `end`.
    pub(crate) fn allow_within_segments(&mut self, end: Offset) {
        self.end = self.end.max(end);
    }

    /// Allows gaps within and between segments below `end`.
    pub(crate) fn allow_anywhere(&mut self, end: Offset) {
        self.allow_within_segments(end);
        self.between_segments_end = self.between_segments_end.max(end);
    }
}

/// The segment count that encodes a missing manifest.
const NONE: u32 = u32::MAX;

impl Manifest {
    /// The manifest of a log that ends at `position` in the segment with base offset `active`.
    pub(crate) fn of(
        segments: &BTreeMap<Offset, Rc<Segment>>,
        (active, position): (Offset, u64),
        gaps: Gaps,
    ) -> Self {
        let closed = segments.range(..active).map(|(&base, it)| ListedSegment {
            base,
            bytes: it.size(),
            first_crc: it.first_crc.get(),
        });
        let active = segments.get(&active).filter(|_| position > 0);
        Manifest {
            segments: closed.collect(),
            gaps,
            active_first_crc: active.and_then(|it| it.first_crc.get()),
        }
    }

    pub(crate) fn put(manifest: Option<&Manifest>, bytes: &mut Vec<u8>) {
        let Some(Manifest {
            segments,
            gaps,
            active_first_crc,
        }) = manifest
        else {
            return bytes.extend_from_slice(&NONE.to_le_bytes());
        };
        let count = u32::try_from(segments.len()).expect("each segment is a file");
        bytes.extend_from_slice(&count.to_le_bytes());
        for segment in segments {
            let length = u32::try_from(segment.bytes).expect("a segment is smaller than 2 GiB");
            bytes.extend_from_slice(&segment.base.get().to_le_bytes());
            bytes.extend_from_slice(&length.to_le_bytes());
            FirstCrc::put(segment.first_crc, bytes);
        }
        bytes.extend_from_slice(&gaps.end.get().to_le_bytes());
        bytes.extend_from_slice(&gaps.between_segments_end.get().to_le_bytes());
        FirstCrc::put(*active_first_crc, bytes);
    }

    /// Reads what [`Manifest::put`] wrote. The outer `None` means that the bytes end too early.
    pub(crate) fn take(fields: &mut FieldReader<'_>) -> Option<Option<Manifest>> {
        let count = fields.u32()?;
        if count == NONE {
            return Some(None);
        }
        let mut segments = Vec::new();
        for _ in 0..count {
            let (base, bytes) = (fields.offset()?, fields.u32()?.into());
            let first_crc = FirstCrc::take(fields)?;
            segments.push(ListedSegment {
                base,
                bytes,
                first_crc,
            });
        }
        let gaps = Gaps {
            end: fields.offset()?,
            between_segments_end: fields.offset()?,
        };
        Some(Some(Manifest {
            segments,
            gaps,
            active_first_crc: FirstCrc::take(fields)?,
        }))
    }
}
