//! Entry points for the microbenchmarks in `benches/parts.rs`. Not used otherwise.

use corelog_protocol::{Offset, PartitionIndex, TopicId};
use corelog_runtime::AppendBuffer;
use corelog_types::TopicPartition;

use super::Generation;
use crate::journal::format::{EntryHeader, EntryKind};
use crate::journal::{GroupBuilder, GroupMetadata};
use crate::segments::SegmentIndex;

/// The sparse index of a segment of equal batches.
pub struct Index(SegmentIndex);

impl Index {
    /// `interval_bytes` is `index.interval.bytes`.
    pub fn new(batches: u32, batch_bytes: usize, records: u32, interval_bytes: u64) -> Self {
        let mut index = SegmentIndex::new(Offset::ZERO, interval_bytes);
        for batch in 0..batches {
            let last_offset =
                Offset::new(i64::from(batch) * i64::from(records) + i64::from(records) - 1);
            let position = u64::from(batch) * batch_bytes as u64;
            index.observe(position, batch_bytes, last_offset, i64::from(batch));
        }
        Self(index)
    }

    /// The file position at which a scan for `offset` starts.
    pub fn position_before(&self, offset: Offset) -> u64 {
        self.0.position_before(offset)
    }
}

/// Encodes journal groups repeatedly.
pub struct JournalGroup<'a> {
    builder: GroupBuilder<&'a [u8]>,
    stamp: GroupMetadata,
    out: AppendBuffer,
}

impl<'a> JournalGroup<'a> {
    pub fn new() -> Self {
        let generation = Generation { number: 1, salt: 7 };
        Self {
            builder: GroupBuilder::new(),
            stamp: GroupMetadata {
                shard: 0,
                generation,
                sequence: 1,
                flushed_sequence: 0,
                written_sequence: 0,
            },
            out: AppendBuffer::unpooled(1),
        }
    }

    /// Encodes the appends, each to a partition of its own, and returns the group's bytes.
    pub fn encode(&mut self, appends: &[&'a [u8]]) -> &[u8] {
        for (partition, append) in (0..).zip(appends) {
            let id = TopicPartition {
                topic_id: TopicId::from_bytes([7; 16]),
                partition: PartitionIndex::new(partition),
            };
            let header = EntryHeader {
                length: u32::try_from(append.len()).expect("an append is shorter than 4 GiB"),
                ..EntryHeader::of(EntryKind::Append, id)
            };
            self.builder.push(header, [*append]);
        }
        self.out = AppendBuffer::unpooled(self.builder.encoded_bytes());
        self.builder.encode(&self.stamp, &mut self.out);
        self.out.as_slice()
    }
}

impl Default for JournalGroup<'_> {
    fn default() -> Self {
        Self::new()
    }
}
