//! Reads batches for another replica's repair from a replica that was itself found corrupt: one in
//! quarantine, or one that is not opened and waits for its move there.
//!
//! Only the segment files are used, and nothing is written. What was committed, compacted or aborted
//! is not known here, so these batches can only make a patch that is identical to what was written.

use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use corelog_log_scheduler::{IoClass, IoKind};
use corelog_protocol::Offset;
use corelog_protocol::record::{BATCH_HEADER_BYTES, BatchHeader, BatchView};
use corelog_runtime::{BLOCK, File, OpenMode, ReadBuffer, is_media_error};
use corelog_types::TopicPartition;
use zerocopy::FromBytes;

use super::reader::failed;
use super::scan::{MAGIC, MAGIC_AT};
use super::source::READ_BYTES;
use super::{PATCH_MEMORY_SHARE, RepairBatches, RepairError};
use crate::partition::directory::owner_of;
use crate::resources::Resources;
use crate::segments::{base_offset_of, log_file_name};

/// Returns `None` if the replica in `dir` has no intact batch at `offsets.start`.
pub(crate) async fn read_damaged(
    resources: &Resources,
    id: TopicPartition,
    dir: &Path,
    offsets: &Range<Offset>,
) -> Result<Option<RepairBatches>, RepairError> {
    let storage = &resources.storage;
    // A deleted topic of the same name had the same offsets and epochs.
    if owner_of(storage, dir).await.ok().flatten() != Some(id.topic_id.to_string()) {
        return Ok(None);
    }
    let entries = storage.list(dir).await.map_err(|it| failed(dir, it))?;
    let segments = entries.iter();
    let segments = segments.filter_map(|it| Some((base_offset_of(&it.name)?, it.len)));
    let segments: Vec<(Offset, u64)> = segments.collect();
    let (earlier, later) = segments.split_at(segments.partition_point(|it| it.0 <= offsets.start));
    let Some(&(base, size)) = earlier.last() else {
        return Ok(None);
    };
    let path = dir.join(log_file_name(base));
    let file = storage.open(&path, OpenMode::Read).await;
    let file = file.map_err(|it| failed(&path, it))?;
    let mut segment = DamagedSegment {
        resources,
        file: &file,
        size,
        base,
        next_base: later.first().map(|it| it.0),
        step: resources.disk.step(resources.options.read_bytes),
        window: None,
    };
    let found = segment.read(offsets).await;
    drop(segment);
    file.close().await.map_err(|it| failed(&path, it))?;
    found
}

/// A segment file of which any part may be corrupt.
struct DamagedSegment<'a> {
    resources: &'a Resources,
    file: &'a File,
    size: u64,
    base: Offset,
    next_base: Option<Offset>,
    /// The size of a read. It is one block once a read has failed.
    step: usize,
    /// The last read, and its position.
    window: Option<(u64, ReadBuffer)>,
}

/// A batch with the right CRC, which does not cover its base offset.
struct IntactBatch {
    bytes: Range<u64>,
    offsets: Range<Offset>,
}

impl DamagedSegment<'_> {
    /// Reads from the batch that holds `offsets.start`, up to the first corruption.
    async fn read(
        &mut self,
        offsets: &Range<Offset>,
    ) -> Result<Option<RepairBatches>, RepairError> {
        let start = self.position_before(offsets.start).await?;
        // Where the last batch with a credible base offset ends.
        let (mut position, mut end) = (start, self.base);
        let (mut wanted, mut next_offset) = (None::<Range<u64>>, offsets.start);
        let mut next = self.next_intact(start).await?;
        while let Some(batch) = next.take() {
            next = self.next_intact(batch.bytes.end).await?;
            // A base offset after a gap counts only if what follows agrees with it.
            let limit = next.as_ref().map(|it| it.offsets.start).or(self.next_base);
            let fits_gap = batch.offsets.start > end && limit >= Some(batch.offsets.end);
            if batch.offsets.start != end && !fits_gap {
                continue;
            }
            let follows_corruption = batch.bytes.start != position;
            (position, end) = (batch.bytes.end, batch.offsets.end);
            if end <= offsets.start {
                continue;
            }
            if follows_corruption && (wanted.is_some() || batch.offsets.start > offsets.start) {
                break;
            }
            if batch.offsets.start >= offsets.end {
                next_offset = batch.offsets.start;
                break;
            }
            let from = wanted.map_or(batch.bytes.start, |it| it.start);
            (wanted, next_offset) = (Some(from..position), end);
            if end >= offsets.end || position - from >= READ_BYTES as u64 {
                break;
            }
        }
        let wanted = wanted.unwrap_or_default();
        let length = (wanted.end - wanted.start) as usize;
        let batches = self.bytes_at(wanted.start, length).await?.get(..length);
        let batches = batches.filter(|_| next_offset > offsets.start);
        Ok(batches.map(|batches| RepairBatches {
            from: offsets.start,
            next_offset,
            batches: Bytes::copy_from_slice(batches),
            end_offset: next_offset,
            dropped_tombstones_end: Offset::MAX,
            first_dirty: Offset::ZERO,
            aborted: None,
            are_offsets_in_doubt: true,
        }))
    }

    /// The start of a batch shortly before `offset`, by binary search: the index may be wrong or
    /// missing, and the caller would not wait for a scan of the whole file.
    async fn position_before(&mut self, offset: Offset) -> Result<u64, RepairError> {
        let (mut low, mut high) = (0, self.size);
        while low + (self.step as u64) < high {
            let middle = low.midpoint(high);
            // Two batches must agree, because the base offset of one may be corrupt.
            let is_before = |it: &IntactBatch| it.offsets.end <= offset;
            if let Some(first) = self.next_intact(middle).await?.filter(is_before)
                && let Some(second) = self.next_intact(first.bytes.end).await?
                && is_before(&second)
            {
                low = first.bytes.start;
            } else {
                high = middle;
            }
        }
        Ok(low)
    }

    /// Searches from `position` on, as far as a patch could reach.
    async fn next_intact(&mut self, mut position: u64) -> Result<Option<IntactBatch>, RepairError> {
        let limit = self.size.min(position + self.max_batch_bytes() as u64);
        while position < limit {
            let bytes = self.bytes_at(position, BATCH_HEADER_BYTES).await?;
            let Some(magics) = bytes.get(MAGIC_AT..) else {
                position = (position + 1).next_multiple_of(BLOCK as u64);
                continue;
            };
            let skipped = magics.iter().take_while(|byte| **byte != MAGIC).count();
            if skipped == 0
                && let Some(batch) = self.batch_at(position).await?
            {
                return Ok(Some(batch));
            }
            position += skipped.max(1) as u64;
        }
        Ok(None)
    }

    async fn batch_at(&mut self, position: u64) -> Result<Option<IntactBatch>, RepairError> {
        let available = self.max_batch_bytes().min((self.size - position) as usize);
        let header =
            BatchHeader::ref_from_prefix(self.bytes_at(position, BATCH_HEADER_BYTES).await?);
        let Some(size) = header.ok().and_then(|(it, _)| it.check(available).ok()) else {
            return Ok(None);
        };
        let batch = BatchView::parse(self.bytes_at(position, size).await?).ok();
        let batch = batch.filter(|(it, _)| it.verify_crc().is_ok());
        Ok(batch.map(|(it, _)| IntactBatch {
            bytes: position..position + size as u64,
            offsets: it.base_offset()..it.next_offset(),
        }))
    }

    fn max_batch_bytes(&self) -> usize {
        self.resources.memory.reads.budget() / PATCH_MEMORY_SHARE
    }

    /// At least `least` bytes from `position` on, or none if the file lacks them or they cannot be
    /// read.
    async fn bytes_at(&mut self, position: u64, least: usize) -> Result<&[u8], RepairError> {
        let holds = |(start, buffer): &(u64, ReadBuffer)| {
            *start <= position && position + least as u64 <= start + buffer.len() as u64
        };
        if !self.window.as_ref().is_some_and(holds) {
            self.window = None;
            let read = self.read_at(position, least).await?;
            self.window = read.map(|buffer| (position, buffer)).filter(holds);
        }
        Ok(match &self.window {
            Some((start, buffer)) => &buffer[(position - start) as usize..],
            None => &[],
        })
    }

    async fn read_at(
        &mut self,
        position: u64,
        least: usize,
    ) -> Result<Option<ReadBuffer>, RepairError> {
        let (resources, disk) = (self.resources, &self.resources.disk);
        let is_over = || resources.lifecycle.is_closing() || resources.lifecycle.is_stopped();
        while least > 0 && position + least as u64 <= self.size {
            let end = position + least.max(self.step.saturating_sub(BLOCK)) as u64;
            let length = end.next_multiple_of(BLOCK as u64).min(self.size) - position;
            disk.admit(IoClass::Replication, length, 0.0, is_over).await;
            if is_over() {
                return Err(RepairError::Interrupted);
            }
            let charge = resources.memory.charge_read(length as usize).await;
            let read = self.file.read_at(position, length as usize);
            match disk.run(IoKind::Read, length, read).await {
                Ok(buffer) => return Ok(Some(buffer.with_charge(charge))),
                Err(error) if !is_media_error(&error) => {
                    return Err(failed(self.file.path(), error));
                }
                Err(_) if self.step == BLOCK => break,
                Err(_) => self.step = BLOCK,
            }
        }
        Ok(None)
    }
}
