//! How a compaction divides the shard's pool. A larger batch makes its log uncleanable.
//!
//! All parts must fit into the pool together. Otherwise a compaction could be aborted for lack of
//! memory at every attempt.

use crate::resources::Memory;

// Each part may have the pool divided by its number.
const MAP: usize = 4;
const STORED: usize = 4;
const DECOMPRESSED: usize = 5;
const IO_BUFFER: usize = 64;

/// Two each to read, to write, and to copy the unchanged start of a segment.
const IO_BUFFERS: usize = 6;

const _: () = {
    let pool = 1 << 30;
    // The records are held twice: decompressed and filtered.
    let batch = pool / STORED + 2 * (pool / DECOMPRESSED);
    assert!(pool / MAP + batch + IO_BUFFERS * (pool / IO_BUFFER) < pool);
};

const LARGEST_DECOMPRESSED: usize = 64 << 20;

pub(super) fn max_map_bytes(memory: &Memory) -> usize {
    memory.compaction.budget() / MAP
}

pub(crate) fn max_stored_bytes(memory: &Memory) -> usize {
    memory.compaction.budget() / STORED
}

/// With the default pool, this is no less than what a produce may decompress to.
pub(crate) fn max_decompressed_bytes(memory: &Memory) -> usize {
    LARGEST_DECOMPRESSED.min(memory.compaction.budget() / DECOMPRESSED)
}

/// The size of one I/O buffer.
pub(super) fn max_io_bytes(memory: &Memory) -> usize {
    memory.compaction.budget() / IO_BUFFER
}
