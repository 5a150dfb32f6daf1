//! Reads a log's segment files with direct I/O, through the shard's cache: the search, read-ahead
//! and validation of batches.
//!
//! A log serves what its in-memory tail holds by itself, and calls this module for the rest, through
//! [`SegmentReader`].

mod base_offsets;
mod buffer_chain;
mod from_segments;
mod known_places;
mod loading;
mod read_ahead;
mod read_ahead_budget;
mod search;
mod span;

use std::rc::Rc;

use corelog_protocol::Offset;
use futures_util::future::LocalBoxFuture;
use known_places::KnownPlaces;
use read_ahead::ReadAheads;
use read_ahead_budget::ReadAheadBudget;

use crate::ReadError;
use crate::partition::{BatchPlace, Bounds, PartitionLog, ReadPurpose, SegmentRead, SegmentReader};
use crate::resources::Resources;

/// Makes the segment readers of a shard's logs, which share one budget for read-ahead.
pub struct SegmentReaders {
    places: Rc<KnownPlaces>,
    budget: Rc<ReadAheadBudget>,
}

impl SegmentReaders {
    pub fn new(resources: &Resources) -> Self {
        Self {
            places: Rc::default(),
            budget: ReadAheadBudget::new(resources.memory.reads.budget()),
        }
    }

    /// The reader for one more log.
    pub fn for_log(&self) -> Box<dyn SegmentReader> {
        Box::new(DiskReader {
            places: Rc::clone(&self.places),
            read_aheads: ReadAheads::default(),
            budget: Rc::clone(&self.budget),
        })
    }
}

struct DiskReader {
    places: Rc<KnownPlaces>,
    read_aheads: ReadAheads,
    budget: Rc<ReadAheadBudget>,
}

/// What one call of a [`DiskReader`] works with.
struct DiskRead<'a> {
    log: &'a PartitionLog,
    purpose: ReadPurpose,
    read_aheads: &'a ReadAheads,
    budget: &'a Rc<ReadAheadBudget>,
}

impl DiskReader {
    fn begin<'a>(&'a self, log: &'a PartitionLog, purpose: ReadPurpose) -> DiskRead<'a> {
        DiskRead {
            log,
            purpose,
            read_aheads: &self.read_aheads,
            budget: &self.budget,
        }
    }
}

impl SegmentReader for DiskReader {
    fn read<'a>(
        &'a self,
        log: &'a PartitionLog,
        bounds: &'a Bounds,
        window: usize,
        purpose: ReadPurpose,
    ) -> LocalBoxFuture<'a, Result<SegmentRead, ReadError>> {
        Box::pin(async move { self.begin(log, purpose).read_segment(bounds, window).await })
    }

    fn place_in_file<'a>(
        &'a self,
        log: &'a PartitionLog,
        offset: Offset,
        purpose: ReadPurpose,
    ) -> LocalBoxFuture<'a, Result<BatchPlace, ReadError>> {
        Box::pin(async move {
            let read = self.begin(log, purpose);
            let search = read.place_in_file(offset);
            match purpose == ReadPurpose::Consumer {
                true => self.places.get_or_search(log, offset, search).await,
                false => search.await,
            }
        })
    }

    fn forget_read_aheads(&self) {
        self.read_aheads.clear();
    }

    fn drop_expired_read_aheads(&self) {
        self.read_aheads.drop_expired();
    }
}
