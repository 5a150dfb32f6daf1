//! What the first shard does around the replay of the journals: it saves the partial blocks that will
//! be rewritten, and merges the results.
//!
//! The replays need not agree on anything, because each partition has one [owner](super::owners). A
//! replay finds fault with another partition only if that has none, and so is not replayed.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use corelog_collections::InsertAll;
use corelog_runtime::{BLOCK, PartRead, Progress, Storage};
use corelog_types::TopicPartition;
use crc32c::crc32c;

use super::replay::replay_journal;
use super::scan::ShardJournal;
use super::unreadable::{is_unreadable, unreadable_reason};
use super::{KnownTopics, Replayers};
use crate::journal::partial_blocks::{self, PartialBlocks};
use crate::partition::Redundancy;
use crate::paths::DATA_FOLDER;
use crate::reread::read_with_retries;
use crate::segments::log_file_name;
use crate::{Generation, PartitionStart, RecoveryError};

/// What the replays of all journals begin with.
#[derive(Clone)]
pub(super) struct ReplayPlan {
    pub(super) topics: KnownTopics,
    pub(super) partitions: BTreeMap<TopicPartition, PartitionStart>,
    /// Their files are not touched.
    pub(super) suspects: BTreeMap<TopicPartition, String>,
    /// The checkpointed partial last blocks.
    pub(super) begun: PartialBlocks,
    /// The partitions whose segment lacks that block.
    pub(super) torn: BTreeSet<TopicPartition>,
    pub(super) disk_failed: bool,
    pub(super) progress: Progress,
}

/// The result of replaying one journal, or all.
#[derive(Default)]
pub(super) struct Outcome {
    pub(super) partitions: BTreeMap<TopicPartition, PartitionStart>,
    pub(super) suspects: BTreeMap<TopicPartition, String>,
    pub(super) groups: u64,
    pub(super) bytes: u64,
}

impl Outcome {
    pub(super) fn suspect(&mut self, id: TopicPartition, reason: String) {
        // A later startup may lack the evidence of this loss, and must not replay the partition.
        if self.suspects.get(&id).is_none_or(|it| is_unreadable(it)) {
            self.suspects.insert(id, reason);
        }
    }
}

impl ReplayPlan {
    pub(super) fn new(
        topics: &KnownTopics,
        partitions: BTreeMap<TopicPartition, PartitionStart>,
        suspects: BTreeMap<TopicPartition, String>,
        disk_failed: bool,
        progress: &Progress,
    ) -> Self {
        Self {
            topics: topics.clone(),
            partitions,
            suspects,
            begun: PartialBlocks::new(),
            torn: BTreeSet::new(),
            disk_failed,
            progress: progress.clone(),
        }
    }

    /// Replays the `journals` of `generation`, and returns the state of all partitions. Their partial
    /// blocks are saved in `backup` first.
    pub(super) async fn run(
        mut self,
        storage: &Storage,
        replayers: &mut Replayers,
        journals: Vec<ShardJournal>,
        generation: Generation,
        backup: &Path,
    ) -> Result<Outcome, RecoveryError> {
        self.back_up_partial_blocks(storage, &journals, generation, backup)
            .await?;
        let owned = journals.iter().map(|it| it.owned.len()).sum();
        self.progress.begin("restoring partitions", owned);
        let (plan, memory_bytes) = (Arc::new(self), replayers.memory_bytes);
        let journals = journals.into_iter();
        let journals = journals.map(|it| (it.shard.id, (Arc::clone(&plan), it, memory_bytes)));
        let replayed = replayers.run(storage, journals.collect(), replay_journal);
        let replayed = replayed.await?;
        let data = Path::new(DATA_FOLDER);
        let synced = storage.sync_dir(data).await;
        synced.map_err(RecoveryError::io("sync", data))?;
        Ok(Arc::unwrap_or_clone(plan).merge(replayed))
    }

    fn merge(self, replayed: Vec<Outcome>) -> Outcome {
        let mut all = Outcome {
            partitions: self.partitions,
            suspects: self.suspects,
            ..Outcome::default()
        };
        for one in replayed {
            all.partitions.extend(one.partitions);
            for (id, reason) in one.suspects {
                all.suspect(id, reason);
            }
            all.groups += one.groups;
            all.bytes += one.bytes;
        }
        let (known, suspects) = (&self.topics.partitions, &all.suspects);
        all.partitions
            .retain(|id, _| known.contains_key(id) && !suspects.contains_key(id));
        for start in all.partitions.values_mut() {
            // Sequences restart in each generation.
            start.applied_sequence = 0;
        }
        all
    }

    /// Backs up the partial last blocks of the partitions that will be rewritten, in `backup`. One that
    /// is intact nowhere is taken as it is, if other replicas can repair it.
    async fn back_up_partial_blocks(
        &mut self,
        storage: &Storage,
        journals: &[ShardJournal],
        generation: Generation,
        backup: &Path,
    ) -> Result<(), RecoveryError> {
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
        let mut corrupt = Vec::new();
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
            self.torn.insert(id);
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
