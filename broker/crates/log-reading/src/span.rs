//! The part of a segment that is in its file when a read begins.

use std::io;
use std::rc::Rc;

use corelog_log_core::ReadError;
use corelog_log_core::reading::{BatchPrefix, PEEK_BYTES, wait_for_memory};
use corelog_log_core::resources::Resources;
use corelog_log_core::segments::{FileGuard, ScanStart, Segment, Source, walk};
use corelog_protocol::Offset;
use corelog_runtime::{Instant, ReadBuffer};

/// A snapshot of a segment's readable range.
pub(crate) struct SegmentSpan {
    pub(crate) segment: Rc<Segment>,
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
    /// Reads `length` bytes, or fewer at the end of the span. `length` exceeds the memory budget
    /// only if it is the size of one batch.
    pub(crate) async fn read(
        &self,
        resources: &Resources,
        position: u64,
        length: usize,
    ) -> Result<ReadBuffer, ReadError> {
        let read = self
            .read_with_deadline(resources, position, length, None)
            .await?;
        Ok(read.expect("a wait without a deadline ends with memory"))
    }

    /// Returns `None` if the wait for memory times out.
    pub(crate) async fn read_with_deadline(
        &self,
        resources: &Resources,
        position: u64,
        length: usize,
        deadline: Option<Instant>,
    ) -> Result<Option<ReadBuffer>, ReadError> {
        let left = usize::try_from(self.end.saturating_sub(position)).unwrap_or(usize::MAX);
        let length = length.min(left);
        let budget = resources.memory.reads.budget();
        if length > budget {
            // The length field may be corrupt, which only verifying the CRC can show.
            Box::pin(self.verify_batch(resources, position, length)).await?;
            let reason = format!(
                "the batch at byte {position} has {length} bytes and the shard's memory for logs {budget}: \
                 raise shard.memory.bytes and restart the broker"
            );
            return Err(self.failed(io::Error::new(io::ErrorKind::OutOfMemory, reason)));
        }
        let Some(charge) = wait_for_memory(deadline, resources.memory.charge_read(length)).await
        else {
            return Ok(None);
        };
        let file = self.file(resources).await?;
        let buffer = file.read_at(position, length).await;
        let buffer = buffer.map_err(|error| self.failed(error))?;
        if buffer.len() < length {
            let reason = format!("the file ends here, and {} bytes were written", self.end);
            return Err(self.corrupt(position + buffer.len() as u64, &reason));
        }
        Ok(Some(buffer.with_charge(charge)))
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
