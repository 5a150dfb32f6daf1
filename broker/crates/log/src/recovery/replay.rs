//! Applies one journal's entries to the segments of the partitions that it owns, in the order in which
//! they were written. It runs on any shard.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use corelog_runtime::{BLOCK, OpenMode, Storage};
use corelog_types::TopicPartition;
use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt, stream};

use super::journal_holes::UnverifiedPartitions;
use super::partition_replay::{PartitionReplay, ReplayError};
use super::plan::{Outcome, ReplayPlan};
use super::scan::ShardJournal;
use super::segment_rewrite::{Disk, Unsynced, WRITE_BYTES};
use crate::canary::{Canary, is_planted};
use crate::journal::format::{EntryHeader, EntryKind};
use crate::journal::ring_scan::ScannedRing;
use crate::journal::{ScannedGroup, ScannedJournal};
use crate::paths::{DATA_FOLDER, JOURNAL_FOLDER};
use crate::segments::log_file_name;
use crate::{PartitionStart, RecoveryError};

/// The most bytes buffered across all partitions before they are written. A shard with less than twice
/// this memory buffers less.
const MAX_BUFFERED_BYTES: usize = 64 << 20;
/// Segments that stay open between their writes; one more closes them all.
const OPEN_FILES: usize = 32;
/// One partition's files are read or written at a time for each this many bytes that may be buffered.
/// Reading one back takes two windows of memory.
const BYTES_PER_CONCURRENT_PARTITION: usize = 4 << 20;
/// Partitions that share a sync of their files.
const SYNCED_TOGETHER: usize = 2500;
/// The bytes that wait for that sync are this fraction of those that may be buffered.
const UNSYNCED_DIVISOR: usize = 4;

struct Replay<'a> {
    disk: Disk<'a>,
    plan: &'a ReplayPlan,
    owned: BTreeSet<TopicPartition>,
    /// The partitions that were replayed, and the new suspects.
    outcome: Outcome,
    open: BTreeMap<TopicPartition, PartitionReplay>,
    /// The partitions that may have a file open.
    writing: BTreeSet<TopicPartition>,
    /// The journals and segments that hold replayed groups which may not have been fsynced.
    unsynced_sources: BTreeSet<PathBuf>,
    buffered_bytes: usize,
    max_buffered_bytes: usize,
}

/// Replays `journal` with about `memory_bytes`, and makes the result durable.
pub(super) fn replay_journal(
    storage: Storage,
    (plan, mut journal, memory_bytes): (Arc<ReplayPlan>, ShardJournal, usize),
) -> LocalBoxFuture<'static, Result<Outcome, RecoveryError>> {
    Box::pin(async move {
        let mut replay = Replay {
            disk: Disk::new(&storage, plan.disk_failed),
            plan: &plan,
            owned: std::mem::take(&mut journal.owned),
            outcome: Outcome::default(),
            open: BTreeMap::new(),
            writing: BTreeSet::new(),
            unsynced_sources: BTreeSet::new(),
            buffered_bytes: 0,
            max_buffered_bytes: MAX_BUFFERED_BYTES.min(memory_bytes / 2),
        };
        for id in &plan.torn {
            // Restore the torn block even if no entry is replayed.
            if replay.owned.contains(id) {
                replay.open(*id)?;
            }
        }
        replay.apply_journal(journal).await?;
        replay.finish().await
    })
}

impl Replay<'_> {
    async fn apply_journal(&mut self, from: ShardJournal) -> Result<(), RecoveryError> {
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
        let (dir, mut bodies) = (Path::new(JOURNAL_FOLDER), journal.bodies(self.disk.storage));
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
        let closed = bodies.close().await;
        closed.map_err(RecoveryError::io("close", dir))?;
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
        Ok(())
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
                self.outcome.bytes += copy.bytes.len() as u64;
            }
            if self.buffered_bytes > self.max_buffered_bytes {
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
            self.outcome.suspect(id, reason);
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
            self.outcome.groups += 1;
            self.outcome.bytes += body.len() as u64;
        }
        if self.buffered_bytes > self.max_buffered_bytes {
            self.write_buffered(unverified).await?;
        }
        Ok(true)
    }

    /// Whether the entry's partition exists, belongs to this journal, is not suspect, and has no
    /// checkpoint that covers the entry.
    fn needs_replay(&self, sequence: u64, entry: &EntryHeader) -> bool {
        let id = entry.topic_partition;
        let start = self.plan.partitions.get(&id);
        self.plan.topics.partitions.contains_key(&id)
            && self.owned.contains(&id)
            && !self.is_suspect(id)
            && start.is_none_or(|start| sequence > start.applied_sequence)
    }

    fn is_suspect(&self, id: TopicPartition) -> bool {
        self.plan.suspects.contains_key(&id) || self.outcome.suspects.contains_key(&id)
    }

    fn segment_path(&self, entry: &EntryHeader) -> PathBuf {
        let dir = &self.plan.topics.partitions[&entry.topic_partition];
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
                self.outcome.suspects.insert(id, reason);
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
        if self.open.contains_key(&id) || self.is_suspect(id) {
            return Ok(());
        }
        let dir = Path::new(DATA_FOLDER).join(&self.plan.topics.partitions[&id]);
        let start = self.plan.partitions.get(&id).cloned();
        let start = start.unwrap_or_else(PartitionStart::empty);
        match PartitionReplay::new(dir, start, self.plan.begun.get(&id).cloned()) {
            Ok(partition) => {
                self.open.insert(id, partition);
            }
            Err(ReplayError::Suspect(reason)) => {
                self.outcome.suspects.insert(id, reason);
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

    /// Verifies and completes every replayed partition.
    async fn finish(mut self) -> Result<Outcome, RecoveryError> {
        self.sync_sources().await?;
        let mut open = std::mem::take(&mut self.open).into_iter();
        self.plan.progress.advance(self.owned.len() - open.len());
        while open.len() > 0 {
            let some = open.by_ref().take(SYNCED_TOGETHER).collect();
            self.finish_some(some).await?;
        }
        Ok(self.outcome)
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
            .buffered((self.max_buffered_bytes / BYTES_PER_CONCURRENT_PARTITION).max(1));
        let mut unsynced = Unsynced::default();
        while let Some((id, finished)) = finished.next().await {
            match finished {
                Ok((start, files)) => {
                    self.outcome.partitions.insert(id, start);
                    unsynced.extend(files);
                }
                Err(ReplayError::Suspect(reason)) => {
                    self.outcome.suspects.insert(id, reason);
                }
                Err(ReplayError::Failed(error)) => return Err(error),
            }
            if unsynced.bytes() > self.max_buffered_bytes / UNSYNCED_DIVISOR {
                std::mem::take(&mut unsynced).persist(disk.storage).await?;
            }
        }
        unsynced.persist(disk.storage).await?;
        self.plan.progress.advance(count);
        Ok(())
    }
}
