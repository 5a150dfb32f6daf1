//! Finds the deliverable batches of a read, from their headers alone. No I/O.
//!
//! Share consumers get no list of aborted transactions, so the broker filters for them.

use std::mem::offset_of;
use std::ops::Range;

use corelog_collections::DynSort;
use corelog_coordinator::share::AcquiredRange;
use corelog_protocol::record::{Attributes, BATCH_HEADER_BYTES, BATCH_PREFIX_BYTES, BatchHeader};
use corelog_protocol::{Compression, Offset};
use corelog_replica::partition::{Fetched, FetchedData};

use super::request::AcquiredRecords;

pub(super) struct Batches {
    /// What the read covers, with the gaps that compaction has left.
    pub(super) offsets: Range<Offset>,
    /// The offsets of each batch that is no marker, is not aborted, and has records.
    pub(super) deliverable: Vec<Range<Offset>>,
    /// One for each of those.
    locations: Vec<Location>,
}

/// A batch within the data of a read.
pub(super) struct Location {
    pub(super) bytes: Range<usize>,
    pub(super) crc: u32,
    pub(super) is_compressed: bool,
}

/// What the last read has found. A log is read by bytes, but a share fetch asks for records.
#[derive(Clone, Copy)]
pub(super) struct ReadSizes {
    record_bytes: usize,
    batch_bytes: usize,
}

impl Default for ReadSizes {
    fn default() -> Self {
        Self {
            record_bytes: 1 << 10,
            batch_bytes: 256 << 10,
        }
    }
}

impl ReadSizes {
    /// With a margin, and room for a partly wanted batch at each end.
    pub(super) fn bytes_for(self, records: i64) -> usize {
        let record_bytes = self.record_bytes + self.record_bytes / 4;
        let bytes = record_bytes.saturating_mul(records.unsigned_abs() as usize);
        bytes.saturating_add(2 * self.batch_bytes)
    }
}

impl Batches {
    pub(super) fn of(from: Offset, fetched: &Fetched) -> Self {
        let mut batches = Self {
            offsets: from..from,
            deliverable: Vec::new(),
            locations: Vec::new(),
        };
        let mut aborted = Vec::from_iter(&fetched.aborted);
        aborted.dyn_sort_by_key(|it| it.first_offset);
        let mut aborted = aborted.into_iter().peekable();
        let (mut aborting_producers, mut position) = (Vec::new(), 0);
        for_each_header(&fetched.data, |header| {
            let (offsets, attributes) = (header.offsets(), header.attributes());
            position += header.batch_bytes();
            batches.offsets.end = offsets.end;
            while let Some(begun) = aborted.next_if(|it| it.first_offset < offsets.end) {
                aborting_producers.push(begun.producer_id.get());
            }
            let producer = header.producer_id();
            let is_aborted =
                attributes.is_transactional() && aborting_producers.contains(&producer);
            if attributes.is_control() {
                aborting_producers.retain(|it| *it != producer);
            } else if !is_aborted && header.has_records() {
                batches.deliverable.push(offsets);
                batches.locations.push(Location {
                    bytes: position - header.batch_bytes()..position,
                    crc: u32::from_be_bytes(header.field(offset_of!(BatchHeader, crc))),
                    is_compressed: attributes.compression() != Some(Compression::None),
                });
            }
        });
        if let FetchedData::Local(read) = &fetched.data {
            batches.offsets.end = batches.offsets.end.max(read.next_offset);
        }
        batches
    }

    /// The deliverable batches.
    pub(super) fn located(&self) -> impl Iterator<Item = (&Range<Offset>, &Location)> + Clone {
        self.deliverable.iter().zip(&self.locations)
    }

    pub(super) fn sizes(&self) -> Option<ReadSizes> {
        let bytes = self.locations.last()?.bytes.end;
        let records: i64 = self
            .deliverable
            .iter()
            .map(|it| it.end.distance_from(it.start))
            .sum();
        Some(ReadSizes {
            record_bytes: bytes.div_ceil(records.unsigned_abs() as usize),
            batch_bytes: bytes / self.deliverable.len(),
        })
    }

    /// Drops the batches after the one in which the acquired records `end`.
    pub(super) fn truncate_after(&self, end: Offset, data: &mut FetchedData) {
        let last = self.deliverable.partition_point(|it| it.end < end);
        data.truncate(self.locations[last].bytes.end, self.deliverable[last].end);
    }

    /// Ends a range with the batch in which it reaches `length`, as Kafka does for `BatchSize`.
    pub(super) fn split_ranges(
        &self,
        ranges: &[AcquiredRange],
        length: i64,
    ) -> Vec<AcquiredRecords> {
        let mut split = Vec::with_capacity(ranges.len());
        for range in ranges {
            let mut rest = range.offsets.clone();
            while !rest.is_empty() {
                let last = self
                    .deliverable
                    .partition_point(|it| it.end.get() - rest.start.get() < length);
                let end = self
                    .deliverable
                    .get(last)
                    .map_or(rest.end, |it| it.end.min(rest.end));
                split.push(AcquiredRecords {
                    first_offset: rest.start,
                    last_offset: Offset::new(end.get() - 1),
                    delivery_count: range.delivery_count,
                });
                rest.start = end;
            }
        }
        split
    }
}

/// A copy of a header, which may span slices. The read has checked it.
struct Header([u8; BATCH_HEADER_BYTES]);

impl Header {
    fn field<const N: usize>(&self, position: usize) -> [u8; N] {
        *self.0[position..]
            .first_chunk()
            .expect("it is in the header")
    }

    fn offsets(&self) -> Range<Offset> {
        let base = i64::from_be_bytes(self.field(offset_of!(BatchHeader, base_offset)));
        let delta = i32::from_be_bytes(self.field(offset_of!(BatchHeader, last_offset_delta)));
        Offset::new(base)..Offset::new(base + i64::from(delta) + 1)
    }

    fn batch_bytes(&self) -> usize {
        let length = u32::from_be_bytes(self.field(offset_of!(BatchHeader, batch_length)));
        BATCH_PREFIX_BYTES + length as usize
    }

    fn attributes(&self) -> Attributes {
        let bits = self.field(offset_of!(BatchHeader, attributes));
        Attributes::from_bits(i16::from_be_bytes(bits))
    }

    fn producer_id(&self) -> i64 {
        i64::from_be_bytes(self.field(offset_of!(BatchHeader, producer_id)))
    }

    fn has_records(&self) -> bool {
        i32::from_be_bytes(self.field(offset_of!(BatchHeader, records_count))) > 0
    }
}

fn for_each_header(data: &FetchedData, mut visit: impl FnMut(&Header)) {
    let mut header = Header([0; BATCH_HEADER_BYTES]);
    let (mut filled, mut records_left) = (0, 0);
    for mut slice in data.slices() {
        while records_left < slice.len() {
            slice = &slice[std::mem::take(&mut records_left)..];
            let (part, rest) = slice.split_at(slice.len().min(BATCH_HEADER_BYTES - filled));
            header.0[filled..][..part.len()].copy_from_slice(part);
            (filled, slice) = (filled + part.len(), rest);
            if filled == BATCH_HEADER_BYTES {
                visit(&header);
                (filled, records_left) = (0, header.batch_bytes() - BATCH_HEADER_BYTES);
            }
        }
        records_left -= slice.len();
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use corelog_protocol::ProducerId;
    use corelog_protocol::native::AbortedTransaction;
    use corelog_replica::partition::{CopiedData, SharedRecords};

    use super::*;

    /// Covers two offsets. The fields that are not read are 0xFF.
    fn batch(base_offset: i64, attributes: Attributes, producer: i64, records: i32) -> Vec<u8> {
        let mut bytes = vec![0xFF; 70];
        bytes[..8].copy_from_slice(&base_offset.to_be_bytes());
        bytes[8..12].copy_from_slice(&58_i32.to_be_bytes());
        bytes[21..23].copy_from_slice(&attributes.bits().to_be_bytes());
        bytes[23..27].copy_from_slice(&1_i32.to_be_bytes());
        bytes[43..51].copy_from_slice(&producer.to_be_bytes());
        bytes[57..61].copy_from_slice(&records.to_be_bytes());
        bytes
    }

    #[test]
    fn markers_and_aborted_or_empty_batches_are_left_out_wherever_the_slices_end() {
        let data = Attributes::from_bits(0).with_transactional(true);
        let log = [
            batch(10, data, 1, 2),
            batch(12, data, 2, 2),
            batch(14, data.with_control(true), 1, 1),
            batch(16, data, 1, 2),
            batch(18, data.with_control(true), 1, 1),
            batch(30, data, 1, 2),
            batch(32, data, 2, 0),
        ]
        .concat();
        let aborted = [30, 4].map(|first| AbortedTransaction {
            producer_id: ProducerId::new(1),
            first_offset: Offset::new(first),
        });
        let range = |start, end| Offset::new(start)..Offset::new(end);
        for size in 1..=log.len() {
            let slices = log.chunks(size).map(Bytes::copy_from_slice).collect();
            let records = SharedRecords::Slices {
                slices,
                held_bytes: 0,
            };
            let mut fetched = Fetched {
                data: FetchedData::Forwarded(CopiedData::shared(records, Default::default(), None)),
                diverging_epoch: None,
                aborted: aborted.to_vec(),
            };
            let batches = Batches::of(Offset::new(8), &fetched);
            assert_eq!(batches.offsets, range(8, 34));
            assert_eq!(batches.deliverable, [range(12, 14), range(16, 18)]);
            batches.truncate_after(Offset::new(14), &mut fetched.data);
            assert_eq!(Vec::from_iter(fetched.data.slices()).concat(), log[..140]);
        }
    }
}
