//! The CRC of a segment's first batch, stored in the manifest. Batches do not identify their
//! partition, so only this detects another partition's segment with the same offsets.

use corelog_types::FieldReader;

use crate::canary::{Canary, is_planted};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FirstCrc {
    pub written: u32,
    /// The CRC after a pending compaction swap, otherwise equal to `written`. A crash may leave
    /// either file.
    pub cleaned: u32,
}

impl FirstCrc {
    pub(crate) fn of(crc: u32) -> Self {
        Self {
            written: crc,
            cleaned: crc,
        }
    }

    /// Checks the CRC of the intact batch at the start of the file.
    pub(crate) fn check(self, found: u32) -> Result<(), String> {
        if [self.written, self.cleaned].contains(&found) || is_planted(Canary::FirstCrcNotChecked) {
            return Ok(());
        }
        Err(format!(
            "the file holds batches of another log: its first batch has CRC {found:#010x}, and \
             {:#010x} was written",
            self.written
        ))
    }

    /// Zeros stand for an unknown CRC, so one segment in 2^32 goes unchecked.
    pub(crate) fn put(crc: Option<Self>, bytes: &mut Vec<u8>) {
        let Self { written, cleaned } = crc.unwrap_or(Self::of(0));
        bytes.extend_from_slice(&written.to_le_bytes());
        bytes.extend_from_slice(&cleaned.to_le_bytes());
    }

    /// Reads what [`FirstCrc::put`] wrote. The outer `None` means that the bytes end too early.
    pub(crate) fn take(fields: &mut FieldReader<'_>) -> Option<Option<Self>> {
        let crc = Self {
            written: fields.u32()?,
            cleaned: fields.u32()?,
        };
        Some((crc != Self::of(0)).then_some(crc))
    }
}
