//! Decoders of the log's files, for offline tools.
//!
//! Nothing here does I/O. See `broker/docs/on_disk_format.md` for the formats.

mod manifests;
#[doc(hidden)]
pub mod startup;

use std::collections::BTreeMap;

use bytes::Bytes;
use corelog_collections::InsertAll;
use corelog_protocol::record::{BatchHeader, EndMarker};
use corelog_protocol::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence};
use corelog_types::TopicPartition;

use super::checkpoint::format as checkpoint;
use super::{PartitionStart, Suspect};
use crate::journal::{format, partial_blocks, ring_scan};
use crate::paths;
use crate::producers::{Producers, RebuiltProducers};
use crate::segments::{OFFSET_ENTRY_BYTES, SegmentIndex, TIME_ENTRY_BYTES};
use crate::transactions::ENTRY_BYTES;

pub use crate::journal::format::{ENTRY_HEADER_BYTES, GROUP_HEADER_BYTES};
pub use crate::segments::base_offset_of;
pub use crate::segments::checksums::{Checksums, EXTENSION as CHECKSUMS_EXTENSION};
pub use crate::transactions::{
    Aborted, Checkpointed, EXTENSION as ABORTED_EXTENSION, Scan, Summary,
};
/// Journal groups start at multiples of this many bytes.
pub use corelog_runtime::BLOCK;

pub use manifests::SegmentManifest;

/// The directory of journals and checkpoints, inside the data directory.
pub const JOURNAL_FOLDER: &str = paths::JOURNAL_FOLDER;
/// The parent of the partition directories, inside the data directory.
pub const DATA_FOLDER: &str = paths::DATA_FOLDER;
/// The checkpoint of all shards, inside [`JOURNAL_FOLDER`].
pub const START_CHECKPOINT: &str = "start.checkpoint";

/// The contents of a `.checkpoint` file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checkpoint {
    /// The generation (broker run) that wrote the file.
    pub generation: u64,
    /// The generation's salt.
    pub salt: u64,
    /// Every group up to this one is in the segments.
    pub covered_sequence: u64,
    /// Every group up to this one was fsynced.
    pub flushed_sequence: u64,
    /// The checkpointed state of each partition.
    pub partitions: BTreeMap<TopicPartition, PartitionPlace>,
    /// Partitions that are not opened, with the reason.
    pub suspects: Vec<Suspect>,
}

/// The checkpointed state of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionPlace {
    /// Journal groups up to this one are in the segments.
    pub applied_sequence: u64,
    /// Base offset of the active segment.
    pub segment_base: Offset,
    /// Bytes of the active segment.
    pub position: u64,
    /// The log end offset.
    pub next_offset: Offset,
    /// The log start offset.
    pub log_start: Offset,
    /// CRC-32C of the partial last block.
    pub block_crc: u32,
    /// Leader epochs and the offset each began at.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The producer state.
    pub producers: RememberedProducers,
}

impl PartitionPlace {
    /// Summaries of the transaction indexes. Like the open transactions, they are stored in
    /// `producers`.
    pub fn transactions(&self) -> &Checkpointed {
        &self.producers.1
    }
}

/// A log's producer state, encoded as in a checkpoint.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RememberedProducers(Bytes, Checkpointed);

/// The state of one idempotent producer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RememberedProducer {
    /// Its id.
    pub id: ProducerId,
    /// Its epoch.
    pub epoch: ProducerEpoch,
    /// When its last batch arrived, by the broker's clock.
    pub last_active_ms: i64,
    /// First sequence, first offset and last offset of its latest runs, oldest first. A run is a
    /// series of batches with consecutive sequences and offsets.
    pub runs: Vec<(Sequence, Offset, Offset)>,
}

/// The transaction state of one producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducerTransactions {
    /// The epoch of the coordinator that wrote its last marker.
    pub coordinator_epoch: Option<i32>,
    /// The first offset of its open transaction: Kafka's `currentTxnFirstOffset`.
    pub open_since: Option<Offset>,
}

impl RememberedProducers {
    /// Replaces the transaction index summaries.
    #[must_use]
    pub fn with_transactions(self, transactions: Checkpointed) -> RememberedProducers {
        RememberedProducers(self.0, transactions)
    }

    /// The transaction state of each producer in [`RememberedProducers::list`].
    pub fn transactions_by_producer(&self) -> BTreeMap<ProducerId, ProducerTransactions> {
        let producers = Producers::decode(&self.0, i64::MIN);
        let each = producers.iter().map(|producer| {
            let transactions = ProducerTransactions {
                coordinator_epoch: producer.coordinator_epoch(),
                open_since: producer.open_since(),
            };
            (producer.id(), transactions)
        });
        each.insert_all()
    }

    /// Decodes all producers.
    pub fn list(&self) -> Vec<RememberedProducer> {
        let producers = Producers::decode(&self.0, i64::MIN);
        let remembered = producers.iter().map(|producer| RememberedProducer {
            id: producer.id(),
            epoch: producer.epoch(),
            last_active_ms: producer.last_active_ms(),
            runs: producer
                .runs()
                .iter()
                .map(|it| (it.base_sequence, it.base_offset, it.last_offset()))
                .collect(),
        });
        remembered.collect()
    }
}

/// Rebuilds producer state from a checkpoint and the batches after it.
#[derive(Debug)]
pub struct ProducersOfLog {
    producers: Producers,
    end: Offset,
}

impl ProducersOfLog {
    /// Starts from the checkpointed state, truncated to `end`.
    pub fn new(checkpointed: &RememberedProducers, end: Offset) -> ProducersOfLog {
        let mut producers = Producers::decode(&checkpointed.0, i64::MIN);
        producers.truncate_to(end, RebuiltProducers::default());
        ProducersOfLog { producers, end }
    }

    /// Applies the next batch. A control batch passed here does not end its transaction.
    pub fn note(&mut self, header: &BatchHeader, now_ms: i64) {
        self.note_with_marker(header, None, now_ms);
    }

    /// Applies the next batch and its marker, if any.
    pub fn note_with_marker(
        &mut self,
        header: &BatchHeader,
        marker: Option<&EndMarker>,
        now_ms: i64,
    ) {
        self.producers.replay_batch(header, marker, now_ms);
    }

    /// Replaces the state of every producer that `others` contains.
    pub fn replace_by(&mut self, others: ProducersOfLog) {
        let before = RebuiltProducers {
            found: others.producers,
            ..RebuiltProducers::default()
        };
        self.producers.truncate_to(self.end, before);
    }

    /// Encodes the resulting state.
    pub fn finish(&self) -> RememberedProducers {
        RememberedProducers(self.producers.encode_at(self.end), Checkpointed::default())
    }
}

impl Checkpoint {
    /// Reads a whole file; the error completes "the checkpoint is …".
    pub fn decode(bytes: &[u8]) -> Result<Checkpoint, String> {
        let read = checkpoint::Checkpoint::decode(bytes)?;
        let places = read.partitions.into_iter().map(|(id, start)| {
            let place = PartitionPlace {
                applied_sequence: start.applied_sequence,
                segment_base: start.segment_base,
                position: start.position,
                next_offset: start.next_offset,
                log_start: start.log_start,
                block_crc: start.block_crc,
                epochs: start.epochs,
                producers: RememberedProducers(start.producers, start.transactions),
            };
            (id, place)
        });
        let suspects = read.suspects.into_iter();
        Ok(Checkpoint {
            generation: read.generation.number,
            salt: read.generation.salt,
            covered_sequence: read.covered_sequence,
            flushed_sequence: read.flushed_sequence,
            partitions: places.insert_all(),
            suspects: suspects
                .map(|(topic_partition, reason)| Suspect {
                    topic_partition,
                    reason,
                })
                .collect(),
        })
    }
}

impl Checkpoint {
    /// Rewrites a checkpoint file so that partition `id` is no longer suspect and has the state
    /// `place`. Its high watermark is reset to the log start offset, and any closed segment is
    /// assumed to have lost tombstones. The error completes "the checkpoint is …".
    pub fn accept(
        bytes: &[u8],
        id: TopicPartition,
        place: &PartitionPlace,
    ) -> Result<Vec<u8>, String> {
        Self::accept_with_dropped_tombstones(bytes, id, place, place.segment_base)
    }

    /// Like [`Checkpoint::accept`], which assumes that all closed segments have lost tombstones.
    #[doc(hidden)]
    pub fn accept_with_dropped_tombstones(
        bytes: &[u8],
        id: TopicPartition,
        place: &PartitionPlace,
        dropped_tombstones_end: Offset,
    ) -> Result<Vec<u8>, String> {
        let mut checkpoint = checkpoint::Checkpoint::decode(bytes)?;
        checkpoint.suspects.remove(&id);
        let start = PartitionStart {
            applied_sequence: place.applied_sequence,
            segment_base: place.segment_base,
            position: place.position,
            next_offset: place.next_offset,
            log_start: place.log_start,
            high_watermark: place.log_start,
            dropped_tombstones_end,
            block_crc: place.block_crc,
            epochs: place.epochs.clone(),
            producers: place.producers.0.clone(),
            transactions: place.transactions().clone(),
            manifest: None,
            redundancy: Default::default(),
        };
        checkpoint.partitions.insert(id, start);
        Ok(checkpoint.encode())
    }
}

/// A partition's checkpointed replication offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReplicaMarks {
    /// All offsets below this one are committed.
    pub high_watermark: Offset,
    /// The offset after the last tombstone or marker that compaction dropped.
    pub dropped_tombstones_end: Offset,
}

impl ReplicaMarks {
    /// Decodes every partition's offsets from a `.checkpoint` file. The error completes "the
    /// checkpoint is …".
    pub fn decode(bytes: &[u8]) -> Result<BTreeMap<TopicPartition, ReplicaMarks>, String> {
        let partitions = checkpoint::Checkpoint::decode(bytes)?.partitions;
        let marks = |start: &PartitionStart| ReplicaMarks {
            high_watermark: start.high_watermark,
            dropped_tombstones_end: start.dropped_tombstones_end,
        };
        Ok(partitions
            .iter()
            .map(|(id, it)| (*id, marks(it)))
            .insert_all())
    }
}

/// The header of a journal group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JournalGroup(format::GroupHeader);

impl JournalGroup {
    /// Reads [`GROUP_HEADER_BYTES`]; `None` when they are not the header of a group.
    pub fn decode(bytes: &[u8]) -> Option<JournalGroup> {
        format::GroupHeader::decode(bytes).map(JournalGroup)
    }

    /// The intact copies in a page cache ring, of any generation, with their positions and bodies.
    #[doc(hidden)]
    pub fn copies_in(ring: &[u8]) -> impl Iterator<Item = (usize, JournalGroup, &[u8])> {
        ring_scan::copies_in(ring).map(|(at, header, body)| (at, JournalGroup(header), body))
    }

    /// Like [`JournalGroup::entries`] for a copy, each with the first group that can take its bytes.
    #[doc(hidden)]
    pub fn copied_entries<'a>(
        &self,
        body: &'a [u8],
    ) -> impl Iterator<Item = (JournalEntry, u64)> + use<'a> {
        let entries = format::Entries::new(&self.0, body).flatten();
        entries.map(|(header, _)| {
            let (header, first_group) = header.out_of_copy();
            (JournalEntry::from(header), first_group)
        })
    }

    /// The shard that wrote it.
    pub fn shard(&self) -> u16 {
        self.0.shard
    }

    /// The generation (broker run) that wrote it.
    pub fn generation(&self) -> u64 {
        self.0.generation
    }

    /// The generation's salt.
    pub fn salt(&self) -> u64 {
        self.0.salt
    }

    /// Its number within shard and generation, from 1.
    pub fn sequence(&self) -> u64 {
        self.0.sequence
    }

    /// Every group up to this one was fsynced when this one was written.
    pub fn flushed_sequence(&self) -> u64 {
        self.0.flushed_sequence
    }

    /// Every group up to this one was written when this one was formed.
    #[doc(hidden)]
    pub fn written_sequence(&self) -> u64 {
        self.0.written_sequence
    }

    /// Bytes of the body after the header.
    pub fn body_length(&self) -> u32 {
        self.0.body_length
    }

    /// Entries in the body.
    pub fn entry_count(&self) -> u32 {
        self.0.entry_count
    }

    /// CRC-32C of the body.
    pub fn body_crc(&self) -> u32 {
        self.0.body_crc
    }

    /// Bytes from this group's position to the next one's.
    pub fn padded_bytes(&self) -> u64 {
        let bytes = GROUP_HEADER_BYTES as u64 + u64::from(self.0.body_length);
        bytes.next_multiple_of(BLOCK as u64)
    }

    /// The body's entries with their payloads. A malformed entry yields `None` and ends the
    /// iteration.
    pub fn entries<'a>(
        &self,
        body: &'a [u8],
    ) -> impl Iterator<Item = Option<(JournalEntry, &'a [u8])>> + use<'a> {
        format::Entries::new(&self.0, body).map(|entry| {
            let (header, data) = entry.ok()?;
            Some((JournalEntry::from(header), data))
        })
    }

    /// For each of [`JournalGroup::entries`], whether its batches have offset gaps.
    pub fn gaps<'a>(&self, body: &'a [u8]) -> impl Iterator<Item = bool> + use<'a> {
        let entries = format::Entries::new(&self.0, body);
        entries.map(|entry| entry.is_ok_and(|(header, _)| header.has_gaps))
    }
}

/// The header of a journal entry. The kind determines which fields are used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JournalEntry {
    /// "append", "extent" and so on.
    pub kind: &'static str,
    /// The entry's partition.
    pub topic_partition: TopicPartition,
    /// The leader's epoch.
    pub leader_epoch: LeaderEpoch,
    /// The base offset of the entry's segment.
    pub segment_base: Offset,
    /// Byte position in that segment.
    pub position: u64,
    /// Bytes it describes.
    pub length: u32,
    /// The log end before it: its first offset, unless it has [gaps](JournalGroup::gaps).
    pub base_offset: Offset,
    /// The log end offset after it.
    pub next_offset: Offset,
    /// The log start when it was written.
    pub log_start: Offset,
    /// CRC-32C of an extent's blocks.
    pub data_crc: u32,
}

impl From<format::EntryHeader> for JournalEntry {
    fn from(header: format::EntryHeader) -> JournalEntry {
        JournalEntry {
            kind: header.kind.name(),
            topic_partition: header.topic_partition,
            leader_epoch: header.leader_epoch,
            segment_base: header.segment_base,
            position: header.position,
            length: header.length,
            base_offset: header.base_offset,
            next_offset: header.next_offset,
            log_start: header.log_start,
            data_crc: header.data_crc,
        }
    }
}

/// The contents of a `.blocks` file: generation, salt and the saved blocks.
pub type SavedBlocks = (u64, u64, BTreeMap<TopicPartition, Vec<u8>>);

/// Reads a `.blocks` file; `None` when it is corrupt.
pub fn saved_blocks(bytes: &[u8]) -> Option<SavedBlocks> {
    let (generation, blocks) = partial_blocks::read(bytes)?;
    Some((generation.number, generation.salt, blocks))
}

/// An entry of an `.index` file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OffsetEntry {
    /// The last offset of a batch, relative to the segment's base offset.
    pub relative_offset: u32,
    /// Where that batch begins in the segment.
    pub position: u32,
}

/// An entry of a `.timeindex` file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeEntry {
    /// The largest timestamp up to that offset.
    pub timestamp: i64,
    /// The offset of the record, or batch, that has it, relative to the segment's base offset.
    pub relative_offset: u32,
}

/// The entries of an `.index` file, and the number of trailing bytes.
pub fn offset_entries(bytes: &[u8]) -> (impl Iterator<Item = OffsetEntry>, usize) {
    let (entries, rest) = bytes.as_chunks::<OFFSET_ENTRY_BYTES>();
    let entries = entries.iter().map(|&[a, b, c, d, e, f, g, h]| OffsetEntry {
        relative_offset: u32::from_be_bytes([a, b, c, d]),
        position: u32::from_be_bytes([e, f, g, h]),
    });
    (entries, rest.len())
}

/// The entries of a `.timeindex` file, and the number of trailing bytes.
pub fn time_entries(bytes: &[u8]) -> (impl Iterator<Item = TimeEntry>, usize) {
    let (entries, rest) = bytes.as_chunks::<TIME_ENTRY_BYTES>();
    let entries = entries
        .iter()
        .map(|&[a, b, c, d, e, f, g, h, i, j, k, l]| TimeEntry {
            timestamp: i64::from_be_bytes([a, b, c, d, e, f, g, h]),
            relative_offset: u32::from_be_bytes([i, j, k, l]),
        });
    (entries, rest.len())
}

/// The entries of a `.txnindex` file, and the number of trailing bytes. An entry with an unknown
/// version or a negative field yields `None`.
pub fn aborted_entries(bytes: &[u8]) -> (impl Iterator<Item = Option<Aborted>>, usize) {
    let (entries, rest) = bytes.as_chunks::<ENTRY_BYTES>();
    (entries.iter().map(Aborted::decode), rest.len())
}

/// Makes the index files of one segment from its batches.
#[derive(Debug, Clone)]
pub struct IndexBuilder(SegmentIndex);

impl IndexBuilder {
    /// For the segment with this base offset.
    pub fn new(base_offset: Offset, interval_bytes: u64) -> IndexBuilder {
        IndexBuilder(SegmentIndex::new(base_offset, interval_bytes))
    }

    /// Adds the next batch. Positions must be below 2 GiB.
    pub fn observe(&mut self, position: u32, size: usize, last_offset: Offset, timestamp: i64) {
        self.0
            .observe(u64::from(position), size, last_offset, timestamp);
    }

    /// The contents of `.index` and `.timeindex` for a closed segment.
    pub fn finish(mut self) -> (Vec<u8>, Vec<u8>) {
        self.0.close();
        (self.0.encode_offsets(), self.0.encode_times())
    }
}
