//! The part of a segment that is in its file when a read begins.

use std::cell::RefCell;
use std::io;
use std::rc::{Rc, Weak};

use corelog_protocol::Offset;
use corelog_protocol::record::BATCH_HEADER_BYTES;
use corelog_runtime::ReadBuffer;

use crate::ReadError;
use crate::partition::{BatchPrefix, PEEK_BYTES};
use crate::resources::Resources;
use crate::segments::{FileGuard, ScanStart, Segment, SegmentRange, SegmentRanges, Source, walk};

/// A snapshot of a segment's readable range.
pub(crate) struct SegmentSpan {
    pub(crate) segment: Rc<Segment>,
    /// Those of the segment at the time of the snapshot, or a repair's own.
    pub(crate) ranges: Rc<SegmentRanges>,
    /// Whether the ranges that the read takes stay cached.
    pub(crate) keeps_ranges: bool,
    /// The ranges that the read has looked at.
    pub(crate) seen: RefCell<Vec<Weak<SegmentRange>>>,
    /// Bytes of the segment that are in its file.
    pub(crate) end: u64,
    /// Whether the whole segment is in its file.
    pub(crate) is_whole: bool,
    /// The end of the segment's offset range.
    pub(crate) next_segment: Offset,
    /// The log's truncation count at the time of the snapshot.
    pub(crate) truncations: u64,
}

impl SegmentSpan {
    /// Reads for a search: up to `length` bytes, and at least a batch header unless the span ends.
    pub(crate) async fn read(
        &self,
        resources: &Rc<Resources>,
        position: u64,
        length: usize,
    ) -> Result<ReadBuffer, ReadError> {
        let length = self.end.saturating_sub(position).min(length as u64);
        let cached = self
            .read_cached(resources, position..position + length)
            .await?;
        if let Some(cached) =
            cached.filter(|it| it.len() >= BATCH_HEADER_BYTES.min(length as usize))
        {
            return Ok(cached);
        }
        let charge = resources.memory.charge_read(length as usize).await;
        let file = self.file(resources).await?;
        let buffer = self.read_exact(&file, position, length as usize).await?;
        Ok(buffer.with_charge(charge))
    }

    /// Evicts the ranges that may have caused a corruption error, since the next disk read may bring
    /// other bytes. Returns whether the batch at `position` had passed its check before.
    pub(crate) fn evict_seen(&self, position: u64) -> bool {
        let mut was_verified = false;
        for range in self.seen.take().iter().filter_map(Weak::upgrade) {
            was_verified |= range.is_verified(position..position + 1);
            range.evict();
        }
        was_verified
    }

    pub(crate) async fn read_exact(
        &self,
        file: &FileGuard,
        position: u64,
        length: usize,
    ) -> Result<ReadBuffer, ReadError> {
        let buffer = file.read_at(position, length).await;
        let buffer = buffer.map_err(|error| self.failed(error))?;
        if buffer.len() < length {
            let reason = format!("the file ends here, and {} bytes were written", self.end);
            return Err(self.corrupt(position + buffer.len() as u64, &reason));
        }
        Ok(buffer)
    }

    /// The error for a batch whose `size` exceeds the memory budget.
    pub(crate) async fn too_large(
        &self,
        resources: &Resources,
        position: u64,
        size: usize,
    ) -> ReadError {
        // The length field may be corrupt, which only verifying the CRC can show.
        if let Err(error) = self.verify_batch(resources, position, size).await {
            return error;
        }
        let budget = resources.memory.reads.budget();
        let reason = format!(
            "the batch at byte {position} has {size} bytes and the shard's memory for logs {budget}: \
             raise shard.memory.bytes and restart the broker"
        );
        self.failed(io::Error::new(io::ErrorKind::OutOfMemory, reason))
    }

    pub(crate) async fn file(&self, resources: &Resources) -> Result<FileGuard, ReadError> {
        let file = self.segment.file(&resources.storage).await;
        file.map_err(|error| match error.kind() {
            io::ErrorKind::NotFound if !self.segment.is_retired() => {
                self.corrupt(0, "the file is missing")
            }
            _ => self.failed(error),
        })
    }

    /// For reads that start mid-segment: fails if the first batch is valid but is not the one that
    /// was written. A corrupt or unreadable first batch says nothing about the others.
    pub(crate) async fn check_first_batch(&self, resources: &Resources) -> Result<(), ReadError> {
        if self.segment.first_crc.get().is_none() || self.end < PEEK_BYTES as u64 {
            return Ok(());
        }
        let header = self.file(resources).await?.read_at(0, PEEK_BYTES).await;
        if let Some(first) = header.ok().and_then(|header| BatchPrefix::read(&header))
            && let Err(reason) = self.segment.check_first_crc(first.crc)
            && self.verify_batch(resources, 0, first.size).await.is_ok()
        {
            return Err(self.corrupt(0, &reason));
        }
        self.ranges.mark_identified();
        Ok(())
    }

    /// Checks the CRC of the batch of `size` bytes at `position`, in bounded memory.
    pub(crate) async fn verify_batch(
        &self,
        resources: &Resources,
        position: u64,
        size: usize,
    ) -> Result<(), ReadError> {
        let file = self.file(resources).await?;
        let source = Source {
            file: Some(&file),
            rest: &[],
            rest_at: self.end,
            known: &[],
        };
        let base = self.segment.base_offset();
        let from = ScanStart {
            position,
            next_offset: base,
            epoch: None,
            dense: false,
        };
        let end = self.end.min(position + size as u64);
        let walked = walk(&source, base, u64::MAX, from, end).await;
        match walked.map_err(|error| self.failed(error))?.stopped {
            Some(reason) => Err(self.corrupt(position, &reason)),
            None => Ok(()),
        }
    }

    pub(crate) fn failed(&self, source: io::Error) -> ReadError {
        ReadError::Io {
            path: self.segment.path().to_owned(),
            source,
        }
    }

    pub(crate) fn corrupt(&self, position: u64, reason: &str) -> ReadError {
        ReadError::Corrupt {
            path: self.segment.path().to_owned(),
            position,
            reason: reason.to_owned(),
        }
    }

    pub(crate) fn out_of_order(&self, position: u64) -> ReadError {
        self.corrupt(
            position,
            "the offsets of a batch overlap those of its neighbour",
        )
    }
}
