//! What a log asks of the code that reads its segment files, which is in `corelog-log-reading`.

use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_runtime::{Instant, ReadBuffer};
use futures_util::future::LocalBoxFuture;

use super::PartitionLog;
use crate::ReadError;
use crate::segments::Segment;

/// Reads and validates batches from one log's segment files, and keeps its readers' positions.
pub trait SegmentReader {
    /// The whole batches of one direct read of at most `window` bytes, or of what was read ahead.
    fn read<'a>(
        &'a self,
        log: &'a PartitionLog,
        bounds: &'a Bounds,
        window: usize,
        check: OffsetCheck,
    ) -> LocalBoxFuture<'a, Result<SegmentRead, ReadError>>;

    /// Finds the batch on disk that holds `offset`, or the first one after it.
    fn place_in_file<'a>(
        &'a self,
        log: &'a PartitionLog,
        offset: Offset,
    ) -> LocalBoxFuture<'a, Result<BatchPlace, ReadError>>;

    /// Discards all reader positions and their buffers.
    fn forget_read_aheads(&self);

    /// Discards the positions and buffers of readers that have stayed away for too long.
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

/// What a read does with the base offset of a batch beside a gap.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum OffsetCheck {
    /// It compares the offset with the segment's checksums.
    Checksums,
    /// It only compares the offset with those of the adjacent batches.
    Neighbours,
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
    pub next_offset: Offset,
    pub has_empty_batch: bool,
}

impl PartitionLog {
    /// See [`SegmentReader::place_in_file`].
    #[doc(hidden)]
    pub async fn place_in_file(&self, offset: Offset) -> Result<BatchPlace, ReadError> {
        self.segment_reader.place_in_file(self, offset).await
    }
}
