//! The largest batches that compaction reads. A larger batch makes its log uncleanable.
//!
//! A compaction holds the offset map (a quarter of the pool), six I/O buffers (an eighth), a stored
//! batch and its filtered copy. With a compressed batch it also holds the decompressed records. All of
//! that fits, unless a compressed batch is larger than its records may be.

use crate::resources::Memory;

const LARGEST_DECOMPRESSED: usize = 64 << 20;

pub(crate) fn max_stored_bytes(memory: &Memory) -> usize {
    memory.compaction.budget() / 4
}

/// With the default pool, this is no less than what a produce may decompress to.
pub(crate) fn max_decompressed_bytes(memory: &Memory) -> usize {
    LARGEST_DECOMPRESSED.min(memory.compaction.budget() / 5)
}

/// The size of one I/O buffer.
pub(super) fn max_io_bytes(memory: &Memory) -> usize {
    memory.compaction.budget() / 48
}
