//! The CRC-32C of stamps.
//!
//! Consecutive stamps mostly differ only in the low byte of the sequence. A CRC is linear, so a table
//! gives that byte's part, and the rest is computed only when it changes.

use std::array;
use std::sync::LazyLock;

/// The sequence, the due time in nanoseconds, and the producer.
pub(super) type StampFields = (u64, u64, u32);

static OF_LOW_BYTE: LazyLock<[u32; 256]> =
    LazyLock::new(|| array::from_fn(|byte| crc((byte as u64, 0, 0)) ^ crc((0, 0, 0))));

#[derive(Clone)]
pub(super) struct StampCrcs {
    of_low_byte: &'static [u32; 256],
    /// The last stamp without its low byte, and the CRC of that.
    last: (StampFields, u32),
}

impl StampCrcs {
    #[inline]
    pub(super) fn new() -> Self {
        Self {
            of_low_byte: &OF_LOW_BYTE,
            // The low byte makes this differ from every stamp.
            last: ((1, 0, 0), 0),
        }
    }

    #[inline]
    pub(super) fn of(&mut self, (sequence, due, producer): StampFields) -> u32 {
        let rest = (sequence & !0xff, due, producer);
        if rest != self.last.0 {
            self.last = (rest, crc(rest));
        }
        self.last.1 ^ self.of_low_byte[(sequence & 0xff) as usize]
    }
}

#[inline(never)]
fn crc((sequence, due, producer): StampFields) -> u32 {
    let words = [sequence, due, producer.into()].map(u64::to_le_bytes);
    crc32c::crc32c(&words.as_flattened()[..20])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_gives_the_crc_of_the_whole_stamp() {
        let mut crcs = StampCrcs::new();
        for sequence in (0..1_000).chain([1, u64::MAX, 0]) {
            let stamp = (sequence, sequence / 64, (sequence / 300) as u32);
            assert_eq!(crcs.of(stamp), crc(stamp), "{stamp:?}");
        }
    }
}
