//! Reads the last run's journals and rings, and determines which of their groups must be intact.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use corelog_collections::InsertAll;
use corelog_runtime::Storage;
use corelog_types::TopicPartition;
use futures_util::future::LocalBoxFuture;

use super::copied_directory::{has_restored_extents, is_journal_copied, record_copy};
use super::journal_holes::{Hole, find_holes};
use super::last_run::{LastRun, LastShard};
use super::omitted::may_omit_any;
use super::owners::assign_owners;
use super::ring::{find_loss, read_ring};
use super::{KnownTopics, Replayers};
use crate::journal::ring_scan::ScannedRing;
use crate::journal::{ScannedJournal, scan_shard_journals};
use crate::paths::JOURNAL_FOLDER;
use crate::{Generation, RecoveryError};

/// The journal of one shard, and what else its replay must know.
pub(super) struct ShardJournal {
    pub(super) shard: LastShard,
    pub(super) journal: ScannedJournal,
    pub(super) ring: ScannedRing,
    /// Set if the ring lacks copies that may have been acknowledged.
    pub(super) ring_loss: Option<String>,
    /// The partitions with an entry in the journal or the ring.
    pub(super) touched: BTreeSet<TopicPartition>,
    /// The partitions whose entries are replayed from here, and from no other journal.
    pub(super) owned: BTreeSet<TopicPartition>,
    /// Groups up to this one must be intact: they were fsynced, or were written and the machine has
    /// not rebooted since.
    pub(super) kept: u64,
    /// The partitions that a loss in the shard's files may concern, each with its last checkpointed
    /// sequence: its own, and those without an owner. Empty if nothing is lost.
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

    /// Whether groups or copies are corrupt or missing.
    pub(super) fn has_losses(&self) -> bool {
        self.ring_loss.is_some() || !self.holes().is_empty()
    }

    pub(super) fn has_entry_after(&self, id: TopicPartition, sequence: u64) -> bool {
        let mut copies = self.ring.appends();
        self.journal.last_groups.get(&id) > Some(&sequence)
            || copies.any(|it| it.entry.topic_partition == id && it.first_group > sequence)
    }

    /// The partitions that the shard had opened before its checkpoint was made.
    pub(super) fn touched_before_checkpoint(&self) -> BTreeSet<TopicPartition> {
        let flushed = self.shard.flushed_sequence;
        let groups = self.journal.first_groups.iter();
        let groups = groups.filter(|(_, first)| **first <= flushed);
        // Not by `first_group`, which is 1 in the first copies of a log that was opened later.
        let copies = (self.ring.appends()).filter(|it| it.written_sequence < flushed);
        let copies = copies.map(|it| it.entry.topic_partition);
        groups.map(|(id, _)| *id).chain(copies).insert_all()
    }
}

/// Scans all shards' journals, and gives each partition to one of them.
pub(super) async fn scan(
    storage: &Storage,
    replayers: &mut Replayers,
    topics: &KnownTopics,
    last_run: &mut LastRun,
    disk_failed: bool,
) -> Result<Vec<ShardJournal>, RecoveryError> {
    let generation = last_run.generation;
    let may_skip = !may_omit_any(storage, topics, last_run).await?;
    let requests = last_run.shards.iter().map(|shard| {
        let is_skipped = may_skip && shard.is_all_covered();
        let request = ScanRequest {
            shard: shard.clone(),
            generation,
            covered: is_skipped.then(|| last_run.journaled_by(shard)),
        };
        (shard.id, request)
    });
    let mut journals = replayers.run(storage, requests.collect(), scan_one).await?;
    if generation.is_since(storage.boot()) && !disk_failed {
        if is_journal_copied(storage).await? {
            tracing::info!(
                "the journal is read as after a power cut: its files have new inodes or ctimes, as \
                 after a copy, chown or chmod"
            );
        } else if has_restored_extents(storage, topics, &journals).await? {
            tracing::warn!("segments were restored, so the journal is read as after a power cut");
            record_copy(storage, generation).await?;
        } else {
            journals.iter_mut().for_each(expect_unsynced_writes);
        }
    }
    assign_owners(topics, last_run, &mut journals);
    Ok(journals)
}

struct ScanRequest {
    shard: LastShard,
    generation: Generation,
    /// The partitions with entries, if the files need not be read.
    covered: Option<BTreeSet<TopicPartition>>,
}

fn scan_one(
    storage: Storage,
    request: ScanRequest,
) -> LocalBoxFuture<'static, Result<ShardJournal, RecoveryError>> {
    Box::pin(async move {
        let (shard, generation) = (request.shard, request.generation);
        let (ring, journal) = match request.covered {
            Some(touched) => (ScannedRing::default(), ScannedJournal::covered(touched)),
            None => (
                read_ring(&storage, &shard, generation).await?,
                scan_shard_journals(&storage, &shard.journals, shard.id, generation)
                    .await
                    .map_err(RecoveryError::io("read", Path::new(JOURNAL_FOLDER)))?,
            ),
        };
        let recorded = shard.progress.as_ref().map_or(0, |it| it.flushed_sequence);
        let kept = recorded
            .max(journal.flushed_sequence)
            .max(shard.flushed_sequence);
        Ok(ShardJournal {
            shard,
            touched: ring
                .appends()
                .map(|it| it.entry.topic_partition)
                .chain(journal.touched.iter().copied())
                .insert_all(),
            ring_loss: None,
            ring,
            journal,
            kept,
            owned: BTreeSet::new(),
            possible_partitions: BTreeMap::new(),
        })
    })
}

/// If only the process has ended, every completed write must be there, fsynced or not.
fn expect_unsynced_writes(scanned: &mut ShardJournal) {
    let (shard, ring) = (&scanned.shard, &scanned.ring);
    let recorded = shard.progress.as_ref().map_or(0, |it| it.written_sequence);
    let written = recorded
        .max(scanned.journal.written_sequence)
        .max(ring.written_sequence());
    scanned.kept = scanned.kept.max(written);
    scanned.ring_loss = find_loss(ring, shard).filter(|_| !shard.is_all_covered());
}
