//! Reads a log's segment files with direct I/O, through the shard's cache: the search, read-ahead
//! and validation of batches. A log serves what its in-memory tail holds without this module.

mod base_offsets;
mod buffer_chain;
mod from_segments;
mod loading;
mod read_ahead;
mod search;
mod span;

use corelog_protocol::Offset;
use corelog_runtime::{Instant, ReadBuffer};
use futures_util::future::LocalBoxFuture;

use super::PartitionLog;
use crate::ReadError;
use crate::segments::BatchPlace;
pub(super) use read_ahead::ReadAheads;

/// One read of a log's segment files. Its futures are boxed, so that they do not enlarge a read of
/// the tail.
pub(crate) struct DiskRead<'a> {
    log: &'a PartitionLog,
    purpose: ReadPurpose,
}

impl<'a> DiskRead<'a> {
    pub(crate) fn new(log: &'a PartitionLog, purpose: ReadPurpose) -> Self {
        Self { log, purpose }
    }

    /// The whole batches of one direct read of at most `window` bytes, or of what is cached.
    pub(crate) fn batches(
        self,
        bounds: &'a Bounds,
        window: usize,
    ) -> LocalBoxFuture<'a, Result<SegmentRead, ReadError>> {
        Box::pin(async move { self.read_segment(bounds, window).await })
    }

    /// Finds the batch on disk that holds `offset`, or the first one after it.
    pub(crate) fn place_of(
        self,
        offset: Offset,
    ) -> LocalBoxFuture<'a, Result<BatchPlace, ReadError>> {
        Box::pin(async move {
            if self.purpose != ReadPurpose::Consumer {
                return self.place_in_file(offset).await;
            }
            let places = &self.log.shard_segments.known_places;
            let truncations = self.log.state().truncations();
            if let Some(place) = places.get(self.log.state().segments(), offset, truncations) {
                return Ok(place);
            }
            let place = self.place_in_file(offset).await?;
            places.insert(offset, truncations, &place);
            Ok(place)
        })
    }
}

/// What is left to be read.
pub(crate) struct Bounds {
    pub(crate) from: Offset,
    pub(crate) until: Offset,
    pub(crate) max_bytes: usize,
    /// The most memory that the whole result may pin, unless it is a single batch.
    pub(crate) max_held: usize,
    /// Nothing was read yet, and the next batch may exceed `max_bytes`.
    pub(crate) is_first: bool,
    /// The reader holds no memory, of this partition or another.
    pub(crate) may_wait: bool,
    pub(crate) memory_deadline: Option<Instant>,
}

/// Whom a read of segments serves, which decides how it uses the cache and what it checks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadPurpose {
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
pub(crate) enum SegmentRead {
    /// Whole batches.
    Batches(Vec<ReadBuffer>, ValidBatches),
    /// The offset is in a gap. Continue at the given offset.
    Gap(Offset),
    /// Nothing can be returned within the read's limits.
    Nothing,
}

/// The whole batches at the start of what was read.
pub(crate) struct ValidBatches {
    pub(crate) bytes: usize,
    /// The part of `bytes` that an earlier read has brought from the disk and checked.
    pub(crate) cached_bytes: usize,
    pub(crate) next_offset: Offset,
    pub(crate) has_empty_batch: bool,
}

impl PartitionLog {
    /// See [`DiskRead::place_of`]. It reads the disk, whatever is cached.
    pub(crate) async fn place_in_file(&self, offset: Offset) -> Result<BatchPlace, ReadError> {
        DiskRead::new(self, ReadPurpose::Repair)
            .place_of(offset)
            .await
    }
}
