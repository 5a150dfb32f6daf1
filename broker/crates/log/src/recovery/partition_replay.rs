//! Replays journal entries into one partition's segments.
//!
//! While entries are applied, only whole blocks are written, at the journaled positions. Each
//! segment's end stays in memory until all batches have been read back and verified. Only then is
//! it written, and a closed segment trimmed.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use corelog_protocol::Offset;
use corelog_protocol::record::{Attributes, BatchHeader, EndMarker};
use corelog_runtime::{BLOCK, DirEntry, File, TrailingBytes, unix_millis};
use crc32c::crc32c;

use super::segment_rewrite::{
    Disk, SegmentTail, Unsynced, open_for_writing, read_back, reconcile_indexes, remove_leftovers,
    write_end, write_padded,
};
use crate::canary::{Canary, is_planted};
use crate::journal::format::{EntryHeader, EntryKind};
use crate::partition::ListedSegment;
use crate::producers::Producers;
use crate::segments::{ScanStart, log_file_name};
use crate::transactions::{self, Checkpointed};
use crate::{PartitionStart, RecoveryError};

/// Why a partition's replay was aborted.
#[derive(Debug)]
pub(super) enum ReplayError {
    /// The partition lacks acknowledged data. Its files are not modified further.
    Suspect(String),
    /// Recovery as a whole fails.
    Failed(RecoveryError),
}

impl From<RecoveryError> for ReplayError {
    fn from(error: RecoveryError) -> ReplayError {
        ReplayError::Failed(error)
    }
}

pub(super) struct PartitionReplay {
    dir: PathBuf,
    start: PartitionStart,
    /// The checkpointed segment, position and offset, where verification starts.
    trusted: (Offset, u64, Offset),
    /// Segments that the journal closed.
    closed: BTreeMap<Offset, SegmentTail>,
    /// Segments whose journal entries flag offset gaps.
    with_gaps: BTreeSet<Offset>,
    segment_base: Offset,
    rest: SegmentTail,
    next_offset: Offset,
    log_start: Offset,
    file: Option<File>,
}

impl PartitionReplay {
    /// `block` is the checkpointed partial last block.
    pub(super) fn new(
        dir: PathBuf,
        start: PartitionStart,
        block: Option<Vec<u8>>,
    ) -> Result<PartitionReplay, ReplayError> {
        let begun = usize::try_from(start.position % BLOCK as u64).expect("less than a block");
        let bytes = block.unwrap_or_default();
        if bytes.len() != begun {
            let segment = dir.join(log_file_name(start.segment_base));
            return Err(ReplayError::Suspect(format!(
                "the last block of {} is not what the checkpoint says",
                segment.display()
            )));
        }
        Ok(PartitionReplay {
            dir,
            trusted: (start.segment_base, start.position, start.next_offset),
            closed: BTreeMap::new(),
            with_gaps: BTreeSet::new(),
            segment_base: start.segment_base,
            rest: SegmentTail {
                at: start.position - begun as u64,
                bytes,
                extents: Vec::new(),
            },
            next_offset: start.next_offset,
            log_start: start.log_start,
            file: None,
            start,
        })
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Bytes buffered and not yet written.
    pub(super) fn buffered_bytes(&self) -> usize {
        self.rest.bytes.len()
    }

    pub(super) fn has_open_file(&self) -> bool {
        self.file.is_some()
    }

    /// Whether the entry continues exactly at the replay position, so that nothing is missing
    /// before it.
    pub(super) fn continues_with(&self, entry: &EntryHeader) -> bool {
        let here = entry.segment_base == self.segment_base && entry.position == self.rest.end();
        here && match entry.kind {
            EntryKind::Append | EntryKind::Extent => entry.base_offset == self.next_offset,
            EntryKind::Roll => entry.next_offset == self.next_offset,
            EntryKind::Block | EntryKind::LogStart | EntryKind::Delete => false,
        }
    }

    pub(super) async fn apply(
        &mut self,
        disk: &Disk<'_>,
        entry: &EntryHeader,
        data: &[u8],
    ) -> Result<(), ReplayError> {
        self.log_start = self.log_start.max(entry.log_start);
        if entry.has_gaps {
            self.with_gaps.insert(entry.segment_base);
        }
        match entry.kind {
            EntryKind::Append | EntryKind::Extent if entry.segment_base < self.segment_base => {
                Ok(())
            }
            EntryKind::Append | EntryKind::Extent if entry.segment_base > self.segment_base => {
                Err(ReplayError::Suspect(format!(
                    "the journal continues in segment {} and never closed segment {}",
                    entry.segment_base, self.segment_base
                )))
            }
            EntryKind::Append => self.append(entry, data),
            EntryKind::Extent => self.extend(disk, entry).await,
            EntryKind::Block | EntryKind::LogStart => Ok(()),
            EntryKind::Roll => self.roll(disk, entry).await,
            // Entries of deleted topics are skipped, so the metadata must have been rolled back.
            EntryKind::Delete => Err(ReplayError::Suspect(
                "the journal says that the partition was deleted, but the metadata still lists it"
                    .to_owned(),
            )),
        }
    }

    /// Adds the bytes of an append, skipping those that are there already.
    fn append(&mut self, entry: &EntryHeader, data: &[u8]) -> Result<(), ReplayError> {
        let end = self.rest.end();
        if entry.position > end {
            return Err(gap(entry, end));
        }
        let known = usize::try_from(end - entry.position).unwrap_or(usize::MAX);
        if let Some(new) = data.get(known..)
            && !new.is_empty()
        {
            self.rest.bytes.extend_from_slice(new);
            self.next_offset = entry.next_offset;
        }
        Ok(())
    }

    /// Steps over bytes that were written directly to the segment.
    async fn extend(&mut self, disk: &Disk<'_>, entry: &EntryHeader) -> Result<(), ReplayError> {
        let end = entry.position + u64::from(entry.length);
        if end <= self.rest.end() {
            return Ok(());
        }
        if entry.position != self.rest.end() {
            return Err(gap(entry, self.rest.end()));
        }
        if !end.is_multiple_of(BLOCK as u64) {
            return Err(ReplayError::Suspect(format!(
                "a direct write that the journal records at byte {} of segment {} does not end at \
                 a block boundary",
                entry.position, entry.segment_base
            )));
        }
        self.write_whole_blocks(disk).await?;
        // The extent's write held all of its first block, which must not be written again: the
        // journal has only the bytes before the extent.
        self.rest.bytes.clear();
        self.rest.at = end;
        self.rest.extents.push(entry.position..end);
        self.next_offset = entry.next_offset;
        Ok(())
    }

    async fn roll(&mut self, disk: &Disk<'_>, entry: &EntryHeader) -> Result<(), ReplayError> {
        if entry.segment_base < self.segment_base {
            return Ok(());
        }
        if entry.segment_base > self.segment_base || entry.position != self.rest.end() {
            return Err(gap(entry, self.rest.end()));
        }
        self.write_whole_blocks(disk).await?;
        self.close_file().await?;
        let next = SegmentTail {
            at: 0,
            bytes: Vec::new(),
            extents: Vec::new(),
        };
        let closed = std::mem::replace(&mut self.rest, next);
        self.closed.insert(self.segment_base, closed);
        self.segment_base = entry.next_offset;
        Ok(())
    }

    fn path(&self, segment_base: Offset) -> PathBuf {
        self.dir.join(log_file_name(segment_base))
    }

    async fn open_file(&mut self, disk: &Disk<'_>) -> Result<&File, RecoveryError> {
        let file = match self.file.take() {
            Some(file) => file,
            None => open_for_writing(disk, &self.dir, &self.path(self.segment_base)).await?,
        };
        Ok(self.file.insert(file))
    }

    pub(super) async fn close_file(&mut self) -> Result<(), RecoveryError> {
        let path = self.path(self.segment_base);
        match self.file.take() {
            Some(file) => file
                .close()
                .await
                .map_err(RecoveryError::io("close", &path)),
            None => Ok(()),
        }
    }

    /// Writes the buffered whole blocks.
    pub(super) async fn write_whole_blocks(
        &mut self,
        disk: &Disk<'_>,
    ) -> Result<(), RecoveryError> {
        let whole = self.rest.bytes.len() - self.rest.bytes.len() % BLOCK;
        if whole == 0 {
            return Ok(());
        }
        let path = self.path(self.segment_base);
        let bytes = std::mem::take(&mut self.rest.bytes);
        let at = self.rest.at;
        let file = self.open_file(disk).await?;
        write_padded(disk, file, &path, &bytes[..whole], at).await?;
        self.rest.at = at + whole as u64;
        self.rest.bytes = bytes[whole..].to_vec();
        Ok(())
    }

    /// Verifies all replayed batches, then writes the segments' ends and trims the closed ones.
    /// Returns the partition's state and the remaining writes and fsyncs. `entries` lists its
    /// directory.
    pub(super) async fn finish(
        mut self,
        disk: &Disk<'_>,
        entries: io::Result<Vec<DirEntry>>,
    ) -> Result<(PartitionStart, Unsynced), ReplayError> {
        self.close_file().await?;
        let active = self.segment_base;
        let position = self.rest.end();
        let begun = usize::try_from(position % BLOCK as u64).expect("less than a block");
        let block_crc = crc32c(&self.rest.bytes[self.rest.bytes.len() - begun..]);
        let mut segments = std::mem::take(&mut self.closed);
        let mut manifest = self.start.manifest;
        if let Some(manifest) = &mut manifest
            && !self.with_gaps.is_empty()
        {
            manifest.gaps.allow_within_segments(self.next_offset);
        }
        segments.insert(active, self.rest);
        let dir = self.dir;
        let (first, mut walked_to, mut next_offset) = self.trusted;
        let mut epochs = self.start.epochs;
        if self.next_offset > next_offset {
            // An empty last epoch may have been replaced by a lower one. Derive it from the
            // batches.
            epochs.retain(|(_, first)| *first < next_offset);
        }
        // Start from the checkpoint and apply every later batch.
        let mut replayed_state = ReplayedState {
            producers: Producers::decode(&self.start.producers, i64::MIN),
            transactions: self.start.transactions,
            entries: BTreeMap::new(),
            now_ms: unix_millis(),
        };
        let mut indexes = Vec::new();
        for (&base, rest) in &segments {
            let from = ScanStart {
                position: walked_to,
                next_offset,
                epoch: epochs.last().map(|(epoch, _)| *epoch),
                dense: !self.with_gaps.contains(&base),
            };
            let note = |header: &BatchHeader, marker: Option<&EndMarker>| {
                replayed_state.apply_batch(base, header, marker)
            };
            let walked = read_back(disk, &dir, base, from, rest, note).await?;
            if let Some(reason) = walked.stopped {
                let name = log_file_name(base);
                return Err(ReplayError::Suspect(format!(
                    "{name} does not hold what was journaled: {reason}"
                )));
            }
            if let Some(manifest) = &mut manifest {
                let first_crc = manifest.active_first_crc.take().or(walked.first_crc);
                match base == active {
                    true => manifest.active_first_crc = first_crc,
                    false => manifest.segments.push(ListedSegment {
                        base,
                        bytes: rest.end(),
                        first_crc,
                    }),
                }
            }
            epochs.extend(walked.epochs);
            indexes.push((base, walked_to, walked.index));
            (walked_to, next_offset) = (0, walked.next_offset);
        }
        if next_offset != self.next_offset {
            return Err(ReplayError::Suspect(format!(
                "the partition's segments end at offset {next_offset}, but its records in the \
                 journal end at {}",
                self.next_offset
            )));
        }
        let names = remove_leftovers(disk, &dir, entries, first, &segments).await?;
        let mut unsynced = Unsynced::default();
        for (base, from, index) in &indexes {
            reconcile_indexes(disk, &dir, &names, *base, *from, index, &mut unsynced).await?;
        }
        for (base, (position, entries)) in replayed_state.entries {
            let path = dir.join(log_file_name(base));
            unsynced.extend_txn_index(
                path.with_extension(transactions::EXTENSION),
                position,
                entries,
            );
        }
        for (base, rest) in segments {
            let trailing = match base == active {
                true => TrailingBytes::Kept,
                false => TrailingBytes::Cut,
            };
            write_end(disk, &dir, base, rest, trailing, &mut unsynced).await?;
        }
        let start = PartitionStart {
            applied_sequence: 0,
            segment_base: active,
            position,
            next_offset,
            log_start: self.log_start,
            high_watermark: self.start.high_watermark,
            dropped_tombstones_end: self.start.dropped_tombstones_end,
            block_crc,
            epochs,
            producers: replayed_state.producers.encode_at(next_offset),
            transactions: replayed_state.transactions,
            manifest,
            redundancy: self.start.redundancy,
        };
        Ok((start, unsynced))
    }
}

/// Producer and transaction state from the checkpoint plus the replayed batches.
struct ReplayedState {
    producers: Producers,
    transactions: Checkpointed,
    /// New transaction index entries and their file position, by segment.
    entries: BTreeMap<Offset, (u64, Vec<u8>)>,
    now_ms: i64,
}

impl ReplayedState {
    /// Applies the next batch, from the segment at `base`.
    fn apply_batch(&mut self, base: Offset, header: &BatchHeader, marker: Option<&EndMarker>) {
        let attributes = Attributes::from_bits(header.attributes.get());
        let is_in_transaction = attributes.is_transactional() && !attributes.is_control();
        if is_planted(Canary::ProducersNotReplayed)
            || (is_planted(Canary::OpenTransactionLostAtReplay) && is_in_transaction)
        {
            return;
        }
        if attributes.is_control() && self.transactions.is_unknown() {
            // An interrupted open appended this marker to abort an imported transaction. If the log
            // had been served, a transactional data batch would have come first.
            return;
        }
        if attributes.is_transactional() {
            let records = i64::from(header.last_offset_delta.get()) + 1;
            self.transactions.end = Offset::new(header.base_offset.get() + records);
        }
        if let Some(aborted) = self.producers.replay_batch(header, marker, self.now_ms) {
            let list = self.transactions.lists.entry(base).or_default();
            let first = (list.bytes(), Vec::new());
            let (_, entries) = self.entries.entry(base).or_insert(first);
            entries.extend(aborted.encode());
            list.push(&aborted);
        }
    }
}

fn gap(entry: &EntryHeader, end: u64) -> ReplayError {
    ReplayError::Suspect(format!(
        "the journal continues at byte {} of segment {} and the bytes from {end} on are missing",
        entry.position, entry.segment_base
    ))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_protocol::record::{BatchBuilder, patch_base_offset};
    use corelog_protocol::{Compression, LeaderEpoch, PartitionIndex, Timestamp, TopicId};
    use corelog_runtime::sim::SimulatedDisk;
    use corelog_runtime::{BufferPool, Simulator, Storage};
    use corelog_types::TopicPartition;

    use super::*;

    const DIR: &str = "data/topic-0";
    const EPOCH: LeaderEpoch = LeaderEpoch::new(1);

    /// A batch of one record at this offset; they all have the same length, which is no divisor of
    /// a block's.
    fn batch(offset: i64) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Compression::None, 1024);
        let value = vec![u8::try_from(offset).unwrap(); 1500];
        builder
            .append(Timestamp::new(1), None, Some(&value), &[])
            .unwrap();
        let mut bytes = builder.finish(None).to_vec();
        patch_base_offset(&mut bytes, Offset::new(offset), EPOCH);
        bytes
    }

    fn size() -> u64 {
        batch(0).len() as u64
    }

    fn entry(kind: EntryKind, segment_base: i64, position: u64, next_offset: i64) -> EntryHeader {
        EntryHeader {
            kind,
            topic_partition: TopicPartition {
                topic_id: TopicId::from_bytes([7; 16]),
                partition: PartitionIndex::new(0),
            },
            leader_epoch: EPOCH,
            has_gaps: false,
            segment_base: Offset::new(segment_base),
            position,
            length: 0,
            base_offset: Offset::new((next_offset - 1).max(0)),
            next_offset: Offset::new(next_offset),
            log_start: Offset::ZERO,
            data_crc: 0,
        }
    }

    /// Replays these entries. Returns the result and the disk.
    fn replayed(
        start: PartitionStart,
        prepare: impl FnOnce(&SimulatedDisk),
        entries: &[EntryHeader],
    ) -> (Result<PartitionStart, ReplayError>, SimulatedDisk) {
        let mut simulator = Simulator::new(1);
        let simulated = simulator.disk();
        prepare(&simulated);
        let begun = start.position % BLOCK as u64;
        let path = Path::new(DIR).join(log_file_name(start.segment_base));
        let block = simulated.contents(&path).map(|bytes| {
            let end = usize::try_from(start.position).unwrap();
            bytes[end - usize::try_from(begun).unwrap()..end].to_vec()
        });
        let storage = Storage::simulated(simulated.clone());
        let finished = simulator.run(async {
            let pool = BufferPool::new(4 << 20);
            let disk = Disk {
                storage: &storage,
                pool,
                has_failed: false,
            };
            let mut replay = PartitionReplay::new(DIR.into(), start, block)?;
            for entry in entries {
                let data = match entry.kind {
                    EntryKind::Append => batch(entry.base_offset.get()),
                    _ => Vec::new(),
                };
                replay.apply(&disk, entry, &data).await?;
                // As if the buffer were full.
                replay.write_whole_blocks(&disk).await?;
            }
            let entries = storage.list(Path::new(DIR)).await;
            let (start, unsynced) = replay.finish(&disk, entries).await?;
            unsynced.persist(&storage).await?;
            Ok(start)
        });
        (finished, simulated)
    }

    fn appends(segment_base: i64, offsets: std::ops::Range<i64>) -> Vec<EntryHeader> {
        offsets
            .map(|offset| {
                let before = u64::try_from(offset - segment_base).unwrap();
                entry(EntryKind::Append, segment_base, before * size(), offset + 1)
            })
            .collect()
    }

    fn segment(disk: &SimulatedDisk, base: i64) -> Option<Vec<u8>> {
        disk.contents(&Path::new(DIR).join(log_file_name(Offset::new(base))))
    }

    fn batches(offsets: std::ops::Range<i64>) -> Vec<u8> {
        offsets.flat_map(batch).collect()
    }

    #[test]
    fn segments_end_where_the_journal_closed_them() {
        let mut entries = appends(0, 0..9);
        entries.push(entry(EntryKind::Roll, 0, 9 * size(), 9));
        entries.extend(appends(9, 9..11));
        let (start, disk) = replayed(PartitionStart::empty(), |_| {}, &entries);
        let start = start.unwrap();
        assert_eq!(start.next_offset.get(), 11);
        assert_eq!((start.segment_base.get(), start.position), (9, 2 * size()));
        assert_eq!(start.epochs, [(EPOCH, Offset::ZERO)]);
        assert_eq!(segment(&disk, 0), Some(batches(0..9)));
        assert_eq!(segment(&disk, 9), Some(batches(9..11)));
    }

    #[test]
    fn bytes_that_do_not_follow_each_other_make_it_suspect() {
        let mut gap = appends(0, 0..2);
        gap.extend(appends(0, 3..4));
        let mut unclosed = appends(0, 0..2);
        unclosed.extend(appends(2, 2..3));
        let mut early_roll = appends(0, 0..2);
        early_roll.push(entry(EntryKind::Roll, 0, 3 * size(), 3));
        let mut extent = entry(EntryKind::Extent, 0, size(), 2);
        extent.length = 4096;
        let mut ragged = appends(0, 0..1);
        ragged.push(extent);
        let mut deleted = appends(0, 0..1);
        deleted.push(entry(EntryKind::Delete, 0, 0, 0));
        for entries in [&gap, &unclosed, &early_roll, &ragged, &deleted] {
            let (found, _) = replayed(PartitionStart::empty(), |_| {}, entries);
            assert!(matches!(found, Err(ReplayError::Suspect(_))), "{found:?}");
        }
    }
}
