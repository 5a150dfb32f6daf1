//! Transaction index entries in Kafka's `.txnindex` format. See `broker/docs/on_disk_format.md`.

use corelog_protocol::{Offset, ProducerId};
use crc32c::crc32c_append;

/// The extension of a transaction index file.
pub const EXTENSION: &str = "txnindex";
/// A version, which is 0, and four numbers.
pub(crate) const ENTRY_BYTES: usize = 34;

/// An aborted transaction: one entry of a transaction index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Aborted {
    /// The transaction's producer.
    pub producer_id: ProducerId,
    /// The offset of its first batch.
    pub first_offset: Offset,
    /// The offset of its abort marker.
    pub last_offset: Offset,
    /// No transaction that ends later begins below this.
    pub last_stable_offset: Offset,
}

impl Aborted {
    /// Encodes the entry.
    pub fn encode(&self) -> [u8; ENTRY_BYTES] {
        let numbers = [
            self.producer_id.get(),
            self.first_offset.get(),
            self.last_offset.get(),
            self.last_stable_offset.get(),
        ];
        let mut bytes = [0; ENTRY_BYTES];
        bytes[2..].copy_from_slice(numbers.map(i64::to_be_bytes).as_flattened());
        bytes
    }

    /// `None` for another version, and for a negative number.
    #[doc(hidden)]
    pub fn decode(bytes: &[u8; ENTRY_BYTES]) -> Option<Aborted> {
        let (numbers, _) = bytes.strip_prefix(&[0, 0])?.as_chunks::<8>();
        let number = |index: usize| i64::from_be_bytes(numbers[index]);
        Some(Aborted {
            producer_id: ProducerId::from_sentinel(number(0))?,
            first_offset: Offset::from_sentinel(number(1))?,
            last_offset: Offset::from_sentinel(number(2))?,
            last_stable_offset: Offset::from_sentinel(number(3))?,
        })
    }
}

/// A checkpoint's summary of a transaction index: enough to validate the file, to tell which reads
/// need it, and to rebuild it. The default describes an empty index.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Summary {
    /// The number of entries.
    pub entries: u32,
    /// CRC-32C of their bytes.
    pub crc: u32,
    /// No transaction that was open at one of its markers begins below this.
    pub since: Offset,
    /// The offset of the last marker.
    pub last_offset: Offset,
}

impl Summary {
    /// Summarizes these entries.
    pub fn of(entries: &[Aborted]) -> Summary {
        let mut summary = Summary::default();
        entries.iter().for_each(|aborted| summary.push(aborted));
        summary
    }

    /// Adds the next entry.
    #[doc(hidden)]
    pub fn push(&mut self, aborted: &Aborted) {
        if self.entries == 0 {
            self.since = aborted.first_offset.min(aborted.last_stable_offset);
        }
        self.entries += 1;
        self.crc = crc32c_append(self.crc, &aborted.encode());
        self.last_offset = aborted.last_offset;
    }

    /// Bytes of its entries.
    #[doc(hidden)]
    pub fn bytes(&self) -> u64 {
        u64::from(self.entries) * ENTRY_BYTES as u64
    }

    /// Decodes `bytes` if their length and CRC match this summary.
    pub(crate) fn entries_in(&self, bytes: &[u8]) -> Option<Vec<Aborted>> {
        if bytes.len() as u64 != self.bytes() || crc32c::crc32c(bytes) != self.crc {
            return None;
        }
        let (entries, _) = bytes.as_chunks::<ENTRY_BYTES>();
        entries.iter().map(Aborted::decode).collect()
    }
}
