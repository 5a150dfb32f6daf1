//! Computes the CRC of the body of a journal write (a group) while it is encoded, mostly from the
//! CRCs of its batches.
//!
//! Only headers, small batches and split batches are read again. If faulty memory changes another
//! batch after its validation, recovery therefore finds the group corrupt.

use corelog_protocol::record::{BatchHeader, CRC_COVERS_FROM};
use corelog_runtime::{crc32c_append, crc32c_join};
use zerocopy::FromBytes;

use super::format::ENTRY_HEADER_BYTES;
use crate::canary::{Canary, is_planted};

/// Checksumming a shorter batch again takes no longer than using its CRC. Only on x86-64 are CRCs
/// joined by the CPU's own multiplication.
pub(super) const MIN_JOINED_BATCH: u32 = match cfg!(target_arch = "x86_64") {
    true => 512,
    false => 8 << 10,
};
/// A batch's length counts neither itself nor the base offset.
const UNCOUNTED_BYTES: usize = 12;

/// Continues `crc` over an entry whose carried bytes begin with a batch. The last batch may be
/// incomplete. The others were validated when they were appended.
#[inline]
pub(super) fn append_entry_of_batches(mut crc: u32, entry: &[u8]) -> u32 {
    let (mut checksummed, mut start) = (0, ENTRY_HEADER_BYTES);
    while let Ok((header, _)) = BatchHeader::ref_from_prefix(&entry[start..]) {
        let length = header.batch_length.get().cast_unsigned();
        let end = start + UNCOUNTED_BYTES + length as usize;
        if end > entry.len() {
            break;
        }
        if length >= MIN_JOINED_BATCH {
            let covered = start + CRC_COVERS_FROM;
            crc = crc32c_append(crc, &entry[checksummed..covered]);
            crc = crc32c_join(crc, header.crc.get(), (end - covered) as u32);
            checksummed = end;
        }
        start = end;
    }
    crc32c_append(crc, &entry[checksummed..])
}

/// Returns the `derived` CRC of a body. A debug build first compares it with the bytes, since only a
/// crash would otherwise reveal a batch that was appended with a wrong CRC.
#[inline]
pub(super) fn checked(derived: u32, body: &[u8]) -> u32 {
    // These corrupt batches, and other checks are to catch them.
    if is_planted(Canary::ChecksumNotChecked)
        || is_planted(Canary::PartialBlockNotCopied)
        || is_planted(Canary::AlignmentNotChecked)
    {
        return crc32c_append(0, body);
    }
    debug_assert_eq!(derived, crc32c_append(0, body), "each batch has its CRC");
    derived
}

#[cfg(test)]
mod tests {
    use corelog_protocol::record::BatchBuilder;
    use corelog_protocol::{Compression, Timestamp};

    use super::*;

    #[test]
    fn an_entry_has_the_checksum_of_its_bytes_wherever_it_ends() {
        let mut entry = vec![9; ENTRY_HEADER_BYTES];
        for length in [2_000, 1, 440, 460, 700, 30] {
            let mut batch = BatchBuilder::new(Compression::None, 4_096);
            let appended = batch.append(Timestamp::new(1), None, Some(&vec![7; length]), &[]);
            assert!(appended.is_ok());
            entry.extend_from_slice(&batch.finish(None));
        }
        for end in ENTRY_HEADER_BYTES..=entry.len() {
            let expected = crc32c::crc32c_append(5, &entry[..end]);
            assert_eq!(append_entry_of_batches(5, &entry[..end]), expected, "{end}");
        }
    }
}
