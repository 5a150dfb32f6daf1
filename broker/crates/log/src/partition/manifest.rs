//! What a checkpoint says of a log's segments: which there are, how they begin, and where offsets may be left out.
//!
//! A start compares the folder with it (`opening::manifest`), and a read compares the batches with its
//! [`Gaps`]. The bytes are shown in `broker/docs/journal.md`.

use std::collections::BTreeMap;
use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_types::FieldReader;

use crate::segments::{FirstCrc, Segment};

/// The segments of one log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Manifest {
    /// The closed ones, oldest first.
    pub(crate) segments: Vec<ListedSegment>,
    pub(crate) gaps: Gaps,
    pub(crate) active_first_crc: Option<FirstCrc>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ListedSegment {
    pub(crate) base: Offset,
    pub(crate) bytes: u64,
    pub(crate) first_crc: Option<FirstCrc>,
}

/// How far a log may leave offsets out: compaction, a repair and Kafka do, and a follower copies their gaps.
/// A gap that ends later is damage.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Gaps {
    /// No gap ends behind this offset.
    pub(crate) end: Offset,
    /// No gap before the base offset of a segment ends behind this one. Compaction leaves none of these: it
    /// keeps the last batch of a segment, if only its header.
    pub(crate) between_segments_end: Offset,
}

impl Gaps {
    /// Offsets below `end` may be left out within a segment.
    pub(crate) fn allow_within_segments(&mut self, end: Offset) {
        self.end = self.end.max(end);
    }

    /// Offsets below `end` may be left out anywhere.
    pub(crate) fn allow_anywhere(&mut self, end: Offset) {
        self.allow_within_segments(end);
        self.between_segments_end = self.between_segments_end.max(end);
    }
}

/// In the place of the number of segments, where a partition has no manifest.
const NONE: u32 = u32::MAX;

impl Manifest {
    /// Of a log that ends at `position` in the segment that begins at `active`.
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
