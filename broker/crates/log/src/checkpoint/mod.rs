//! Checkpoints: one file per shard that records how much of each partition is durable in its
//! segments, so that the journal can be recycled.
//!
//! The order is: write segment data, fsync segments and directories, write transaction indexes,
//! replace the checkpoint file, recycle the journal. Each partition has its own position, which may
//! be ahead of the sequence that the checkpoint covers as a whole.

mod active_indexes;
mod caches;
pub(crate) mod format;
mod invariants;
mod moves;
mod pace;
mod schedule;

use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use corelog_collections::{DynSort, InsertAll};
use corelog_runtime::{BLOCK, Instant, Semaphore, now};
use format::Checkpoint;
use futures_util::StreamExt;
use futures_util::stream::{self, TryStreamExt};
use invariants::{assert_consistent, assert_covers};
use pace::CheckpointPace;

use super::LogFailure;
use crate::canary::{Canary, is_planted};
use crate::journal::partial_blocks::{self, PartialBlocks};
use crate::journal::{JournalFiles, ProgressFile};
use crate::partition::{LogSnapshot, OpenLogs, PartitionLog, WriteOutMode, write_txn_indexes};
use crate::paths::{DATA_FOLDER, ShardFile};
use crate::resources::{Need, Resources};
use crate::segments::{Segment, Segments};

/// Partitions written out and synced at a time.
const CONCURRENCY: usize = 8;
/// Fewer segments are synced one by one.
const MIN_BATCHED_SYNC_SEGMENTS: usize = 32;
/// The same where an fsync takes as long as a seek.
const MIN_BATCHED_SLOW_SEGMENTS: usize = 8;
const SLOW_FSYNC: Duration = Duration::from_millis(4);
/// Replacing a file takes a write and two fsyncs. Indexes and leader epochs take as many writes.
const FILE_OPERATIONS: u64 = 3;

/// Writes the checkpoints of a shard.
pub(crate) struct Checkpointer {
    resources: Rc<Resources>,
    shard_segments: Rc<Segments>,
    logs: Rc<OpenLogs>,
    journal: Rc<JournalFiles>,
    progress: Rc<ProgressFile>,
    /// When the last checkpoint began.
    began: Cell<Instant>,
    /// The last group that the checkpoint on disk covers.
    covered: Cell<u64>,
}

/// Why a checkpoint failed.
#[derive(Debug, thiserror::Error)]
enum CheckpointError {
    /// The shard's logs have failed or were closed.
    #[error(transparent)]
    Ended(#[from] LogFailure),
    /// The disk is full. Nothing is lost: the previous checkpoint stays valid, and the journal
    /// keeps everything after it.
    #[error("no space left for {}: {source}", .path.display())]
    NoSpace { path: PathBuf, source: io::Error },
}

impl CheckpointError {
    /// Classifies an error from writing one of the checkpoint's own files.
    fn of_write(path: PathBuf) -> impl FnOnce(io::Error) -> CheckpointError {
        move |source| match source.kind() {
            io::ErrorKind::StorageFull => CheckpointError::NoSpace { path, source },
            _ => CheckpointError::Ended(LogFailure::new("write", &path, &source)),
        }
    }
}

/// Which logs a checkpoint writes out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scope {
    /// Logs that changed since the last checkpoint.
    Changes,
    /// Also trims the active segments and writes their indexes, so that neither recovery nor
    /// another broker has anything to redo.
    Everything,
}

impl Scope {
    fn includes(self, log: &PartitionLog) -> bool {
        let state = log.state();
        let active = state.active();
        let is_unfinished = active.has_preallocated_space() || active.was_appended_to();
        state.needs_checkpoint() || (self == Scope::Everything && is_unfinished)
    }
}

/// A log that was written out, and its segments that need an fsync.
struct WrittenLog {
    log: Rc<PartitionLog>,
    log_snapshot: LogSnapshot,
    /// Segments that get no more appends.
    closed: Vec<Rc<Segment>>,
    active: Option<Rc<Segment>>,
    /// The changes of the active segment that the snapshot relies on.
    active_changes: u64,
    scope: Scope,
}

impl WrittenLog {
    fn segments(&self) -> impl Iterator<Item = Rc<Segment>> + Clone {
        self.closed.iter().chain(&self.active).cloned()
    }

    /// The segments, each with the number of changes that must be fsynced.
    fn changes(&self) -> impl Iterator<Item = (Rc<Segment>, u64)> {
        let closed = self.closed.iter().map(|it| (Rc::clone(it), it.changes()));
        closed.chain(self.active.iter().map(|it| match self.scope {
            Scope::Changes => (Rc::clone(it), self.active_changes),
            Scope::Everything => (Rc::clone(it), it.changes()),
        }))
    }

    /// The segments to trim to their exact length.
    fn finished(&self) -> impl Iterator<Item = Rc<Segment>> {
        let active = self.active.iter();
        let active = active.filter(|_| self.scope == Scope::Everything);
        self.closed.iter().chain(active).cloned()
    }
}

impl Checkpointer {
    pub(crate) fn new(
        resources: &Rc<Resources>,
        shard_segments: &Rc<Segments>,
        logs: &Rc<OpenLogs>,
        journal: &Rc<JournalFiles>,
        progress: &Rc<ProgressFile>,
    ) -> Rc<Checkpointer> {
        Rc::new(Checkpointer {
            resources: Rc::clone(resources),
            shard_segments: Rc::clone(shard_segments),
            logs: Rc::clone(logs),
            journal: Rc::clone(journal),
            progress: Rc::clone(progress),
            began: Cell::new(now()),
            covered: Cell::new(0),
        })
    }

    /// Writes a checkpoint that covers every group allocated so far, and recycles their journal files.
    /// The caller holds the checkpoint lock.
    async fn write(&self, scope: Scope) -> Result<(), CheckpointError> {
        let resources = &*self.resources;
        let (commit_queue, checkpoints) = (&resources.commit_queue, &resources.checkpoints);
        let number = checkpoints.begin();
        if checkpoints.is_awaited() {
            // A truncation or a removal may outdate the backups of blocks.
            commit_queue.end_lingering();
        }
        let covered = commit_queue.flush_allocated().await?;
        let (included, unchanged): (Vec<_>, Vec<_>) = self
            .logs
            .all()
            .into_iter()
            .partition(|log| scope.includes(log));
        for log in &unchanged {
            let state = log.state();
            assert_covers(state.checkpointed(), &state, covered);
        }
        self.save_partial_blocks(&included).await?;
        let period = self.began.replace(now()).elapsed();
        let pace = CheckpointPace::new(resources, &self.journal, included.len(), period);
        let written = self.write_out_all(included, scope, &pace).await?;
        let finalized = self.make_durable(written, covered, scope, &pace).await?;
        resources.wait_for_operations(FILE_OPERATIONS).await;
        let bytes = self.replace_file(covered, &finalized).await?;
        if scope == Scope::Changes {
            self.update_reserve_needs(bytes);
        }
        for (log, log_snapshot) in finalized {
            log.state_mut().checkpoint_written(log_snapshot);
            log.retire_below_log_start();
        }
        drop(pace);
        self.journal.recycle(covered);
        resources.count(|stats| stats.checkpoints += 1);
        checkpoints.mark_durable(number);
        if scope == Scope::Changes {
            if self.journal.is_half_used() {
                checkpoints.request();
            }
            self.evict_active_indexes(&unchanged).await;
        }
        Ok(())
    }

    /// Fsyncs what was written out, and writes the logs' other files. Returns their new states.
    async fn make_durable(
        &self,
        written: Vec<WrittenLog>,
        covered: u64,
        scope: Scope,
        pace: &CheckpointPace<'_>,
    ) -> Result<Vec<(Rc<PartitionLog>, LogSnapshot)>, CheckpointError> {
        let resources = &*self.resources;
        // Fsync the journal first: recovery takes a trimmed segment as proof that the journal or a
        // checkpoint mentions it. See `recovery::omitted`.
        resources.commit_queue.flush_allocated().await?;
        for it in &written {
            assert_covers(&it.log_snapshot.start, &it.log.state(), covered);
        }
        let finished = written.iter().flat_map(WrittenLog::finished);
        self.trim_segments(finished.collect()).await?;
        if !is_planted(Canary::RecycleBeforeSegmentSync) {
            let changes: Vec<_> = written.iter().flat_map(WrittenLog::changes).collect();
            self.sync(&changes, pace).await?;
            assert!(
                changes.iter().all(|(it, changes)| it.has_synced(*changes)),
                "the journal keeps a segment's bytes until it is fsynced"
            );
        }
        let ends = written.iter();
        let ends = ends.map(|it| (&*it.log, it.log_snapshot.start.next_offset));
        write_txn_indexes(&ends.collect::<Vec<_>>()).await?;
        if scope == Scope::Everything {
            // Back up each log's last block, in case the final write to it turns out corrupt.
            let logs: Vec<_> = written.iter().map(|it| Rc::clone(&it.log)).collect();
            self.save_partial_blocks(&logs).await?;
        }
        let closed = written.iter().flat_map(|it| &it.closed);
        caches::write_checksums(&resources.storage, closed).await?;
        let finalized = stream::iter(written)
            .map(|written| self.finalize(written))
            .buffer_unordered(CONCURRENCY);
        Ok(finalized.collect().await)
    }

    /// Returns the size of the new checkpoint file.
    async fn replace_file(
        &self,
        covered: u64,
        finalized: &[(Rc<PartitionLog>, LogSnapshot)],
    ) -> Result<u64, CheckpointError> {
        let resources = &*self.resources;
        let bytes = self.describe(covered, finalized).encode();
        // The checkpoint knows of no later group.
        self.progress
            .record_through(resources.commit_queue.formed() + 1);
        let path = ShardFile::Checkpoint.path(resources.shard);
        let replaced = resources.storage.replace_file(&path, &bytes).await;
        replaced.map_err(CheckpointError::of_write(path))?;
        self.covered.set(covered);
        Ok(bytes.len() as u64)
    }

    /// Writes out the logs one after the other, the largest tail first.
    async fn write_out_all(
        &self,
        logs: Vec<Rc<PartitionLog>>,
        scope: Scope,
        pace: &CheckpointPace<'_>,
    ) -> Result<Vec<WrittenLog>, LogFailure> {
        let syncs_each = logs.len() < self.min_batched_segments()
            && !is_planted(Canary::RecycleBeforeSegmentSync);
        let sized = logs.iter().map(|log| match log.writing.available() {
            // Its tail is being written already.
            0 => (0, log),
            _ => (log.state().write_out_bytes(), log),
        });
        // Equal tails are shuffled. Each log needs a write-out after its next deferral, and neighbours
        // end theirs together.
        let mut sized: Vec<_> = sized.enumerate().collect();
        sized.dyn_sort_by_key(|(index, (bytes, _))| {
            (Reverse(bytes / BLOCK as u64), index.reverse_bits())
        });
        let next = &Semaphore::new(1);
        stream::iter(sized)
            .map(|(_, (_, log))| async move {
                let in_order = next.acquire(1).await;
                pace.next_log().await;
                drop(in_order);
                let mut written = write_out(Rc::clone(log), scope).await?;
                if written.closed.len() == 1 && !pace.is_hurried() {
                    self.finish_closed(&mut written).await?;
                }
                if let Some(active) = &written.active
                    && syncs_each
                    && !pace.is_hurried()
                {
                    self.resources.wait_for_gap(1).await;
                    self.sync_segment(active).await?;
                }
                Ok(written)
            })
            .buffer_unordered(CONCURRENCY)
            .try_collect()
            .await
    }

    /// Does for one log's closed segments what the checkpoint's end would do for all at once.
    async fn finish_closed(&self, written: &mut WrittenLog) -> Result<(), LogFailure> {
        let (resources, storage) = (&self.resources, &self.resources.storage);
        let applied = written.log_snapshot.start.applied_sequence;
        if resources.commit_queue.flushed() < applied {
            resources.commit_queue.flush_allocated().await?;
        }
        let closed = std::mem::take(&mut written.closed);
        self.trim_segments(closed.clone()).await?;
        for segment in &closed {
            resources.wait_for_operations(1).await;
            self.sync_segment(segment).await?;
        }
        resources.wait_for_operations(FILE_OPERATIONS).await;
        caches::write_checksums(storage, closed.iter()).await?;
        resources.wait_for_operations(FILE_OPERATIONS).await;
        caches::write(storage, &self.shard_segments.indexes, &written.log, &closed).await;
        for segment in &closed {
            segment.save_last_append(storage).await;
        }
        Ok(())
    }

    fn update_reserve_needs(&self, checkpoint_bytes: u64) {
        let logs = self.logs.all();
        let compacted = logs.iter().filter_map(|log| {
            let state = log.state();
            state.config().compaction.as_ref()?;
            Some(log.size_bytes().min(state.config().segment_bytes))
        });
        self.resources.disk_space.update_needs(|needs| {
            // Producer state may exceed the estimate for each partition.
            let [_, estimate] = &mut needs.checkpoint_bytes;
            *estimate = (checkpoint_bytes + checkpoint_bytes / 4).max(*estimate);
            needs.log_bytes = logs.iter().map(|log| log.size_bytes()).sum();
            needs.compaction_bytes = compacted.max().unwrap_or(0);
        });
    }

    /// Builds the checkpoint: new state for the logs that were written out, the previous state for
    /// the others, and current high watermarks for all.
    fn describe(&self, covered: u64, finalized: &[(Rc<PartitionLog>, LogSnapshot)]) -> Checkpoint {
        let logs = self.logs.all();
        let known = logs
            .iter()
            .map(|log| (log.id(), log.state().checkpointed().clone()));
        let mut partitions: BTreeMap<_, _> = known.insert_all();
        for (log, log_snapshot) in finalized {
            // Skip partitions that were deleted in the meantime.
            if let Some(known) = partitions.get_mut(&log.id()) {
                known.clone_from(&log_snapshot.start);
            }
        }
        // The high watermark also moves in unchanged logs. Cap it at what the segments hold.
        for log in &logs {
            if let Some(start) = partitions.get_mut(&log.id()) {
                start.high_watermark = log.high_watermark().min(start.next_offset);
            }
        }
        partitions.extend(self.logs.removed_logs());
        let commit_queue = &self.resources.commit_queue;
        let checkpoint = Checkpoint {
            generation: self.resources.generation,
            covered_sequence: covered,
            flushed_sequence: commit_queue.flushed().min(commit_queue.last_allocated()),
            partitions,
            suspects: BTreeMap::new(),
            has_manifests: self.resources.checkpoints.keep_manifests.get(),
        };
        assert_consistent(&checkpoint);
        checkpoint
    }

    /// Backs up the partial blocks that this checkpoint's write-outs will overwrite.
    async fn save_partial_blocks(&self, logs: &[Rc<PartitionLog>]) -> Result<(), CheckpointError> {
        let resources = &self.resources;
        let blocks: PartialBlocks = logs
            .iter()
            .filter_map(|log| {
                let block = log.state().partial_block_to_save()?;
                Some((log.id(), block.to_vec()))
            })
            .insert_all();
        if blocks.is_empty() {
            return Ok(());
        }
        resources.wait_for_operations(FILE_OPERATIONS).await;
        let path = ShardFile::SavedBlocks.path(resources.shard);
        let bytes = partial_blocks::encode(resources.generation, &blocks);
        let written = resources.storage.replace_file(&path, &bytes).await;
        written.map_err(CheckpointError::of_write(path))?;
        for log in logs.iter().filter(|log| blocks.contains_key(&log.id())) {
            log.state_mut().partial_block_saved();
        }
        Ok(())
    }

    /// Releases the preallocated space of these segments.
    async fn trim_segments(&self, mut segments: Vec<Rc<Segment>>) -> Result<(), LogFailure> {
        let storage = &self.resources.storage;
        segments.retain(|segment| segment.has_preallocated_space());
        stream::iter(segments)
            .map(|segment| async move {
                let Err(error) = segment.cut(storage).await else {
                    return Ok(());
                };
                // A cut within a block overwrites it.
                let (disk_space, cut) = (&self.resources.disk_space, || segment.cut(storage));
                let cut = disk_space
                    .retry_overwrite(error, segment.path(), 0, cut)
                    .await;
                cut.map_err(|error| LogFailure::new("close", segment.path(), &error))
            })
            .buffer_unordered(CONCURRENCY)
            .try_collect()
            .await
    }

    /// Fsyncs each segment that lacks one of its counted changes, and its directory entry.
    async fn sync(
        &self,
        changes: &[(Rc<Segment>, u64)],
        pace: &CheckpointPace<'_>,
    ) -> Result<(), LogFailure> {
        let unsynced = || {
            let unsynced = changes.iter();
            let unsynced =
                unsynced.filter(|(it, changes)| !it.has_synced(*changes) || it.has_unsynced_name());
            unsynced.map(|(segment, _)| Rc::clone(segment))
        };
        let segments: Vec<_> = unsynced().collect();
        self.resources.wait_for_gap(1).await;
        let storage = &self.resources.storage;
        let together =
            Segment::sync_together(&segments, &[], self.min_batched_segments(), storage).await;
        together.map_err(|error| LogFailure::new("sync", Path::new(DATA_FOLDER), &error))?;
        stream::iter(unsynced())
            .map(|segment| async move {
                pace.next_fsync().await;
                self.sync_segment(&segment).await
            })
            .buffer_unordered(CONCURRENCY)
            .try_collect()
            .await
    }

    fn min_batched_segments(&self) -> usize {
        match self.resources.operation_time() >= SLOW_FSYNC {
            true => MIN_BATCHED_SLOW_SEGMENTS,
            false => MIN_BATCHED_SYNC_SEGMENTS,
        }
    }

    async fn sync_segment(&self, segment: &Segment) -> Result<(), LogFailure> {
        let synced = segment.sync(&self.resources.storage).await.map(drop);
        synced.map_err(|error| LogFailure::new("sync", segment.path(), &error))
    }

    /// Writes the indexes of finished segments. If the log is idle, caches all of its tail and
    /// closes its files.
    async fn finalize(&self, written: WrittenLog) -> (Rc<PartitionLog>, LogSnapshot) {
        // A truncation blocks index loading while it waits for a checkpoint, so loading that
        // segment's index here would deadlock.
        let is_ready = |it: &Rc<Segment>| {
            it.is_sealed() || (it.was_appended_to() && !it.is_index_load_blocked())
        };
        let finished: Vec<_> = written.finished().filter(is_ready).collect();
        let storage = &self.resources.storage;
        caches::write(
            storage,
            &self.shard_segments.indexes,
            &written.log,
            &finished,
        )
        .await;
        for segment in written.segments() {
            segment.save_last_append(storage).await;
        }
        let (log, log_snapshot) = (written.log, written.log_snapshot);
        if log_snapshot.start.next_offset == log.log_end_offset() {
            log.cache_idle_tail();
            self.resources.memory.make_room_for_waiters(Need::Follower);
            log.close_files().await;
        }
        (log, log_snapshot)
    }
}

/// Writes a log's tail to its segments.
async fn write_out(log: Rc<PartitionLog>, scope: Scope) -> Result<WrittenLog, LogFailure> {
    let log_snapshot = log.write_out(WriteOutMode::Everything).await?;
    let base = log_snapshot.start.segment_base;
    let (closed, active) = {
        let mut state = log.state_mut();
        let closed = state.take_finished(base);
        closed.iter().for_each(|segment| segment.written_out());
        (closed, state.segments().get(&base).cloned())
    };
    Ok(WrittenLog {
        log,
        log_snapshot,
        closed,
        active_changes: active.as_ref().map_or(0, |it| it.changes()),
        active,
        scope,
    })
}
