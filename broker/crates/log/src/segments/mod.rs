//! Log segments, with their files, indexes and checksums.
//!
//! Also manages the shard's open files, cached indexes and file deletion. Does not know which
//! segments make up a log.

mod base_offsets;
mod batch_scan;
pub(crate) mod checksums;
mod first_crc;
mod index;
mod loaded_indexes;
mod open_files;
mod read_ahead;
mod read_ahead_budget;
mod removal;
mod segment;
mod write_times;

use std::rc::Rc;

pub(crate) use base_offsets::PieceOffsets;
pub(crate) use batch_scan::{ScanResult, ScanStart, Source, find_batch, walk, walk_with};
pub(crate) use checksums::Checksums;
pub(crate) use first_crc::FirstCrc;
pub(crate) use index::{OFFSET_ENTRY_BYTES, SegmentIndex, TIME_ENTRY_BYTES};
pub(crate) use loaded_indexes::IndexCache;
pub(crate) use open_files::{FileGuard, OpenFiles};
pub(crate) use read_ahead::{BufferChain, CATCH_UP_FACTOR, Demand, LogEnd, ReadAhead, ReadAheads};
use read_ahead_budget::ReadAheadBudget;
pub(crate) use removal::{DELETED_SUFFIX, SegmentDeleter};
pub use segment::base_offset_of;
pub(crate) use segment::{
    MAX_SEGMENT_BYTES, SIDECAR_EXTENSIONS, Segment, log_file_name, was_never_used,
};

use super::resources::Resources;

/// What the segments of a shard share.
pub(crate) struct Segments {
    pub(crate) open_files: Rc<OpenFiles>,
    pub(crate) indexes: IndexCache,
    pub(crate) read_ahead: Rc<ReadAheadBudget>,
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
            read_ahead: ReadAheadBudget::new(resources.memory.reads.budget()),
            removal: Rc::new(SegmentDeleter::new(resources)),
        })
    }
}
