//! The codecs that `tools/fuzz` tests. Not used otherwise.

pub use crate::journal::format::{
    ENTRY_HEADER_BYTES, Entries, EntryKind, GROUP_HEADER_BYTES, GroupHeader,
};
pub use crate::journal::ring_scan::{ScannedRing, copies_in};
pub use crate::journal::scan_shard_journals;
pub use crate::producers::{example_producers_in_transactions, is_coherent};
pub use crate::segments::SegmentIndex;
pub use crate::transactions::Aborted;

pub mod checkpoint {
    pub use crate::checkpoint::format::{Checkpoint, MAGIC, has_wrong_format_number, other_format};
}

pub mod checksums {
    pub use crate::segments::checksums::{Checksums, MAGIC};
}

pub mod partial_blocks {
    pub use crate::journal::partial_blocks::{MAGIC, encode, read};
}
