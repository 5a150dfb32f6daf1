//! Searches for the next intact batch after corrupt bytes.
//!
//! No intact batch follows a torn write, which distinguishes it from corruption in the middle of a
//! log. The work is bounded, because every position could look like a batch header.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use corelog_protocol::Offset;
use corelog_protocol::record::{BATCH_HEADER_BYTES, BatchHeader};
use zerocopy::FromBytes;

use super::batch_stream::Batch;

const WINDOW_BYTES: usize = 4 << 20;
/// Maximum total bytes that one search checksums.
const LARGEST_EFFORT: u64 = 8 << 30;

/// What a search found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Search {
    /// A whole batch begins here.
    Batch(u64),
    /// There is none.
    Nothing,
    /// Too many positions look like a batch header.
    GaveUp,
}

/// Finds a batch whose base offset is at least `next_offset`.
pub(crate) fn find_batch(
    path: &Path,
    within: Range<u64>,
    next_offset: Offset,
) -> io::Result<Search> {
    let file = File::open(path)?;
    let mut window = vec![0; WINDOW_BYTES];
    let mut effort = 0;
    let mut start = within.start;
    while start + BATCH_HEADER_BYTES as u64 <= within.end {
        let read = file.read_at(&mut window, start)?;
        if read < BATCH_HEADER_BYTES {
            break;
        }
        let heads = read - BATCH_HEADER_BYTES + 1;
        // A killed broker leaves much space that it has allocated and not written.
        let candidates = if are_zeros(&window[..read]) { 0 } else { heads };
        for at in 0..candidates {
            let position = start + at as u64;
            let left = usize::try_from(within.end.saturating_sub(position)).unwrap_or(usize::MAX);
            let Some(size) = plausible(&window[at..read], left, next_offset) else {
                continue;
            };
            effort += size as u64;
            if effort > LARGEST_EFFORT {
                return Ok(Search::GaveUp);
            }
            if Batch::intact_at(&file, position..within.end)?.is_some() {
                return Ok(Search::Batch(position));
            }
        }
        start += heads as u64;
    }
    Ok(Search::Nothing)
}

/// Compares with memcmp. A loop over the bytes is slow at this crate's optimisation level.
pub(crate) fn are_zeros(bytes: &[u8]) -> bool {
    static ZEROS: [u8; 4096] = [0; _];
    bytes.chunks(ZEROS.len()).all(|it| ZEROS.starts_with(it))
}

/// Returns the size if `bytes` start with a plausible header of a later batch.
fn plausible(bytes: &[u8], left: usize, next_offset: Offset) -> Option<usize> {
    /// Attribute bits above bit 6 are unused.
    const UNUSED: i16 = !0x7f;
    let (header, _) = BatchHeader::ref_from_prefix(bytes).ok()?;
    let size = header.check(left).ok()?;
    let distance = header.base_offset.get().checked_sub(next_offset.get())?;
    let sane =
        header.attributes.get() & UNUSED == 0 && (0..=i64::from(i32::MAX)).contains(&distance);
    sane.then_some(size)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_protocol::record::BatchBuilder;
    use corelog_protocol::{Compression, Timestamp};

    use super::*;

    /// A batch of base offset 0 itself begins with 11 zeros.
    #[test]
    fn a_batch_behind_a_window_of_zeros_is_found() {
        let mut builder = BatchBuilder::new(Compression::None, 1024);
        let appended = builder.append(Timestamp::new(1), None, Some(b"value"), &[]);
        appended.unwrap();
        let batch = builder.finish(None);
        for zeros in [WINDOW_BYTES - 11, 2 * WINDOW_BYTES - BATCH_HEADER_BYTES] {
            let file = tempfile::NamedTempFile::new().unwrap();
            file.as_file().write_all_at(&batch, zeros as u64).unwrap();
            let whole = 0..(zeros + batch.len()) as u64;
            let found = find_batch(file.path(), whole, Offset::new(0)).unwrap();
            assert_eq!(found, Search::Batch(zeros as u64));
        }
    }
}
