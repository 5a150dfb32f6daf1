//! Log segments, with their files, indexes and checksums.
//!
//! Also manages the shard's open files, cached indexes and file deletion. Does not know which
//! segments make up a log.

mod base_offsets;
mod batch_scan;
pub(crate) mod checksums;
mod evictions;
mod first_crc;
mod index;
mod known_places;
mod loaded_indexes;
mod open_files;
mod ranges;
mod removal;
mod segment;
mod write_times;

use std::rc::Rc;

pub(crate) use base_offsets::PieceOffsets;
pub(crate) use batch_scan::{ScanResult, ScanStart, Source, find_batch, walk, walk_with};
pub(crate) use checksums::Checksums;
pub(crate) use first_crc::FirstCrc;
pub use index::SegmentIndex;
pub(crate) use index::{OFFSET_ENTRY_BYTES, TIME_ENTRY_BYTES};
pub(crate) use known_places::BatchPlace;
use known_places::KnownPlaces;
pub(crate) use loaded_indexes::IndexCache;
pub(crate) use open_files::{FileGuard, OpenFiles};
pub(crate) use ranges::{Consumed, RangeClaim, RangeRead, SegmentRange, SegmentRanges};
pub(crate) use removal::{DELETED_SUFFIX, SegmentDeleter};
pub(crate) use segment::{MAX_SEGMENT_BYTES, Segment, was_never_used};
pub use segment::{SIDECAR_EXTENSIONS, base_offset_of, log_file_name};

use super::resources::Resources;

/// What the segments of a shard share.
pub(crate) struct Segments {
    pub(crate) open_files: Rc<OpenFiles>,
    pub(crate) indexes: IndexCache,
    pub(crate) known_places: KnownPlaces,
    pub(crate) removal: Rc<SegmentDeleter>,
}

impl Segments {
    pub(crate) fn new(resources: &Rc<Resources>) -> Rc<Segments> {
        let options = &resources.options;
        let open_files = OpenFiles::new(options.open_files);
        let unused = Rc::clone(&open_files);
        resources
            .storage
            .wait_for_descriptors(move || unused.take_unused_files());
        Rc::new(Segments {
            open_files,
            indexes: IndexCache::new(&resources.storage, options.index_bytes),
            known_places: KnownPlaces::default(),
            removal: Rc::new(SegmentDeleter::new(resources)),
        })
    }
}
