//! Loads the previous run's checkpoints and locates its journals.
//!
//! They are in `journal/`. If a recovery moved some to `journal/set-aside-<generation>/` and
//! crashed before it wrote `start.checkpoint`, they are read from there too.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use corelog_collections::InsertAll;
use corelog_protocol::ShardId;
use corelog_runtime::Storage;
use corelog_types::TopicPartition;

use super::RecoveryRules;
use super::lost_checkpoints::{is_outdated, later_generation, unused_generation};
use crate::canary::{Canary, is_planted};
use crate::checkpoint::format::{
    Checkpoint, MAX_CHECKPOINT_BYTES, has_high_watermarks, has_wrong_format_number, other_format,
    start_checkpoint_path,
};
use crate::journal::format::GroupHeader;
use crate::journal::{ProgressFile, partial_blocks};
use crate::paths::{DATA_FOLDER, JOURNAL_FOLDER};
use crate::{Generation, PartitionStart, RecoveryError, ShardFile};

/// A file of saved blocks, or a checkpoint, is copied up to this size.
const LARGEST_COPY: u64 = MAX_CHECKPOINT_BYTES;
/// The name prefix, before the generation, of a directory of preserved journals.
pub(super) const QUARANTINE_PREFIX: &str = "set-aside-";

#[derive(Debug)]
pub(super) struct LastRun {
    pub(super) generation: Generation,
    pub(super) partitions: BTreeMap<TopicPartition, PartitionStart>,
    pub(super) suspects: BTreeMap<TopicPartition, String>,
    /// The shard whose checkpoint has given a partition its state.
    pub(super) listed_by: BTreeMap<TopicPartition, ShardId>,
    /// What other shards' checkpoints say of those partitions, until [`super::owners`] has chosen.
    pub(super) further_listings: Vec<(TopicPartition, ShardId, PartitionStart)>,
    pub(super) shards: Vec<LastShard>,
    /// The run predates replication and kept no high watermarks, so all its records are committed.
    pub(super) is_all_committed: bool,
    /// Why `start.checkpoint` is unusable, if recovery continues without it.
    pub(super) lost_start: Option<String>,
}

/// The files of one shard.
#[derive(Debug, Clone)]
pub(super) struct LastShard {
    pub(super) id: ShardId,
    pub(super) journals: Vec<PathBuf>,
    /// Its page cache ring. There may be a second one in the directory of preserved journals.
    pub(super) rings: Vec<PathBuf>,
    pub(super) saved_blocks: Option<PathBuf>,
    checkpoint: Option<PathBuf>,
    /// Why the shard's checkpoint is unusable, if recovery continues without it.
    pub(super) lost_checkpoint: Option<String>,
    /// The partitions in its checkpoint.
    pub(super) overlay: BTreeSet<TopicPartition>,
    /// Every group up to this one is in the segments.
    pub(super) covered_sequence: u64,
    /// The last fsynced sequence according to its checkpoint.
    pub(super) flushed_sequence: u64,
    /// The record in its progress file.
    pub(super) progress: Option<GroupHeader>,
}

impl LastShard {
    /// It wrote a checkpoint in its run.
    pub(super) fn has_checkpoint(&self) -> bool {
        self.checkpoint.is_some()
    }

    /// It shut down cleanly, and its checkpoint covers its whole journal.
    pub(super) fn is_all_covered(&self) -> bool {
        let last_group = self.progress.as_ref().and_then(ProgressFile::last_group);
        let is_covered =
            last_group == Some(self.covered_sequence) || is_planted(Canary::CleanShutdownAssumed);
        is_covered && self.has_checkpoint() && self.lost_checkpoint.is_none()
    }
}

/// Frees the space of a past generation's preserved journals. Their directory stays, because it
/// keeps the generation's number from being used again.
pub(super) async fn discard_journals(
    storage: &Storage,
    generation: Generation,
) -> Result<(), RecoveryError> {
    let dir = journal_quarantine_dir(generation);
    let entries = storage.list(&dir).await;
    for entry in entries.map_err(RecoveryError::io("list", &dir))? {
        let path = dir.join(entry.name);
        if matches!(ShardFile::of(&path), Some((_, ShardFile::Journal(_)))) {
            let removed = storage.remove_if_there(&path).await;
            removed.map_err(RecoveryError::io("remove", &path))?;
        }
    }
    let synced = storage.sync_dir(&dir).await;
    synced.map_err(RecoveryError::io("sync", &dir))
}

/// The directory that protects a generation's journals from reuse.
pub(super) fn journal_quarantine_dir(generation: Generation) -> PathBuf {
    Path::new(JOURNAL_FOLDER).join(format!("{QUARANTINE_PREFIX}{}", generation.number))
}

impl LastRun {
    pub(super) async fn load(
        storage: &Storage,
        rules: RecoveryRules,
    ) -> Result<LastRun, RecoveryError> {
        let mut files = list_files(storage, Path::new(JOURNAL_FOLDER)).await?;
        let mut run = match LastRun::load_start(storage, &files, rules).await {
            Ok(Some(run)) => run,
            Ok(None) => return Ok(LastRun::empty(Generation { number: 0, salt: 0 })),
            Err(RecoveryError::Checkpoint { path, problem }) if rules.has_replicas => LastRun {
                lost_start: Some(format!("{} is {problem}", path.display())),
                ..LastRun::empty(unused_generation(storage, &files).await?)
            },
            Err(error) => return Err(error),
        };
        let quarantine_dir = journal_quarantine_dir(run.generation);
        let exists = storage.exists(&quarantine_dir).await;
        if exists.map_err(RecoveryError::io("stat", &quarantine_dir))? {
            files.extend(list_files(storage, &quarantine_dir).await?);
        }
        run.load_shards(storage, files, rules).await?;
        Ok(run)
    }

    /// Loads an earlier run, with those of its shards that were set aside in `dir`.
    pub(super) async fn load_set_aside(
        storage: &Storage,
        dir: &Path,
    ) -> Result<LastRun, RecoveryError> {
        let rules = RecoveryRules::ALONE;
        let path = dir.join(start_checkpoint_path().file_name().unwrap_or_default());
        let start = load_checkpoint(storage, &path, None, rules).await?;
        let Some((start, has_high_watermarks)) = start else {
            let problem = "missing".to_owned();
            return Err(RecoveryError::Checkpoint { path, problem });
        };
        let mut run = LastRun {
            partitions: start.partitions,
            is_all_committed: !has_high_watermarks,
            ..LastRun::empty(start.generation)
        };
        let files = list_files(storage, dir).await?;
        run.load_shards(storage, files, rules).await?;
        Ok(run)
    }

    async fn load_shards(
        &mut self,
        storage: &Storage,
        files: Vec<PathBuf>,
        rules: RecoveryRules,
    ) -> Result<(), RecoveryError> {
        let mut shards: BTreeMap<ShardId, Vec<(ShardFile, PathBuf)>> = BTreeMap::new();
        let mut progress = BTreeMap::new();
        for path in files {
            if let Some((shard, file)) = ShardFile::of(&path) {
                shards.entry(shard).or_default().push((file, path));
            } else if let Some(shard) = ShardFile::progress_owner(&path)
                && let Some(record) = ProgressFile::load(storage, &path, shard, self.generation)
                    .await
                    .map_err(RecoveryError::io("read", &path))?
            {
                // All other files of the shard may be gone.
                shards.entry(shard).or_default();
                progress.insert(shard, record);
            }
        }
        // Saved blocks are useless without a journal.
        let is_relevant = |(file, _): &(ShardFile, PathBuf)| *file != ShardFile::SavedBlocks;
        shards.retain(|id, files| progress.contains_key(id) || files.iter().any(is_relevant));
        for (shard, files) in shards {
            self.load_shard(storage, shard, files, progress.remove(&shard), rules)
                .await?;
        }
        Ok(())
    }

    /// The partitions that had journal entries, according to the shard's checkpoint.
    pub(super) fn journaled_by(&self, shard: &LastShard) -> BTreeSet<TopicPartition> {
        let has_entries = |id: &TopicPartition| {
            let start = self.partitions.get(id);
            start.is_some_and(|start| start.applied_sequence > 0)
        };
        shard
            .overlay
            .iter()
            .copied()
            .filter(has_entries)
            .insert_all()
    }

    fn empty(generation: Generation) -> LastRun {
        LastRun {
            generation,
            partitions: BTreeMap::new(),
            suspects: BTreeMap::new(),
            listed_by: BTreeMap::new(),
            further_listings: Vec::new(),
            shards: Vec::new(),
            is_all_committed: false,
            lost_start: None,
        }
    }

    /// Loads `start.checkpoint`. Returns `None` on the first startup. `files` lists the journal
    /// directory.
    async fn load_start(
        storage: &Storage,
        files: &[PathBuf],
        rules: RecoveryRules,
    ) -> Result<Option<LastRun>, RecoveryError> {
        let path = start_checkpoint_path();
        let Some((start, has_high_watermarks)) =
            load_checkpoint(storage, &path, None, rules).await?
        else {
            // A missing checkpoint is valid only on the first startup, when there is no data
            // either.
            let data = Path::new(DATA_FOLDER);
            let listed = storage.list(data).await;
            let dirs = listed.map_err(RecoveryError::io("list", data))?;
            let has_run =
                rules.has_replicas && later_generation(storage, files, 0).await?.is_some();
            if has_run || !dirs.is_empty() || files.iter().any(|path| is_journal(path)) {
                let problem = "missing".to_owned();
                return Err(RecoveryError::Checkpoint { path, problem });
            }
            return Ok(None);
        };
        // Only with replicas: the operator of a single broker may restore preserved journals on
        // purpose.
        if rules.has_replicas
            && let Some(later) = later_generation(storage, files, start.generation.number).await?
        {
            let problem = format!("older than generation {later}, which has run since");
            return Err(RecoveryError::Checkpoint { path, problem });
        }
        Ok(Some(LastRun {
            partitions: start.partitions,
            suspects: start.suspects,
            // Formats without high watermarks predate replication. With replicas, distrust the
            // version: the CRC does not cover it, and an empty checkpoint parses as any version.
            is_all_committed: !has_high_watermarks && !rules.has_replicas,
            ..LastRun::empty(start.generation)
        }))
    }

    async fn load_shard(
        &mut self,
        storage: &Storage,
        id: ShardId,
        files: Vec<(ShardFile, PathBuf)>,
        progress: Option<GroupHeader>,
        rules: RecoveryRules,
    ) -> Result<(), RecoveryError> {
        let mut shard = LastShard {
            id,
            journals: Vec::new(),
            rings: Vec::new(),
            saved_blocks: None,
            checkpoint: None,
            lost_checkpoint: None,
            overlay: BTreeSet::new(),
            covered_sequence: 0,
            flushed_sequence: 0,
            progress,
        };
        let mut checkpoints = Vec::new();
        for (file, path) in files {
            match file {
                ShardFile::CACHE_RING => shard.rings.push(path),
                ShardFile::Journal(_) => shard.journals.push(path),
                ShardFile::SavedBlocks => shard.saved_blocks = shard.saved_blocks.or(Some(path)),
                ShardFile::Checkpoint => checkpoints.push(path),
            }
        }
        for path in checkpoints {
            if self.lost_start.is_some() {
                shard.checkpoint = Some(path); // to be set aside
                continue;
            }
            let overlay = match load_checkpoint(storage, &path, Some(self.generation), rules).await
            {
                Ok(Some((overlay, _))) => overlay,
                Ok(None) => continue,
                Err(RecoveryError::Checkpoint { problem, .. }) if rules.has_replicas => {
                    if !is_outdated(storage, &path, self.generation).await? {
                        shard.lost_checkpoint = Some(format!("{} is {problem}", path.display()));
                        shard.checkpoint = Some(path);
                    }
                    continue;
                }
                Err(error) => return Err(error),
            };
            if overlay.generation == self.generation {
                shard.checkpoint = Some(path);
                shard.overlay = overlay.partitions.keys().copied().insert_all();
                shard.covered_sequence = overlay.covered_sequence;
                shard.flushed_sequence = overlay.flushed_sequence.max(overlay.covered_sequence);
                // A shard's checkpoint lists a suspect partition only after its old log was
                // removed.
                self.suspects.retain(|id, _| !shard.overlay.contains(id));
                for (partition, start) in overlay.partitions {
                    if *self.listed_by.entry(partition).or_insert(id) == id {
                        self.partitions.insert(partition, start);
                    } else {
                        self.further_listings.push((partition, id, start));
                    }
                }
            }
        }
        self.shards.push(shard);
        Ok(())
    }

    /// Moves these shards' files to a directory where they are never reused, with copies of the
    /// files that recovery overwrites. Recovery reads them there until the next `start.checkpoint`
    /// is written.
    pub(super) async fn quarantine(
        &self,
        storage: &Storage,
        shards: &[LastShard],
    ) -> Result<(), RecoveryError> {
        let dir = journal_quarantine_dir(self.generation);
        let created = storage.create_dir_all(&dir).await;
        created.map_err(RecoveryError::io("create", &dir))?;
        // The directory must be durable before files move into it.
        let journal_dir = Path::new(JOURNAL_FOLDER);
        let synced = storage.sync_dir(journal_dir).await;
        synced.map_err(RecoveryError::io("sync", journal_dir))?;
        for path in [start_checkpoint_path(), partial_blocks::path()] {
            let Some(name) = path.file_name() else {
                continue;
            };
            let copy = dir.join(name);
            match storage.read_file(&path, LARGEST_COPY).await {
                Ok(bytes) => {
                    let written = storage.replace_file(&copy, &bytes).await;
                    written.map_err(RecoveryError::io("write", &copy))?;
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(RecoveryError::io("read", &path)(error)),
            }
        }
        for shard in shards {
            let others = shard.checkpoint.iter().chain(&shard.saved_blocks);
            for path in shard.journals.iter().chain(&shard.rings).chain(others) {
                let Some(name) = path.file_name() else {
                    continue;
                };
                let target = dir.join(name);
                if *path == target {
                    continue; // an earlier attempt came this far
                }
                let exists = storage.exists(&target).await;
                if exists.map_err(RecoveryError::io("stat", &target))? {
                    let error = io::Error::from(io::ErrorKind::AlreadyExists);
                    return Err(RecoveryError::io("set aside a journal as", &target)(error));
                }
                let moved = storage.rename(path, &target).await;
                moved.map_err(RecoveryError::io("move", path))?;
            }
            // A later replay needs it to notice a lost journal file.
            let path = ShardFile::progress_path(shard.id);
            let target = dir.join(path.file_name().unwrap_or_default());
            match storage.rename(&path, &target).await {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                moved => moved.map_err(RecoveryError::io("move", &path))?,
            }
        }
        // Fsync the target first, so that a crash cannot leave a file in neither directory.
        for dir in [&dir, Path::new(JOURNAL_FOLDER)] {
            let synced = storage.sync_dir(dir).await;
            synced.map_err(RecoveryError::io("sync", dir))?;
        }
        Ok(())
    }
}

fn is_journal(path: &Path) -> bool {
    matches!(ShardFile::of(path), Some((_, ShardFile::Journal(_))))
}

async fn list_files(storage: &Storage, dir: &Path) -> Result<Vec<PathBuf>, RecoveryError> {
    let listed = storage.list(dir).await;
    let entries = listed.map_err(RecoveryError::io("list", dir))?;
    let files = entries.into_iter().filter(|entry| !entry.is_dir);
    Ok(files.map(|entry| dir.join(entry.name)).collect())
}

/// Loads a checkpoint, and whether its version has high watermarks. Returns `None` if it is
/// missing, or has an unsupported version and a generation other than `of`.
async fn load_checkpoint(
    storage: &Storage,
    path: &Path,
    of: Option<Generation>,
    rules: RecoveryRules,
) -> Result<Option<(Checkpoint, bool)>, RecoveryError> {
    let exists = storage.exists(path).await;
    if !exists.map_err(RecoveryError::io("stat", path))? {
        return Ok(None);
    }
    let read = storage.read_file(path, MAX_CHECKPOINT_BYTES).await;
    let bytes = read.map_err(RecoveryError::io("read", path))?;
    if let Some((found, generation)) = other_format(&bytes) {
        if of.is_some_and(|of| of != generation) {
            return Ok(None);
        }
        let path = path.to_owned();
        // In a cluster the feature level rules out a newer version, so this is corruption.
        if rules.has_replicas && has_wrong_format_number(&bytes) {
            let problem = format!("damaged (it names format {found})");
            return Err(RecoveryError::Checkpoint { path, problem });
        }
        return Err(RecoveryError::OtherFormat { path, found });
    }
    Checkpoint::decode(&bytes)
        .map(|checkpoint| Some((checkpoint, has_high_watermarks(&bytes))))
        .map_err(|problem| RecoveryError::Checkpoint {
            path: path.to_owned(),
            problem,
        })
}
