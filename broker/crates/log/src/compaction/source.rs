//! Sequential reading of a closed segment in whole batches, with read-ahead.

use corelog_protocol::record::{BATCH_HEADER_BYTES, BATCH_PREFIX_BYTES};
use corelog_runtime::{Charge, ReadBuffer, Task, is_media_error, spawn};

use super::Compaction;
use super::error::CleanerError;
use super::limits::max_stored_bytes;
use crate::segments::{FileGuard, Segment};

/// Consecutive whole batches.
pub(super) struct BatchChunk {
    pub(super) position: u64,
    pub(super) bytes: ReadBuffer,
}

/// Reads the batches of one segment.
pub(super) struct SegmentReader<'a> {
    compaction: &'a Compaction,
    segment: &'a Segment,
    file: FileGuard,
    position: u64,
    /// The read-ahead in flight, and its length.
    ahead: Option<(Task<std::io::Result<ReadBuffer>>, usize)>,
    /// Memory for the current read and the read-ahead.
    _charge: Charge,
    /// Memory for a batch that is larger than one read.
    large: Option<Charge>,
}

impl<'a> SegmentReader<'a> {
    pub(super) async fn open(
        compaction: &'a Compaction,
        segment: &'a Segment,
    ) -> Result<SegmentReader<'a>, CleanerError> {
        let resources = &compaction.resources;
        let charge = resources
            .memory
            .charge_compaction(2 * compaction.io_bytes())
            .await
            .ok_or(CleanerError::Ended)?;
        let file = segment.file(&resources.storage).await;
        let file = file.map_err(|error| CleanerError::not_opened(segment, &error))?;
        Ok(SegmentReader {
            compaction,
            segment,
            file,
            position: 0,
            ahead: None,
            _charge: charge,
            large: None,
        })
    }

    /// The next batches; `None` at the end of the segment.
    pub(super) async fn next(&mut self) -> Result<Option<BatchChunk>, CleanerError> {
        self.large = None;
        let position = self.position;
        if position == self.segment.size() {
            return Ok(None);
        }
        let left = self.left()?;
        let mut buffer = self.read(left).await?;
        let mut whole = whole_batches(&buffer);
        if whole == 0 {
            whole = self.first_size(&buffer, left)?;
            let memory = &self.compaction.resources.memory;
            let charge = memory.charge_compaction(whole).await;
            self.large = Some(charge.ok_or(CleanerError::Ended)?);
            let read = self.file.read_at(position, whole).await;
            buffer = self.check(read, whole)?;
        }
        self.position += whole as u64;
        self.read_ahead();
        Ok(Some(BatchChunk {
            position,
            bytes: buffer.slice(0..whole),
        }))
    }

    /// The next bytes, which may end within a batch. So a large batch takes no more memory.
    pub(super) async fn next_bytes(&mut self) -> Result<ReadBuffer, CleanerError> {
        let buffer = self.read(self.left()?).await?;
        self.position += buffer.len() as u64;
        self.read_ahead();
        Ok(buffer)
    }

    /// The unread bytes. Fails if there are none, which a concurrent truncation can cause.
    fn left(&self) -> Result<u64, CleanerError> {
        match self.segment.size().saturating_sub(self.position) {
            0 => Err(self.damaged("the segment ends before the bytes to read")),
            left => Ok(left),
        }
    }

    async fn read(&mut self, left: u64) -> Result<ReadBuffer, CleanerError> {
        let (read, step) = match self.ahead.take() {
            Some((task, step)) => (task.await, step),
            None => {
                let step = self.step(left);
                (self.file.read_at(self.position, step).await, step)
            }
        };
        self.check(read, step)
    }

    fn check(
        &self,
        read: std::io::Result<ReadBuffer>,
        expected: usize,
    ) -> Result<ReadBuffer, CleanerError> {
        let buffer = read.map_err(|error| match is_media_error(&error) {
            true => self.damaged(error),
            false => self.uncleanable(error),
        })?;
        if buffer.len() < expected {
            return Err(self.damaged(format!("the file ends after {} more bytes", buffer.len())));
        }
        Ok(buffer)
    }

    /// The size of a batch that does not fit one read.
    fn first_size(&self, buffer: &[u8], left: u64) -> Result<usize, CleanerError> {
        let size = batch_size(buffer).ok_or_else(|| self.damaged("not a record batch"))?;
        if size as u64 > left {
            return Err(self.damaged("a batch runs beyond the end of the segment"));
        }
        if size > max_stored_bytes(&self.compaction.resources.memory) {
            return Err(self.uncleanable(format!(
                "a batch of {size} bytes is more than a quarter of the shard's memory"
            )));
        }
        Ok(size)
    }

    fn read_ahead(&mut self) {
        // A truncation may have removed bytes that were already read.
        let left = self.segment.size().saturating_sub(self.position);
        if left == 0 {
            return;
        }
        let step = self.step(left);
        let (file, position) = (self.file.clone(), self.position);
        let task = spawn(async move { file.read_at(position, step).await });
        self.ahead = Some((task, step));
    }

    /// The size of the next read when `left` bytes remain.
    fn step(&self, left: u64) -> usize {
        self.compaction
            .step_bytes()
            .min(usize::try_from(left).unwrap_or(usize::MAX))
    }

    fn damaged(&self, reason: impl ToString) -> CleanerError {
        CleanerError::damaged(self.segment.path(), self.position, reason)
    }

    fn uncleanable(&self, reason: impl ToString) -> CleanerError {
        CleanerError::uncleanable(self.segment.path(), self.position, reason)
    }
}

/// The batch size according to its length field.
fn batch_size(bytes: &[u8]) -> Option<usize> {
    let length: [u8; 4] = bytes.get(8..BATCH_PREFIX_BYTES)?.try_into().ok()?;
    let size = usize::try_from(i32::from_be_bytes(length)).ok()? + BATCH_PREFIX_BYTES;
    (size >= BATCH_HEADER_BYTES).then_some(size)
}

/// How many of these bytes are whole batches.
fn whole_batches(bytes: &[u8]) -> usize {
    let mut whole = 0;
    while let Some(size) = batch_size(&bytes[whole..])
        && size <= bytes.len() - whole
    {
        whole += size;
    }
    whole
}
