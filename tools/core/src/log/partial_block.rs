//! A log's partial block: the bytes of the active segment after the last multiple of 4,096. The
//! checkpoint stores their CRC.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use corelog_log::inspect::{BLOCK, PartitionPlace};

/// Where the partial block lies in a segment of `length` bytes.
pub(crate) fn range(length: u64) -> Range<u64> {
    length - length % BLOCK as u64..length
}

/// The CRC of the partial block of a segment of `length` bytes; 0 if that ends with a whole block.
pub(crate) fn crc(segment: &Path, length: u64) -> io::Result<u32> {
    let mut bytes = vec![0; size(length)];
    if !bytes.is_empty() {
        File::open(segment)?.read_exact_at(&mut bytes, range(length).start)?;
    }
    Ok(crc32c::crc32c(&bytes))
}

/// Whether `saved` begins with the partial block that the checkpoint names.
pub(crate) fn is_copy(saved: &[u8], place: &PartitionPlace) -> bool {
    let block = saved.get(..size(place.position));
    block.is_some_and(|block| crc32c::crc32c(block) == place.block_crc)
}

fn size(length: u64) -> usize {
    usize::try_from(length % BLOCK as u64).expect("less than a block")
}
