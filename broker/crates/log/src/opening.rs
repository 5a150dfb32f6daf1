//! Opens existing logs and creates new ones. Both work on many partitions at once, to share reads
//! and fsyncs.

pub(crate) mod completeness;
mod corrupt_batches;
mod manifest;
mod txn_indexes;
mod unclaimed;
mod unknown_transactions;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use completeness::{Repairs, load_lost_offsets};
use corelog_collections::InsertAll;
use corelog_protocol::{Offset, TopicId};
use corelog_runtime::{
    AppendBuffer, BLOCK, DirEntry, OpenMode, Part, PartRead, SpacePriority, Storage,
};
use corelog_types::TopicPartition;
use corrupt_batches::CorruptBatches;
use futures_util::future::LocalBoxFuture;
use unknown_transactions::{TransactionRecovery, may_hold_foreign_transactions};

use super::recovery::adoption::{self, Origin};
use super::{LogConfig, LogError, ShardLog};
use crate::canary::{Canary, is_planted};
use crate::compaction::finish_interrupted;
use crate::partition::directory::{self, EPOCH_CHECKPOINT, PARTITION_METADATA, partition_metadata};
use crate::partition::{
    Chunk, LOST_OFFSETS, LoadedLog, PartitionLog, PartitionStart, Provenance, Tail, active_since,
    first_dirty, space_priority_of,
};
use crate::paths::{DATA_FOLDER, MAX_SMALL_FILE_BYTES};
use crate::producers::Producers;
use crate::segments::{
    DELETED_SUFFIX, MAX_SEGMENT_BYTES, Segment, base_offset_of, checksums, log_file_name,
    was_never_used,
};
use crate::transactions::{self, Checkpointed, Transactions};

/// New partitions that share their fsyncs. Bounds how long other work waits for the shard's
/// blocking thread.
const CREATED_TOGETHER: usize = 1000;

/// The prefetched contents of a partition directory, from which its log is opened.
pub struct DirSnapshot {
    owner: PartRead,
    entries: io::Result<Vec<DirEntry>>,
    /// The log's partial last block, if any.
    begun: Option<PartRead>,
    /// Its `leader-epoch-checkpoint`, if a checkpoint or a journal knows the partition.
    epochs: Option<PartRead>,
    /// The quarantine has what a repair removed from a partition of this name.
    was_repaired: bool,
}

/// A partition that has no recovered state.
pub struct NewPartition {
    pub id: TopicPartition,
    /// The name of its directory below `data/`.
    pub folder: String,
    pub config: LogConfig,
}

/// The new log or the error, for each partition.
pub type CreatedLogs = BTreeMap<TopicPartition, Result<Rc<PartitionLog>, Rc<LogError>>>;

impl ShardLog {
    /// Opens the log of a partition whose directory is `data/<dir>`. `start` is what recovery
    /// found; without it the directory is new, or holds segments that another broker wrote.
    #[doc(hidden)]
    pub fn load_log<'a>(
        &'a self,
        id: TopicPartition,
        dir: &'a str,
        config: LogConfig,
        start: Option<PartitionStart>,
    ) -> LocalBoxFuture<'a, Result<Rc<PartitionLog>, LogError>> {
        Box::pin(async move {
            let view = self.look_into(vec![(dir.to_owned(), start.as_ref())]);
            let view = view.await.pop().expect("one for each directory");
            self.open_prefetched(id, dir, config, start, view).await
        })
    }

    /// Prefetches the directories of partitions to be opened, each given with its recovered state.
    pub fn look_into<'a>(
        &'a self,
        dirs: Vec<(String, Option<&'a PartitionStart>)>,
    ) -> LocalBoxFuture<'a, Vec<DirSnapshot>> {
        Box::pin(self.look_into_unboxed(dirs))
    }

    async fn look_into_unboxed(
        &self,
        dirs: Vec<(String, Option<&PartitionStart>)>,
    ) -> Vec<DirSnapshot> {
        let dirs: Vec<_> = dirs
            .into_iter()
            .map(|(dir, start)| (Path::new(DATA_FOLDER).join(dir), start))
            .collect();
        let storage = &self.resources().storage;
        let mut parts: Vec<Part> = dirs
            .iter()
            .map(|(dir, _)| (dir.join(PARTITION_METADATA), 0, MAX_SMALL_FILE_BYTES))
            .collect();
        let begun: Vec<Option<Part>> = dirs
            .iter()
            .map(|(dir, start)| partial_block(dir, (*start)?))
            .collect();
        parts.extend(begun.iter().flatten().cloned());
        let known = dirs.iter().filter(|(_, start)| start.is_some());
        let epochs = known.map(|(it, _)| (it.join(EPOCH_CHECKPOINT), 0, MAX_SMALL_FILE_BYTES));
        let mut epochs = storage.read_parts(epochs.collect()).await.into_iter();
        let epochs: Vec<_> = dirs
            .iter()
            .map(|(_, start)| start.and_then(|_| epochs.next()))
            .collect();
        let mut read = storage.read_parts(parts).await.into_iter();
        let mut owners: Vec<PartRead> = read.by_ref().take(dirs.len()).collect();
        sync_new_claims(storage, &dirs, &mut owners).await;
        // If the quarantine cannot be listed, the scrub still compares the logs.
        let repairs = Repairs::list(storage).await;
        let paths = dirs.iter().map(|(dir, _)| dir.clone()).collect();
        let listed = storage.list_folders(paths).await;
        let views = owners.into_iter().zip(listed).zip(begun).zip(epochs);
        views
            .zip(dirs)
            .map(
                |((((owner, entries), begun), epochs), (dir, _))| DirSnapshot {
                    was_repaired: repairs.as_ref().is_ok_and(|it| it.include(&dir)),
                    owner,
                    entries,
                    begun: begun.and_then(|_| read.next()),
                    epochs,
                },
            )
            .collect()
    }

    /// Like [`ShardLog::load_log`], with a snapshot from [`ShardLog::look_into`].
    pub(crate) fn open_prefetched<'a>(
        &'a self,
        id: TopicPartition,
        dir: &'a str,
        config: LogConfig,
        start: Option<PartitionStart>,
        view: DirSnapshot,
    ) -> LocalBoxFuture<'a, Result<Rc<PartitionLog>, LogError>> {
        Box::pin(self.open_prefetched_unboxed(id, dir, config, start, view))
    }

    async fn open_prefetched_unboxed(
        &self,
        id: TopicPartition,
        dir: &str,
        config: LogConfig,
        mut start: Option<PartitionStart>,
        mut view: DirSnapshot,
    ) -> Result<Rc<PartitionLog>, LogError> {
        let resources = self.resources();
        resources.check_running()?;
        let is_new = start.is_none();
        let redundancy = start.as_mut().map(|it| std::mem::take(&mut it.redundancy));
        let corrupt = CorruptBatches::new(redundancy.unwrap_or_default());
        let opening = LogLoader {
            shard: self,
            id,
            dir: Path::new(DATA_FOLDER).join(dir),
            config,
            corrupt: &corrupt,
        };
        let lacks_manifest = start.as_ref().is_some_and(|it| it.manifest.is_none());
        let epochs = view.epochs.take();
        let (log, lists) = opening.open(start, view).await?;
        // The file is not fsynced, so a power loss may have left it empty or torn.
        if let Some(Ok((found, _))) = epochs
            && found != log.epochs_file().1
        {
            log.rewrite_epochs_file().await;
        }
        let txn_recovery = match lists {
            TxnIndexState::Known(unverified_indexes) => {
                log.repair_txn_indexes(unverified_indexes).await;
                None
            }
            TxnIndexState::Unknown(files) => {
                Some(TransactionRecovery::read(self, &log, files).await?)
            }
        };
        self.logs().insert(&log);
        if lacks_manifest && resources.checkpoints.keep_manifests.get() {
            resources.checkpoints.request();
        }
        resources.disk_space.reserve_for_logs(self.logs().len());
        resources
            .producers
            .add_transactions(log.state().open_transactions());
        let producers = log.state().producers().len();
        log.record_new_producers(producers);
        corrupt.report(self, &log).await?;
        if is_new && log.log_end_offset() > Offset::ZERO {
            // Recovery can replay appends to an adopted log only if a checkpoint covers that log.
            resources.checkpoints.force().await?;
            directory::claim_if_free(&resources.storage, id, log.dir()).await?;
        } else if let Some(txn_recovery) = txn_recovery {
            txn_recovery.finish(self, &log).await?;
        } else if txn_indexes::differ_from_checkpoint(&log) {
            // Recovery would append to the index files at their outdated checkpointed lengths.
            resources.checkpoints.force().await?;
        }
        Ok(log)
    }

    /// Creates the logs and directories of new partitions. A partition whose directory already
    /// exists, or was once repaired, is omitted from the result; use [`ShardLog::load_log`] for it.
    #[doc(hidden)]
    pub fn create_logs(&self, new: Vec<NewPartition>) -> LocalBoxFuture<'_, CreatedLogs> {
        Box::pin(self.create_logs_unboxed(new))
    }

    async fn create_logs_unboxed(&self, mut new: Vec<NewPartition>) -> CreatedLogs {
        let mut created = CreatedLogs::new();
        // These get a mark, so that no later start takes an earlier log's repair for theirs.
        if let Ok(repairs) = Repairs::list(&self.resources().storage).await {
            new.retain(|it| !repairs.include(Path::new(&it.folder)));
        }
        let mut new = new.into_iter().peekable();
        while new.peek().is_some() {
            let some: Vec<_> = new.by_ref().take(CREATED_TOGETHER).collect();
            let ids: Vec<_> = some.iter().map(|it| it.id).collect();
            match self.create_together(some).await {
                Ok(logs) => created.extend(logs.into_iter().map(|log| (log.id(), Ok(log)))),
                Err(error) => {
                    // Fail the whole set: a failed fsync must not be retried.
                    let error = Rc::new(error);
                    created.extend(ids.into_iter().map(|id| (id, Err(Rc::clone(&error)))));
                }
            }
        }
        created
    }

    async fn create_together(
        &self,
        mut new: Vec<NewPartition>,
    ) -> Result<Vec<Rc<PartitionLog>>, LogError> {
        self.resources().check_running()?;
        let (storage, data) = (&self.resources().storage, Path::new(DATA_FOLDER));
        let path = |partition: &NewPartition| data.join(&partition.folder);
        let mut claiming = Vec::new();
        new.retain(|it| {
            let lock = self.directories().try_lock(&path(it));
            lock.map(|lock| claiming.push(lock)).is_some()
        });
        let dirs: Vec<_> = new.iter().map(path).collect();
        let priority = dirs.iter().map(|it| space_priority_of(it)).max();
        let priority = priority.unwrap_or(SpacePriority::Records);
        let bytes = (dirs.len() * BLOCK) as u64;
        self.resources().disk_space.refill_reserve().await;
        let create = || storage.create_folders(dirs.clone());
        let created = storage.with_space(priority, bytes, create).await;
        let created = created.map_err(LogError::io("create directories in", data))?;
        let dirs: Vec<(NewPartition, PathBuf)> = new
            .into_iter()
            .zip(created)
            .filter_map(|(partition, is_new)| {
                let dir = path(&partition);
                is_new.then_some((partition, dir))
            })
            .collect();
        if dirs.is_empty() {
            return Ok(Vec::new());
        }
        let synced = storage.sync_dir(data).await;
        synced.map_err(LogError::io("sync", data))?;
        let claims = dirs.iter().map(|(partition, dir)| {
            let ours = partition_metadata(partition.id.topic_id);
            (dir.join(PARTITION_METADATA), ours.into_bytes())
        });
        let claim = || storage.replace_files(claims.clone().collect());
        let claimed = storage.with_space(priority, bytes, claim).await;
        claimed.map_err(LogError::io("write to", data))?;
        let logs = dirs.into_iter().map(|(partition, dir)| {
            let log = self.empty_log(partition, dir);
            self.logs().insert(&log);
            log
        });
        let logs = logs.collect();
        let open = self.logs().len();
        self.resources().disk_space.reserve_for_logs(open);
        Ok(logs)
    }

    fn empty_log(&self, partition: NewPartition, dir: PathBuf) -> Rc<PartitionLog> {
        let interval = partition.config.index_interval_bytes;
        let open_files = &self.segments().open_files;
        let active = Segment::create(open_files, &dir, Offset::ZERO, interval);
        let opened = LoadedLog {
            config: partition.config,
            start: PartitionStart::empty(),
            segments: std::iter::once((Offset::ZERO, Rc::new(active))).insert_all(),
            tail: Tail::default(),
            producers: Producers::default(),
            transactions: Transactions::default(),
        };
        self.new_log(partition.id, dir, opened, Offset::ZERO)
    }

    fn new_log(
        &self,
        id: TopicPartition,
        dir: PathBuf,
        opened: LoadedLog,
        first_dirty: Offset,
    ) -> Rc<PartitionLog> {
        PartitionLog::new(
            self.resources(),
            self.segments(),
            self.logs(),
            id,
            dir,
            opened,
            first_dirty,
        )
    }
}

/// Fsyncs the `partition.metadata` of new partitions, in case the previous run crashed before doing
/// so. If a power loss removed the file later, torn first appends would look like another broker's
/// corrupt log.
async fn sync_new_claims(
    storage: &Storage,
    dirs: &[(PathBuf, Option<&PartitionStart>)],
    owners: &mut [PartRead],
) {
    let (claims, owners): (Vec<_>, Vec<_>) = dirs
        .iter()
        .zip(owners)
        .filter(|((_, start), owner)| start.is_none() && owner.is_ok())
        .map(|((dir, _), owner)| (dir.join(PARTITION_METADATA), owner))
        .unzip();
    if claims.is_empty() || is_planted(Canary::ClaimNotSynced) {
        return;
    }
    if let Err(error) = storage.sync_files(&claims).await {
        // One file was removed concurrently. `NotFound` would mark every directory as unclaimed.
        let kind = match error.kind() {
            io::ErrorKind::NotFound => io::ErrorKind::Interrupted,
            _ => io::ErrorKind::Other,
        };
        for owner in owners {
            *owner = Err(io::Error::new(kind, error.to_string()));
        }
    }
}

/// The location of the log's partial last block, or `None` if the log ends at a block boundary.
fn partial_block(dir: &Path, start: &PartitionStart) -> Option<Part> {
    let begun = usize::try_from(start.position % BLOCK as u64).expect("less than a block");
    let path = dir.join(log_file_name(start.segment_base));
    (begun > 0).then(|| (path, start.position - begun as u64, begun))
}

/// The remaining work on the transaction indexes of a newly opened log.
enum TxnIndexState {
    Known(txn_indexes::UnverifiedIndexes),
    /// They must be rebuilt from the batches. Holds the base offsets of the segments that have
    /// another broker's index file.
    Unknown(Vec<Offset>),
}

/// Loads one partition's log from its directory.
struct LogLoader<'a> {
    shard: &'a ShardLog,
    id: TopicPartition,
    dir: PathBuf,
    config: LogConfig,
    corrupt: &'a CorruptBatches,
}

impl LogLoader<'_> {
    fn storage(&self) -> &Storage {
        &self.shard.resources().storage
    }

    fn suspect(&self, reason: String) -> LogError {
        LogError::Suspect {
            topic_partition: self.id,
            reason,
        }
    }

    async fn list(&self) -> Result<Vec<DirEntry>, LogError> {
        let entries = self.storage().list(&self.dir).await;
        entries.map_err(LogError::io("list", &self.dir))
    }

    async fn remove(&self, path: &Path) -> Result<(), LogError> {
        let removed = self.storage().remove_if_there(path).await;
        removed.map_err(LogError::io("remove", path))
    }

    /// Opens the log, creating its directory if needed. Without `start`, existing segments are
    /// adopted (see [`adoption`]). Another broker's directory is claimed only after a checkpoint
    /// covers it; see [`directory::claim_if_free`].
    async fn open(
        self,
        start: Option<PartitionStart>,
        view: DirSnapshot,
    ) -> Result<(Rc<PartitionLog>, TxnIndexState), LogError> {
        let storage = self.storage();
        let owner = directory::owner_in(&self.dir, view.owner)?;
        if let Some(owner) = &owner {
            self.check_owner_is_intact(owner, start.as_ref())?;
        }
        let is_ours = directory::is_owned_by(self.id, &self.dir, owner)?;
        if !is_ours {
            directory::create(storage, &self.dir).await?;
        }
        let mut entries = match view.entries {
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.list().await?,
            entries => entries.map_err(LogError::io("list", &self.dir))?,
        };
        // The end of the closed segments is not yet known for another broker's log.
        let known_end = start.as_ref().map(|start| start.segment_base);
        let closed_end = known_end.unwrap_or(Offset::new(i64::MAX));
        let (id, dir, config) = (self.id, &self.dir, &self.config);
        if finish_interrupted(storage, id, dir, config, &entries, closed_end).await? {
            entries = self.list().await?;
        }
        let (is_new, mut is_adopted) = (start.is_none(), false);
        let mut start = match start {
            Some(start) => start,
            None if !entries.iter().any(|it| base_offset_of(&it.name).is_some()) => {
                PartitionStart::empty()
            }
            None => {
                let start = self.adopt(is_ours).await?;
                is_adopted = !is_ours && start.next_offset > Offset::ZERO;
                entries = self.list().await?;
                start
            }
        };
        if !is_ours && !is_adopted {
            // With an empty active segment, no other check would notice that the directory was
            // lost.
            let has_segments = entries.iter().any(|it| base_offset_of(&it.name).is_some());
            if !has_segments && start.log_start < start.segment_base {
                let reason = format!("the segments of {} are missing", dir.display());
                return Err(self.suspect(reason));
            }
            directory::claim(storage, id, dir).await?;
        }
        if start.transactions.is_unknown() && !may_hold_foreign_transactions(dir, &entries, &start)
        {
            start.transactions = Checkpointed::default();
        }
        let is_marked = entries.iter().any(|it| it.name == LOST_OFFSETS);
        let was_compacted = self.is_compacted(&entries);
        // Only compaction and repairs raise this offset, here or on the log that this one copied.
        let dropped_end = start.dropped_tombstones_end;
        let was_repaired = view.was_repaired
            || !was_compacted && dropped_end > Offset::ZERO && dropped_end >= start.log_start;
        let lengths = txn_indexes::lengths(&entries);
        let segments = self.segments(entries, &mut start).await?;
        let (transactions, lists) = if start.transactions.is_unknown() {
            let files = lengths.iter().filter(|(_, length)| **length > 0);
            let unknown = Transactions::new(start.transactions.end, BTreeMap::new());
            (
                unknown,
                TxnIndexState::Unknown(files.map(|(base, _)| *base).collect()),
            )
        } else {
            let (transactions, unverified_indexes) =
                txn_indexes::find(&start, &segments, &lengths, is_new);
            (transactions, TxnIndexState::Known(unverified_indexes))
        };
        let first_dirty = match &self.config.compaction {
            Some(_) => first_dirty::read(storage, dir, start.log_start, start.segment_base).await,
            None => None,
        };
        let first_dirty = first_dirty.unwrap_or(start.log_start);
        let active = &segments[&start.segment_base];
        let tail = self.restore_tail(active, &mut start, view.begun).await?;
        let active_since = active_since(self.shard.resources().options.producer_expiration);
        let opened = LoadedLog {
            producers: Producers::decode(&start.producers, active_since),
            transactions,
            config: self.config,
            start,
            segments,
            tail,
        };
        let log = self.shard.new_log(self.id, self.dir, opened, first_dirty);
        let provenance = match is_marked {
            true => load_lost_offsets(&log).await,
            false if was_repaired => Provenance::RepairedWithoutMark,
            false if is_adopted => Provenance::Adopted,
            false => Provenance::Appended,
        };
        log.completeness.provenance.set(provenance);
        log.completeness.was_compacted.set(was_compacted);
        log.retire_below_log_start();
        Ok((log, lists))
    }

    /// Detects a corrupt `partition.metadata`, which has no checksum. If the partition has records,
    /// an id that is unparsable or differs in one character is corruption rather than another
    /// topic.
    fn check_owner_is_intact(
        &self,
        owner: &str,
        start: Option<&PartitionStart>,
    ) -> Result<(), LogError> {
        let expected = self.id.topic_id.to_string();
        let pairs = owner.chars().zip(expected.chars());
        let is_one_off =
            owner.chars().count() == expected.len() && pairs.filter(|(a, b)| a != b).count() == 1;
        let is_known = start.is_some_and(|it| it.next_offset > Offset::ZERO);
        if is_known && (is_one_off || owner.parse::<TopicId>().is_err()) {
            let path = self.dir.join(PARTITION_METADATA);
            return Err(self.suspect(format!(
                "{} is damaged; if the directory is this partition's, remove that file and restart the broker",
                path.display()
            )));
        }
        Ok(())
    }

    /// Adopts segments that neither a checkpoint nor a journal mentions.
    async fn adopt(&self, is_ours: bool) -> Result<PartitionStart, LogError> {
        let origin = match is_ours {
            true => Origin::Unacknowledged,
            false => Origin::Foreign,
        };
        let resources = self.shard.resources();
        let adopted = adoption::adopt(resources, self.id, &self.dir, &self.config, origin);
        Ok(adopted.await?.unwrap_or_else(PartitionStart::empty))
    }

    /// Loads the log's segments and sets the manifest of `start`. Unless the log is suspect,
    /// removes orphaned files, which could later be mistaken for a part of it.
    async fn segments(
        &self,
        entries: Vec<DirEntry>,
        start: &mut PartitionStart,
    ) -> Result<BTreeMap<Offset, Rc<Segment>>, LogError> {
        let mut segments = BTreeMap::new();
        let (mut needless, mut deleted) = (Vec::new(), Vec::new());
        let mut sidecars = Vec::new();
        for entry in &entries {
            let path = self.dir.join(&entry.name);
            if path.extension().is_some_and(|it| it == DELETED_SUFFIX) {
                deleted.push(path);
            } else if entry.name.ends_with(checksums::TEMPORARY_SUFFIX)
                || entry.name.ends_with(crate::scrub::TEMPORARY_SUFFIX)
            {
                needless.push(path);
            } else if let Some(base) = directory::sidecar_base(&path) {
                sidecars.push((base, path, entry.len));
            } else if let Some(base) = base_offset_of(&entry.name) {
                match self
                    .segment(&path, base, entry, start, segments.is_empty())
                    .await?
                {
                    Some(segment) => {
                        segments.insert(base, Rc::new(segment));
                    }
                    None => needless.push(path),
                }
            }
        }
        for (base, path, length) in sidecars {
            let of_active = base == start.segment_base;
            let of_closed_only = path
                .extension()
                .is_some_and(|it| it == checksums::EXTENSION);
            let is_list = path.extension() == Some(transactions::EXTENSION.as_ref());
            let is_orphan = !segments.contains_key(&base)
                || (is_list && length == 0)
                || (of_active && (start.position == 0 || of_closed_only));
            if is_orphan {
                // It would be attributed to a segment that is later created or closed at that
                // offset.
                needless.push(path);
            }
        }
        let active = segments.entry(start.segment_base).or_insert_with(|| {
            let interval = self.config.index_interval_bytes;
            let open_files = &self.shard.segments().open_files;
            let active = Segment::create(open_files, &self.dir, start.segment_base, interval);
            Rc::new(active)
        });
        if active.size() != start.position {
            let reason = format!("{} is missing", active.path().display());
            return Err(self.suspect(reason));
        }
        start.manifest = Some(self.check_segments(&segments, &entries, start).await?);
        for path in deleted {
            self.shard.segments().removal.take_over(path);
        }
        for path in &needless {
            self.remove(path).await?;
        }
        if !needless.is_empty() {
            // A file that reappeared after a power loss could later be mistaken for a closed
            // segment.
            let synced = self.storage().sync_dir(&self.dir).await;
            synced.map_err(LogError::io("sync", &self.dir))?;
        }
        Ok(segments)
    }

    /// Loads one segment. Returns `None` if its file must be removed.
    async fn segment(
        &self,
        path: &Path,
        base: Offset,
        entry: &DirEntry,
        start: &PartitionStart,
        is_first: bool,
    ) -> Result<Option<Segment>, LogError> {
        if base > start.segment_base {
            // Created ahead of an append that was never acknowledged.
            return Ok(None);
        }
        let sealed = base < start.segment_base;
        let mut length = entry.len;
        if sealed && !entry.is_dir {
            let unused = was_never_used(self.storage(), path, length).await;
            let unused = unused.map_err(LogError::io("read", path))?;
            if unused && !is_first {
                // The log continued in the previous segment.
                return Ok(None);
            }
            if unused && length > 0 {
                // Keep it as an empty file, because it marks the start of the log.
                let emptied = empty(self.storage(), path).await;
                emptied.map_err(LogError::io("truncate", path))?;
                length = 0;
            }
        }
        let size = if sealed { length } else { start.position };
        if length < size {
            return Err(self.suspect(format!(
                "{} holds {} bytes and the checkpoint says {size}",
                path.display(),
                entry.len
            )));
        }
        if size > MAX_SEGMENT_BYTES {
            return Err(self.suspect(format!(
                "{} holds {size} bytes and a segment at most {MAX_SEGMENT_BYTES}",
                path.display()
            )));
        }
        let interval = self.config.index_interval_bytes;
        let files = &self.shard.segments().open_files;
        let segment = Segment::existing(files, &self.dir, base, interval, size, length, sealed);
        Ok(Some(segment))
    }

    /// Loads the log's partial last block into the tail, where the next append continues it. `read`
    /// is the prefetched block, if any.
    async fn restore_tail(
        &self,
        active: &Rc<Segment>,
        start: &mut PartitionStart,
        read: Option<PartRead>,
    ) -> Result<Tail, LogError> {
        let mut tail = Tail::default();
        let Some((path, block, begun)) = partial_block(&self.dir, start) else {
            return Ok(tail);
        };
        let read = match read {
            Some(read) => read,
            None => {
                let part = (path.clone(), block, begun);
                let read = self.storage().read_parts(vec![part]).await.pop();
                read.expect("one for each part")
            }
        };
        let (bytes, _) = read.map_err(LogError::io("read", &path))?;
        let crc = crc32c::crc32c(&bytes);
        if bytes.len() != begun || (crc != start.block_crc && !self.corrupt.can_be_repaired()) {
            return Err(self.suspect(format!(
                "the last block of {} is not what the checkpoint says",
                active.path().display()
            )));
        }
        if std::mem::replace(&mut start.block_crc, crc) != crc {
            self.corrupt.add_partial_block(start.segment_base);
        }
        let buffer = AppendBuffer::unpooled(begun);
        tail.restore(Chunk::new(buffer, active.clone(), block, 0), &bytes);
        Ok(tail)
    }
}

async fn empty(storage: &Storage, path: &Path) -> io::Result<()> {
    let file = storage.open(path, OpenMode::ReadWrite).await?;
    file.truncate(0).await?;
    file.sync_data().await?;
    file.close().await
}
