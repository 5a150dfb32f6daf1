//! Applying journal entries to segments, in the order they were written.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use corelog_collections::InsertAll;
use corelog_log_core::canary::{Canary, is_planted};
use corelog_log_core::partition::Redundancy;
use corelog_log_core::paths::{DATA_FOLDER, JOURNAL_FOLDER};
use corelog_log_core::reread::read_with_retries;
use corelog_log_core::segments::log_file_name;
use corelog_log_journal::format::{EntryHeader, EntryKind};
use corelog_log_journal::partial_blocks::{self, PartialBlocks};
use corelog_log_journal::ring_scan::ScannedRing;
use corelog_log_journal::{Prefetched, ScannedGroup, ScannedJournal};
use corelog_runtime::{BLOCK, OpenMode, PartRead, Progress};
use corelog_types::TopicPartition;
use crc32c::crc32c;
use futures_util::{StreamExt, stream};

use super::journal_holes::{Hole, UnverifiedPartitions, find_holes};
use super::last_run::LastShard;
use super::partition_replay::{PartitionReplay, ReplayError};
use super::segment_rewrite::{Disk, Unsynced, WRITE_BYTES};
use super::unreadable::{is_unreadable, unreadable_reason};
use super::{KnownTopics, SCANNED_AT_ONCE};
use crate::{Generation, PartitionStart, RecoveryError};

/// The most bytes buffered across all partitions before they are written.
const MAX_BUFFERED_BYTES: usize = 64 << 20;
/// Segments that stay open between their writes; one more closes them all.
const OPEN_FILES: usize = 32;
/// Partitions whose files are read or written at the same time. Reading one back takes two windows
/// of memory.
const CONCURRENCY: usize = 16;
/// Partitions that share a sync of their files, and the bytes that wait for it.
const SYNCED_TOGETHER: usize = 2500;
const UNSYNCED_BYTES: usize = 16 << 20;

/// The journal of one shard, and what else its replay must know.
pub(super) struct ShardJournal {
    pub(super) shard: LastShard,
    pub(super) journal: ScannedJournal,
    pub(super) ring: ScannedRing,
    /// Set if the ring lacks copies that may have been acknowledged.
    pub(super) ring_loss: Option<String>,
    /// The partitions with an entry in the journal or the ring.
    pub(super) touched: BTreeSet<TopicPartition>,
    /// Groups up to this one must be intact: they were fsynced, or were written and the machine has
    /// not rebooted since.
    pub(super) kept: u64,
    /// The partitions that the journal may contain, each with its last checkpointed sequence.
    pub(super) possible_partitions: BTreeMap<TopicPartition, u64>,
}

impl ShardJournal {
    /// Flushed groups that are corrupt or missing.
    pub(super) fn holes(&self) -> Vec<Hole> {
        let journal = &self.journal;
        let name = format!("the journal of shard {}", self.shard.id.get());
        find_holes(
            &journal.groups,
            self.shard.covered_sequence,
            self.kept,
            &name,
            |group| journal.place(group),
        )
    }
}

/// The result of replaying all journals.
pub(super) struct Outcome {
    pub(super) partitions: BTreeMap<TopicPartition, PartitionStart>,
    pub(super) suspects: BTreeMap<TopicPartition, String>,
    pub(super) groups: u64,
    pub(super) bytes: u64,
}

pub(super) struct Replay<'a> {
    disk: Disk<'a>,
    progress: &'a Progress,
    topics: &'a KnownTopics,
    partitions: BTreeMap<TopicPartition, PartitionStart>,
    suspects: BTreeMap<TopicPartition, String>,
    begun: PartialBlocks,
    open: BTreeMap<TopicPartition, PartitionReplay>,
    /// The partitions that may have a file open.
    writing: BTreeSet<TopicPartition>,
    /// The journals and segments that hold replayed groups which may not have been fsynced.
    unsynced_sources: BTreeSet<PathBuf>,
    buffered_bytes: usize,
    groups: u64,
    bytes: u64,
}

impl<'a> Replay<'a> {
    /// The files of `suspects` are not touched.
    pub(super) fn new(
        disk: Disk<'a>,
        topics: &'a KnownTopics,
        partitions: BTreeMap<TopicPartition, PartitionStart>,
        suspects: BTreeMap<TopicPartition, String>,
        progress: &'a Progress,
    ) -> Replay<'a> {
        Replay {
            disk,
            progress,
            topics,
            partitions,
            suspects,
            begun: PartialBlocks::new(),
            open: BTreeMap::new(),
            writing: BTreeSet::new(),
            unsynced_sources: BTreeSet::new(),
            buffered_bytes: 0,
            groups: 0,
            bytes: 0,
        }
    }

    /// Backs up the partial last blocks of the partitions that will be rewritten, in `backup`. One that
    /// is intact nowhere is taken as it is, if other replicas can repair it.
    pub(super) async fn back_up_partial_blocks(
        &mut self,
        journals: &[ShardJournal],
        generation: Generation,
        backup: &Path,
    ) -> Result<(), RecoveryError> {
        let storage = self.disk.storage;
        let mut saved = vec![partial_blocks::load(storage, backup, generation).await?];
        for path in journals.iter().flat_map(|it| &it.shard.saved_blocks) {
            saved.push(partial_blocks::load(storage, path, generation).await?);
        }
        let touched: BTreeSet<_> = journals
            .iter()
            .flat_map(|it| &it.touched)
            .filter(|id| !self.suspects.contains_key(id))
            .copied()
            .insert_all();
        let mut checkpointed = Vec::new();
        let mut ends = Vec::new();
        for id in touched {
            let dir = self.topics.partitions.get(&id);
            if let (Some(dir), Some(start)) = (dir, self.partitions.get(&id))
                && start.position > 0
            {
                let path = Path::new(DATA_FOLDER).join(dir);
                let path = path.join(log_file_name(start.segment_base));
                let begun = partial_bytes(start);
                ends.push((path.clone(), start.position - begun as u64, begun));
                checkpointed.push((id, path, start));
            }
        }
        let ends = read_with_retries(storage, ends).await;
        let (mut torn, mut corrupt) = (Vec::new(), Vec::new());
        for ((id, path, start), end) in checkpointed.into_iter().zip(ends) {
            let on_disk = match partial_block(&path, start, end) {
                Ok(on_disk) => on_disk,
                Err(reason) => {
                    self.suspects.insert(id, reason);
                    continue;
                }
            };
            let begun = partial_bytes(start);
            if begun == 0 {
                continue;
            }
            let is_intact = |bytes: &&[u8]| crc32c(bytes) == start.block_crc;
            if on_disk.get(..begun).filter(is_intact).is_some() {
                self.begun.insert(id, on_disk);
                continue;
            }
            torn.push(id);
            let journaled = journals.iter().filter_map(|it| it.journal.blocks.get(&id));
            let copies = saved.iter().filter_map(|it| it.get(&id));
            let copies = copies.chain(journaled.flatten());
            let mut block = copies.filter_map(|it| it.get(..begun)).find(is_intact);
            if block.is_none() && start.redundancy == Redundancy::Replicated {
                // An interrupted recovery has saved the block, and may have torn it since.
                block = saved[0].get(&id).unwrap_or(&on_disk).get(..begun);
                corrupt.push(id);
            }
            if let Some(block) = block {
                self.begun.insert(id, block.to_vec());
            }
        }
        for id in corrupt {
            self.partitions.entry(id).and_modify(|start| {
                start.redundancy = Redundancy::ReplayedOverCorruption(start.segment_base);
            });
        }
        if !self.begun.is_empty() {
            // An interrupted recovery may have torn a block that this one cannot read.
            let mut blocks = saved.swap_remove(0);
            blocks.extend(self.begun.clone());
            let bytes = partial_blocks::encode(generation, &blocks);
            let written = storage.replace_file(backup, &bytes).await;
            written.map_err(RecoveryError::io("write", backup))?;
        }
        for id in torn {
            // Restore the torn block even if no entry is replayed.
            self.open(id)?;
        }
        Ok(())
    }

    /// Applies the journals in order, while the next ones are read.
    pub(super) async fn apply_journals(
        &mut self,
        journals: Vec<ShardJournal>,
    ) -> Result<(), RecoveryError> {
        let prefetches = stream::iter(journals).map(|it| async {
            let prefetched = it.journal.prefetch(it.shard.covered_sequence).await;
            (it, prefetched)
        });
        let mut prefetches = prefetches.buffered(SCANNED_AT_ONCE);
        while let Some((journal, prefetched)) = prefetches.next().await {
            let prefetched =
                prefetched.map_err(RecoveryError::io("read", Path::new(JOURNAL_FOLDER)))?;
            self.apply_journal(journal, prefetched).await?;
        }
        Ok(())
    }

    async fn apply_journal(
        &mut self,
        from: ShardJournal,
        prefetched: Prefetched,
    ) -> Result<(), RecoveryError> {
        let mut holes = from.holes().into_iter().peekable();
        let ShardJournal {
            shard,
            journal,
            ring,
            ring_loss,
            kept,
            possible_partitions,
            ..
        } = from;
        if let Some(reason) = ring_loss {
            let ids = possible_partitions.keys();
            self.suspect_all(ids.map(|id| (*id, reason.clone())))
                .await?;
        }
        let covered = shard.covered_sequence;
        let mut unverified = UnverifiedPartitions::new(possible_partitions);
        // Missing groups up to here are covered or reported as holes. A later one ends the journal.
        let mut unbroken = covered.max(kept);
        let (dir, mut bodies) = (Path::new(JOURNAL_FOLDER), journal.bodies(prefetched));
        for group in &journal.groups {
            let sequence = group.header.sequence;
            while let Some(hole) = holes.next_if(|hole| hole.first <= sequence) {
                self.suspect_all(unverified.on_hole(&hole)).await?;
            }
            let is_before = sequence <= unbroken;
            if sequence <= covered || (is_before && !group.is_intact()) {
                continue;
            }
            let problem = if !is_before && sequence != unbroken + 1 {
                "a lost group"
            } else if !group.is_intact() {
                "a torn group"
            } else {
                let body = bodies.read(group).await;
                let body = body.map_err(RecoveryError::io("read", dir))?;
                let is_kept = sequence <= kept;
                let applied = self.apply_group(&journal, group, body, is_kept, &mut unverified);
                if applied.await? {
                    unbroken = unbroken.max(sequence);
                    continue;
                }
                "a torn extent"
            };
            let shard = shard.id.get();
            tracing::info!(shard, sequence, "the journal ends with {problem}");
            break;
        }
        if unbroken > covered.max(journal.flushed_sequence) {
            self.unsynced_sources.extend(shard.journals);
        }
        for hole in holes {
            self.suspect_all(unverified.on_hole(&hole)).await?;
        }
        self.suspect_all(unverified.into_suspects()).await?;
        if self.apply_ring(&ring).await? {
            self.unsynced_sources.extend(shard.rings);
        }
        let closed = journal.close().await;
        closed.map_err(RecoveryError::io("close", dir))
    }

    /// Applies the copies that continue their partitions. Returns whether there were any. A copy
    /// after a gap was not acknowledged, or follows what a power cut took.
    async fn apply_ring(&mut self, ring: &ScannedRing) -> Result<bool, RecoveryError> {
        let mut unverified = UnverifiedPartitions::new(BTreeMap::new());
        let mut applied_any = false;
        for copy in ring.appends() {
            let sequence = match is_planted(Canary::StaleCopyReplayed) {
                true => u64::MAX,
                false => copy.first_group,
            };
            let (entry, id) = (&copy.entry, copy.entry.topic_partition);
            if !self.needs_replay(sequence, entry) {
                continue;
            }
            self.open(id)?;
            if self
                .open
                .get(&id)
                .is_some_and(|it| it.continues_with(entry))
            {
                applied_any |= self
                    .apply_entry(sequence, entry, copy.bytes, &mut unverified)
                    .await?;
                self.bytes += copy.bytes.len() as u64;
            }
            if self.buffered_bytes > MAX_BUFFERED_BYTES {
                self.write_buffered(&unverified).await?;
            }
        }
        Ok(applied_any)
    }

    /// Marks partitions as suspect and stops replaying them.
    async fn suspect_all(
        &mut self,
        suspects: impl IntoIterator<Item = (TopicPartition, String)>,
    ) -> Result<(), RecoveryError> {
        for (id, reason) in suspects {
            // A later startup may lack the evidence of this loss, and must not replay the partition.
            if self.suspects.get(&id).is_none_or(|it| is_unreadable(it)) {
                self.suspects.insert(id, reason);
            }
            if let Some(mut partition) = self.open.remove(&id) {
                self.buffered_bytes -= partition.buffered_bytes().min(self.buffered_bytes);
                partition.close_file().await?;
            }
        }
        Ok(())
    }

    /// Applies a group. Returns `false` if it was not known to be durable and one of its extents is
    /// torn.
    async fn apply_group(
        &mut self,
        journal: &ScannedJournal,
        group: &ScannedGroup,
        body: &[u8],
        is_kept: bool,
        unverified: &mut UnverifiedPartitions,
    ) -> Result<bool, RecoveryError> {
        if !is_kept && !is_planted(Canary::ExtentsNotRead) {
            for (entry, _) in ScannedJournal::entries(group, body).flatten() {
                // Skip checkpointed extents: they were complete, and may have been deleted since.
                if entry.kind == EntryKind::Extent
                    && self.needs_replay(group.header.sequence, &entry)
                    && !self.extent_is_whole(&entry).await?
                {
                    return Ok(false);
                }
            }
        }
        let mut applied_any = false;
        // The scan found that all entries parse.
        for (header, data) in ScannedJournal::entries(group, body).flatten() {
            let sequence = group.header.sequence;
            let is_applied = self
                .apply_entry(sequence, &header, data, unverified)
                .await?;
            if is_applied && header.kind == EntryKind::Extent && sequence > journal.flushed_sequence
            {
                self.unsynced_sources.insert(self.segment_path(&header));
            }
            applied_any |= is_applied;
        }
        if applied_any {
            self.groups += 1;
            self.bytes += body.len() as u64;
        }
        if self.buffered_bytes > MAX_BUFFERED_BYTES {
            self.write_buffered(unverified).await?;
        }
        Ok(true)
    }

    /// Whether the entry's partition exists, is not suspect, and has no checkpoint that covers the
    /// entry.
    fn needs_replay(&self, sequence: u64, entry: &EntryHeader) -> bool {
        let id = entry.topic_partition;
        let start = self.partitions.get(&id);
        self.topics.partitions.contains_key(&id)
            && !self.suspects.contains_key(&id)
            && start.is_none_or(|start| sequence > start.applied_sequence)
    }

    fn segment_path(&self, entry: &EntryHeader) -> PathBuf {
        let dir = &self.topics.partitions[&entry.topic_partition];
        Path::new(DATA_FOLDER)
            .join(dir)
            .join(log_file_name(entry.segment_base))
    }

    /// Whether the segment holds the extent's blocks with the right CRC.
    async fn extent_is_whole(&self, entry: &EntryHeader) -> Result<bool, RecoveryError> {
        let path = self.segment_path(entry);
        let read = async {
            let file = self.disk.storage.open(&path, OpenMode::Read).await?;
            let (mut crc, mut done) = (0, 0);
            let before = entry.position % BLOCK as u64;
            let (start, length) = (
                entry.position - before,
                entry.length as usize + before as usize,
            );
            while done < length {
                let step = (length - done).min(WRITE_BYTES);
                let bytes = file.read_at(start + done as u64, step).await?;
                if bytes.is_empty() {
                    break;
                }
                crc = crc32c::crc32c_append(crc, &bytes);
                done += bytes.len();
            }
            file.close().await?;
            Ok(done == length && crc == entry.data_crc)
        };
        match read.await {
            Err(error) if io::Error::kind(&error) == io::ErrorKind::NotFound => Ok(false),
            other => other.map_err(RecoveryError::io("read", &path)),
        }
    }

    /// Applies an entry. Returns `false` if it was skipped.
    async fn apply_entry(
        &mut self,
        sequence: u64,
        entry: &EntryHeader,
        data: &[u8],
        unverified: &mut UnverifiedPartitions,
    ) -> Result<bool, RecoveryError> {
        let id = entry.topic_partition;
        // Block backups were processed before the replay.
        if !self.needs_replay(sequence, entry) || entry.kind == EntryKind::Block {
            return Ok(false);
        }
        self.open(id)?;
        let Some(mut partition) = self.open.remove(&id) else {
            return Ok(false); // it is suspect
        };
        if unverified.is_open(id) && partition.continues_with(entry) {
            unverified.clear(id);
        }
        self.buffered_bytes -= partition.buffered_bytes().min(self.buffered_bytes);
        match self.apply_to(&mut partition, entry, data, unverified).await {
            Ok(()) => {
                self.buffered_bytes += partition.buffered_bytes();
                if partition.has_open_file() {
                    self.writing.insert(id);
                }
                self.open.insert(id, partition);
                if self.writing.len() > OPEN_FILES {
                    self.close_files().await?;
                }
            }
            Err(ReplayError::Suspect(reason)) => {
                partition.close_file().await?;
                self.suspects.insert(id, reason);
            }
            Err(ReplayError::Failed(error)) => return Err(error),
        }
        Ok(true)
    }

    async fn apply_to(
        &self,
        partition: &mut PartitionReplay,
        entry: &EntryHeader,
        data: &[u8],
        unverified: &UnverifiedPartitions,
    ) -> Result<(), ReplayError> {
        let in_doubt = unverified.is_open(entry.topic_partition);
        if in_doubt && entry.kind != EntryKind::LogStart {
            // The entry does not continue at the replay position, so data is missing.
            return Ok(());
        }
        partition.apply(&self.disk, entry, data).await?;
        if !in_doubt && partition.buffered_bytes() >= WRITE_BYTES {
            partition.write_whole_blocks(&self.disk).await?;
        }
        Ok(())
    }

    /// Opens a partition's replay unless it is open or suspect.
    fn open(&mut self, id: TopicPartition) -> Result<(), RecoveryError> {
        if self.open.contains_key(&id) || self.suspects.contains_key(&id) {
            return Ok(());
        }
        let dir = Path::new(DATA_FOLDER).join(&self.topics.partitions[&id]);
        let start = self.partitions.get(&id).cloned();
        let start = start.unwrap_or_else(PartitionStart::empty);
        match PartitionReplay::new(dir, start, self.begun.get(&id).cloned()) {
            Ok(partition) => {
                self.open.insert(id, partition);
            }
            Err(ReplayError::Suspect(reason)) => {
                self.suspects.insert(id, reason);
            }
            Err(ReplayError::Failed(error)) => return Err(error),
        }
        Ok(())
    }

    async fn close_files(&mut self) -> Result<(), RecoveryError> {
        for id in std::mem::take(&mut self.writing) {
            if let Some(partition) = self.open.get_mut(&id) {
                partition.close_file().await?;
            }
        }
        Ok(())
    }

    async fn write_buffered(
        &mut self,
        unverified: &UnverifiedPartitions,
    ) -> Result<(), RecoveryError> {
        self.buffered_bytes = 0;
        for (&id, partition) in &mut self.open {
            if !unverified.is_open(id) {
                partition.write_whole_blocks(&self.disk).await?;
            }
            partition.close_file().await?;
            self.buffered_bytes += partition.buffered_bytes();
        }
        Ok(())
    }

    /// Makes the replayed groups durable before segments get their exact lengths. If a power cut took
    /// a group afterwards, such a length would make its partition look [omitted](super::omitted).
    async fn sync_sources(&mut self) -> Result<(), RecoveryError> {
        let (storage, mut paths) = (self.disk.storage, Vec::new());
        for path in std::mem::take(&mut self.unsynced_sources) {
            // A lost segment makes only its own partition suspect.
            let exists = storage.exists(&path).await;
            if exists.map_err(RecoveryError::io("stat", &path))? {
                paths.push(path);
            }
        }
        if paths.is_empty() {
            return Ok(());
        }
        let synced = storage.sync_files(&paths).await;
        synced.map_err(RecoveryError::io("sync", Path::new(JOURNAL_FOLDER)))
    }

    /// Verifies and completes every replayed partition, and returns the state of all partitions.
    pub(super) async fn finish(mut self) -> Result<Outcome, RecoveryError> {
        self.sync_sources().await?;
        let mut open = std::mem::take(&mut self.open).into_iter();
        self.progress.begin("restoring partitions", open.len());
        while open.len() > 0 {
            let some = open.by_ref().take(SYNCED_TOGETHER).collect();
            self.finish_some(some).await?;
        }
        let (known, suspects) = (&self.topics.partitions, &self.suspects);
        self.partitions
            .retain(|id, _| known.contains_key(id) && !suspects.contains_key(id));
        for start in self.partitions.values_mut() {
            // Sequences restart in each generation.
            start.applied_sequence = 0;
        }
        let data = Path::new(DATA_FOLDER);
        let synced = self.disk.storage.sync_dir(data).await;
        synced.map_err(RecoveryError::io("sync", data))?;
        Ok(Outcome {
            partitions: self.partitions,
            suspects: self.suspects,
            groups: self.groups,
            bytes: self.bytes,
        })
    }

    /// Finishes partitions that share the syncs of their files.
    async fn finish_some(
        &mut self,
        partitions: Vec<(TopicPartition, PartitionReplay)>,
    ) -> Result<(), RecoveryError> {
        let (disk, count) = (&self.disk, partitions.len());
        let dirs = partitions.iter().map(|(_, it)| it.dir().to_owned());
        let dirs = disk.storage.list_folders(dirs.collect()).await;
        let mut finished = stream::iter(partitions.into_iter().zip(dirs))
            .map(async |((id, partition), entries)| (id, partition.finish(disk, entries).await))
            .buffered(CONCURRENCY);
        let mut unsynced = Unsynced::default();
        while let Some((id, finished)) = finished.next().await {
            match finished {
                Ok((start, files)) => {
                    self.partitions.insert(id, start);
                    unsynced.extend(files);
                }
                Err(ReplayError::Suspect(reason)) => {
                    self.suspects.insert(id, reason);
                }
                Err(ReplayError::Failed(error)) => return Err(error),
            }
            if unsynced.bytes() > UNSYNCED_BYTES {
                std::mem::take(&mut unsynced).persist(disk.storage).await?;
            }
        }
        unsynced.persist(disk.storage).await?;
        self.progress.advance(count);
        Ok(())
    }
}

/// The size of the checkpointed partial last block.
fn partial_bytes(start: &PartitionStart) -> usize {
    usize::try_from(start.position % BLOCK as u64).expect("less than a block")
}

/// Returns what the segment has of the checkpointed partial last block.
///
/// # Errors
/// The reason why the partition is suspect: the segment lacks data before that block, which has no
/// backup, or it [cannot be read](super::unreadable).
fn partial_block(path: &Path, start: &PartitionStart, read: PartRead) -> Result<Vec<u8>, String> {
    let begun = partial_bytes(start);
    let block = start.position - begun as u64;
    match read {
        Ok((_, length)) if length < block => Err(format!(
            "{} holds {length} bytes and the checkpoint says {}",
            path.display(),
            start.position
        )),
        Ok((bytes, _)) => Ok(bytes),
        Err(error) if error.kind() == io::ErrorKind::NotFound => match block {
            0 => Ok(Vec::new()),
            _ => Err(format!("{} is missing", path.display())),
        },
        Err(error) => Err(unreadable_reason(path, &error)),
    }
}
