//! Log segments, with their files, indexes and checksums.
//!
//! Also manages the shard's open files, cached indexes and file deletion. Does not know which
//! segments make up a log.

mod base_offsets;
mod batch_scan;
pub mod checksums;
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

pub use base_offsets::PieceOffsets;
pub use batch_scan::{ScanResult, ScanStart, Source, find_batch, walk, walk_with};
pub use checksums::Checksums;
pub use first_crc::FirstCrc;
pub use index::{OFFSET_ENTRY_BYTES, SegmentIndex, TIME_ENTRY_BYTES};
pub use known_places::BatchPlace;
use known_places::KnownPlaces;
pub use loaded_indexes::IndexCache;
pub use open_files::{FileGuard, OpenFiles};
pub(crate) use ranges::Consumed;
pub use ranges::{RangeClaim, RangeRead, SegmentRange, SegmentRanges};
pub use removal::{DELETED_SUFFIX, SegmentDeleter};
pub use segment::{
    MAX_SEGMENT_BYTES, SIDECAR_EXTENSIONS, Segment, base_offset_of, log_file_name, was_never_used,
};

use super::resources::Resources;

/// What the segments of a shard share.
pub struct Segments {
    pub open_files: Rc<OpenFiles>,
    pub indexes: IndexCache,
    pub(crate) known_places: KnownPlaces,
    pub removal: Rc<SegmentDeleter>,
}

impl Segments {
    pub fn new(resources: &Rc<Resources>) -> Rc<Segments> {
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
