//! Verifies a partition's directory against the manifest in its checkpoint.
//!
//! Two things change closed segments between checkpoints. Retention deletes those below the durable
//! log start offset. Compaction merges adjacent segments into one with the name of the first and
//! the end offset of the last. So a segment that differs from the manifest is accepted if its last
//! batch ends at the expected offset. If corruption hides that, a replicated log is left to its repair.
//!
//! The manifest also supplies the CRC of each segment's first batch, which reads verify.
//!
//! Without a manifest (an older checkpoint format, or after a repair), the end of every closed
//! segment is read.
//!
//! If there is no manifest, a gap before the first segment, or after a segment with a `.checksums`
//! file, makes the partition suspect, unless it was compacted or repaired. Segments found without a
//! manifest have no first CRC until compaction rewrites them.

use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_runtime::{DirEntry, File, OpenMode};

use super::{LogLoader, Repairs};
use crate::canary::{Canary, is_planted};
use crate::partition::{Gaps, LOST_OFFSETS, ListedSegment, Manifest, PartitionStart, first_dirty};
use crate::segments::{
    OFFSET_ENTRY_BYTES, ScanResult, ScanStart, Segment, Source, checksums, log_file_name, walk,
};
use crate::{LogError, ReadError};

/// A shorter segment is read from its start, whatever its index says.
const SHORT_SEGMENT: u64 = 64 << 10;

type Segments = BTreeMap<Offset, Rc<Segment>>;

/// The closed segments that end above the log start offset, each with the next segment's base
/// offset.
fn closed(segments: &Segments, log_start: Offset) -> impl Iterator<Item = (&Segment, Offset)> {
    let pairs = segments.values().zip(segments.keys().skip(1));
    let pairs = pairs.map(|(segment, next)| (&**segment, *next));
    pairs.filter(move |(_, next)| *next > log_start)
}

impl LogLoader<'_> {
    /// Checks that no segment is missing or short, and returns the current manifest. Changes no
    /// file.
    pub(super) async fn check_segments(
        &self,
        segments: &Segments,
        entries: &[DirEntry],
        start: &PartitionStart,
    ) -> Result<Manifest, LogError> {
        let mut gaps = match &start.manifest {
            _ if is_planted(Canary::ManifestNotChecked) => {
                let mut gaps = Gaps::default();
                gaps.allow_anywhere(start.next_offset);
                gaps
            }
            Some(manifest) => self.compare(segments, entries, manifest, start).await?,
            None => self.find_gaps(segments, entries, start).await?,
        };
        if self.is_compacted(entries) {
            // A compaction since the checkpoint may have left a segment's size unchanged.
            gaps.allow_within_segments(start.segment_base);
        }
        Ok(Manifest::of(
            segments,
            (start.segment_base, start.position),
            gaps,
        ))
    }

    pub(super) fn is_compacted(&self, entries: &[DirEntry]) -> bool {
        self.config.compaction.is_some()
            || entries.iter().any(|it| it.name == first_dirty::FILE_NAME)
    }

    async fn compare(
        &self,
        segments: &Segments,
        entries: &[DirEntry],
        manifest: &Manifest,
        start: &PartitionStart,
    ) -> Result<Gaps, LogError> {
        let active = &segments[&start.segment_base];
        active.first_crc.set(manifest.active_first_crc);
        let mut gaps = manifest.gaps;
        let ends = manifest.segments.iter().skip(1).map(|it| it.base);
        let listed = manifest
            .segments
            .iter()
            .zip(ends.chain([start.segment_base]));
        let listed = listed.filter(|(it, end)| it.bytes > 0 && *end > start.log_start);
        let listed: Vec<ListedSegment> = listed.map(|(it, _)| *it).collect();
        let first = segments.keys().next().expect("a log has a segment");
        if let Some(lost) = listed.first().filter(|it| it.base < *first) {
            return Err(self.missing_segment(lost.base));
        }
        for (segment, next) in closed(segments, start.log_start) {
            let (base, bytes) = (segment.base_offset(), segment.size());
            let [from, to] = [base, next].map(|at| listed.partition_point(|it| it.base < at));
            let listed = &listed[from..to];
            let own = listed.first().filter(|it| it.base == base);
            let is_as_listed = listed.len() == 1 && own.is_some_and(|it| it.bytes == bytes);
            segment.first_crc.set(own.and_then(|it| it.first_crc));
            if is_as_listed || (listed.is_empty() && bytes == 0) {
                continue;
            }
            let walked = self.walk_to_end(segment).await?;
            let end = walked.next_offset;
            let may_end_early = next <= gaps.between_segments_end
                && end < next
                && listed.last().is_none_or(|last| end > last.base);
            if walked.stopped.is_none() && (end == next || may_end_early) {
                gaps.allow_within_segments(next);
                continue;
            }
            let is_corrupt = walked.stopped.is_some() || end > next;
            // If later segments are missing too, reads find the gap that they leave.
            let may_be_compacted = self.is_compacted(entries) && next > gaps.between_segments_end;
            if is_corrupt && may_be_compacted && self.corrupt.can_be_repaired() {
                self.corrupt.add(ReadError::Corrupt {
                    path: segment.path().to_owned(),
                    position: walked.position,
                    reason: (walked.stopped).unwrap_or("it overlaps the next segment".to_owned()),
                });
                continue;
            }
            let path = segment.path().display();
            return Err(match listed {
                [own, ..] if own.base == base && own.bytes != bytes => self.suspect(format!(
                    "{path} holds {bytes} bytes and the checkpoint says {}",
                    own.bytes
                )),
                _ => match listed.iter().find(|it| it.base != base) {
                    Some(lost) => self.missing_segment(lost.base),
                    None => self.suspect(format!("{path} is not a segment of this log")),
                },
            });
        }
        Ok(gaps)
    }

    fn missing_segment(&self, base: Offset) -> LogError {
        let path = self.dir.join(log_file_name(base));
        self.suspect(format!("{} is missing", path.display()))
    }

    /// Derives the allowed gaps without a manifest. Any gap within a segment is allowed, and reads
    /// detect corruption there. An unexplained gap between segments is corruption.
    async fn find_gaps(
        &self,
        segments: &Segments,
        entries: &[DirEntry],
        start: &PartitionStart,
    ) -> Result<Gaps, LogError> {
        let mut gaps = Gaps::default();
        gaps.allow_within_segments(start.next_offset);
        let first = *segments.keys().next().expect("a log has a segment");
        if start.log_start < first {
            self.explain_gap(entries, start, (start.log_start, first))
                .await?;
            gaps.allow_anywhere(first);
        }
        for (segment, next) in closed(segments, start.log_start) {
            let walked = self.walk_to_end(segment).await?;
            if walked.stopped.is_some() || walked.next_offset >= next {
                continue;
            }
            // Segments that Kafka wrote or that were repaired have no checksum file.
            let checksums = segment.path().with_extension(checksums::EXTENSION);
            if entries.iter().any(|it| checksums.ends_with(&it.name)) {
                self.explain_gap(entries, start, (walked.next_offset, next))
                    .await?;
            }
            gaps.allow_anywhere(next);
        }
        Ok(gaps)
    }

    /// Fails unless compaction or a repair, here or on a leader, may have removed these offsets.
    async fn explain_gap(
        &self,
        entries: &[DirEntry],
        start: &PartitionStart,
        (from, until): (Offset, Offset),
    ) -> Result<(), LogError> {
        if self.is_compacted(entries)
            || start.dropped_tombstones_end > Offset::ZERO
            || entries.iter().any(|it| it.name == LOST_OFFSETS)
            || Repairs::list(self.storage()).await?.include(&self.dir)
        {
            return Ok(());
        }
        Err(self.suspect(format!(
            "no segment of {} holds offsets {from} up to, but not including, {until}",
            self.dir.display()
        )))
    }

    /// Scans a closed segment from its last index entry, or from its start if that entry is
    /// invalid.
    async fn walk_to_end(&self, segment: &Segment) -> Result<ScanResult, LogError> {
        let walked = async {
            let position = self.last_indexed(segment).await.unwrap_or(0);
            let file = self.storage().open(segment.path(), OpenMode::Read).await?;
            let mut walked = walk_from(&file, segment, position).await?;
            if position > 0 && walked.first_last_offset.is_none() {
                walked = walk_from(&file, segment, 0).await?;
            }
            file.close().await?;
            Ok(walked)
        };
        walked.await.map_err(LogError::io("read", segment.path()))
    }

    /// The position in the last entry of a segment's offset index.
    async fn last_indexed(&self, segment: &Segment) -> Option<u64> {
        if segment.size() <= SHORT_SEGMENT {
            return None;
        }
        let path = segment.path().with_extension("index");
        let read = async |at, length| {
            let part = vec![(path.clone(), at, length)];
            self.storage().read_parts(part).await.pop()?.ok()
        };
        let (_, length) = read(0, 0).await?;
        let last = length.checked_sub(OFFSET_ENTRY_BYTES as u64)?;
        let (entry, _) = read(last, OFFSET_ENTRY_BYTES).await?;
        Some(u32::from_be_bytes(*entry.last_chunk()?).into())
    }
}

async fn walk_from(file: &File, segment: &Segment, position: u64) -> io::Result<ScanResult> {
    let (base, end) = (segment.base_offset(), segment.size());
    let source = Source {
        file: Some(file),
        rest: &[],
        rest_at: end,
        known: &[],
    };
    let from = ScanStart {
        position,
        next_offset: base,
        epoch: None,
        dense: false,
    };
    walk(&source, base, u64::MAX, from, end).await
}
