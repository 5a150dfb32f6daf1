//! What a log asks of the code that reads its segment files, which is in `disk_read`.

use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_runtime::{Instant, ReadBuffer};
use futures_util::future::LocalBoxFuture;

use super::PartitionLog;
use crate::ReadError;
use crate::segments::Segment;

/// Reads and validates batches from one log's segment files, and keeps its readers' positions.
pub trait SegmentReader {
    /// The whole batches of one direct read of at most `window` bytes, or of what is cached.
    fn read<'a>(
        &'a self,
        log: &'a PartitionLog,
        bounds: &'a Bounds,
        window: usize,
        purpose: ReadPurpose,
    ) -> LocalBoxFuture<'a, Result<SegmentRead, ReadError>>;

    /// Finds the batch on disk that holds `offset`, or the first one after it.
    fn place_in_file<'a>(
        &'a self,
        log: &'a PartitionLog,
        offset: Offset,
        purpose: ReadPurpose,
    ) -> LocalBoxFuture<'a, Result<BatchPlace, ReadError>>;

    /// Discards all reader positions, and their claims on cached ranges.
    fn forget_read_aheads(&self);

    /// Discards the positions and claims of readers that have stayed away for too long.
    fn drop_expired_read_aheads(&self);
}

/// The segment, position and base offset of a batch.
pub type BatchPlace = (Rc<Segment>, u64, Offset);

/// What is left to be read.
pub struct Bounds {
    pub from: Offset,
    pub until: Offset,
    pub max_bytes: usize,
    /// The most memory that the whole result may pin, unless it is a single batch.
    pub max_held: usize,
    /// Nothing was read yet, and the next batch may exceed `max_bytes`.
    pub is_first: bool,
    /// The reader holds no memory, of this partition or another.
    pub may_wait: bool,
    pub memory_deadline: Option<Instant>,
}

/// Whom a read of segments serves, which decides how it uses the cache and what it checks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ReadPurpose {
    /// What it reads stays cached, and a cached batch's CRC is checked once.
    Consumer,
    /// Replication, an upload or a search. It shares the cache, but leaves nothing there. It checks
    /// every CRC, so that no fault of the memory reaches another copy.
    Broker,
    /// It reads the disk, whatever is cached. Beside a gap, it compares a base offset only with those
    /// of the adjacent batches, and not with the segment's checksums.
    Repair,
}

/// The result of reading one segment.
pub enum SegmentRead {
    /// Whole batches.
    Batches(Vec<ReadBuffer>, ValidBatches),
    /// The offset is in a gap. Continue at the given offset.
    Gap(Offset),
    /// Nothing can be returned within the read's limits.
    Nothing,
}

/// The whole batches at the start of what was read.
pub struct ValidBatches {
    pub bytes: usize,
    /// The part of `bytes` that an earlier read has brought from the disk and checked.
    pub cached_bytes: usize,
    pub next_offset: Offset,
    pub has_empty_batch: bool,
}

impl PartitionLog {
    /// See [`SegmentReader::place_in_file`]. It reads the disk, whatever is cached.
    #[doc(hidden)]
    pub async fn place_in_file(&self, offset: Offset) -> Result<BatchPlace, ReadError> {
        self.segment_reader
            .place_in_file(self, offset, ReadPurpose::Repair)
            .await
    }
}
