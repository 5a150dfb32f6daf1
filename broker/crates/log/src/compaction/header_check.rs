//! Compares the batch headers that compaction reads with their segment's `.checksums` file.
//!
//! Only this file reveals a corrupt base offset that still lies within an offset gap. The cleaned
//! segment gets new checksums, which would hide the corruption. The background check of segments
//! (the scrub) detects the same errors, so the repair can locate them.

use std::collections::VecDeque;

use corelog_protocol::record::{BatchView, CRC_COVERS_FROM};
use corelog_runtime::header_crc32c;

use super::error::CleanerError;
use crate::partition::PartitionLog;
use crate::segments::Segment;
use crate::segments::checksums::{self, CoveredPiece};

/// The check of one segment, from its first batch on.
pub(super) struct HeaderCheck<'a> {
    segment: &'a Segment,
    /// The pieces that are not read to their end yet.
    pieces: VecDeque<CoveredPiece>,
    /// The CRC of the first piece so far, once its first batch is read.
    crc: Option<u32>,
}

impl<'a> HeaderCheck<'a> {
    /// A file that is corrupt, or was written for a segment of another length, proves nothing, and
    /// must not keep the log from being compacted.
    pub(super) async fn open(log: &PartitionLog, segment: &'a Segment) -> Self {
        // Without gaps, each batch's own checks cover its whole header.
        let may_have_gaps = segment.base_offset() < log.state().gaps().end;
        let read = match may_have_gaps {
            true => checksums::read_fitting(&log.resources.storage, segment).await,
            false => Ok(None),
        };
        let checksums = read.unwrap_or_else(|problem| {
            let path = segment.path().display();
            tracing::warn!(%path, "compaction ignores the segment's file of checksums: {problem}");
            None
        });
        let pieces = checksums.map(|it| it.covered_pieces()).unwrap_or_default();
        Self {
            segment,
            pieces: pieces.into(),
            crc: None,
        }
    }

    /// Adds the next batch, which has passed its own checks. Fails if it ends a piece that differs.
    pub(super) fn observe(
        &mut self,
        position: u64,
        batch: &BatchView<'_>,
    ) -> Result<(), CleanerError> {
        let Some(piece) = self.pieces.front() else {
            return Ok(());
        };
        if position == piece.bytes.start {
            self.crc = Some(0);
        }
        let prefix = batch.bytes().first_chunk::<CRC_COVERS_FROM>();
        let prefix = prefix.expect("a batch includes its header");
        self.crc = self.crc.map(|crc| header_crc32c(crc, prefix));
        let end = position + batch.size_in_bytes() as u64;
        if end < piece.bytes.end {
            return Ok(());
        }
        // The batches' CRCs prove their lengths, so a piece that ends within one is of other batches.
        if self.crc.take().is_some_and(|crc| crc != piece.crc) && end == piece.bytes.end {
            let (path, start) = (self.segment.path(), piece.bytes.start);
            return Err(CleanerError::damaged(path, start, checksums::DIFFER));
        }
        self.pieces.pop_front();
        Ok(())
    }
}
