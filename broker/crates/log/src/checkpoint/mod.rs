//! Checkpoints: one file per shard that says, for every partition, what its segments hold, so that
//! the journal may forget it.
//!
//! Order: segment data, segment and folder syncs, lists of aborted transactions, checkpoint file, recycling. A partition's own
//! position is recorded, not one mark for all: whoever is ahead stays ahead.

mod caches;
pub(crate) mod format;
mod schedule;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use futures_util::StreamExt;
use futures_util::stream::{self, TryStreamExt};

use super::LogFailure;
use super::canary::{Canary, is_planted};
use super::journal::JournalFiles;
use super::journal::begun_blocks::{self, BegunBlocks};
use super::partition::{OpenLogs, PartitionLog, Reach, Standing, file_lists};
use super::paths::{DATA_FOLDER, ShardFile};
use super::resources::Resources;
use super::segments::{Segment, Segments};
use format::Checkpoint;

/// Partitions written out and synced at a time.
const CONCURRENCY: usize = 8;
/// How far a checkpoint gets on by writing out a log, and by what is left to do for it afterwards.
const STEPS_TO_WRITE: usize = 3;
const STEPS_TO_SETTLE: usize = 1;
/// The most that the index of an idle partition's last segment takes of memory.
const IDLE_INDEX_BYTES: usize = 32 << 10;
/// Indexes of idle partitions that one checkpoint writes to their files.
const FORGOTTEN_AT_ONCE: usize = 64;

/// Writes the checkpoints of a shard.
pub(crate) struct Checkpointer {
    resources: Rc<Resources>,
    shard_segments: Rc<Segments>,
    logs: Rc<OpenLogs>,
    journal: Rc<JournalFiles>,
}

/// Why there is no new checkpoint.
#[derive(Debug, thiserror::Error)]
enum CheckpointError {
    /// The logs have ended.
    #[error(transparent)]
    Ended(#[from] LogFailure),
    /// The file system has no room for its file. Nothing is lost: the last checkpoint counts, and
    /// the journal keeps what came after it.
    #[error("no space left for {}: {source}", .path.display())]
    NoSpace { path: PathBuf, source: io::Error },
}

impl CheckpointError {
    /// Of writing one of a checkpoint's own files.
    fn of_write(path: PathBuf) -> impl FnOnce(io::Error) -> CheckpointError {
        move |source| match source.kind() {
            io::ErrorKind::StorageFull => CheckpointError::NoSpace { path, source },
            _ => CheckpointError::Ended(LogFailure::new("write", &path, &source)),
        }
    }
}

/// What a checkpoint brings to the segments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scope {
    /// The logs that changed since the last one.
    Changes,
    /// Whatever a start, or another broker, would have to make up for: the active segments get their
    /// length and their indexes too.
    Everything,
}

impl Scope {
    fn includes(self, log: &PartitionLog) -> bool {
        let state = log.state();
        let active = state.active();
        let is_unfinished = active.has_surplus() || active.was_appended_to();
        state.needs_checkpoint() || (self == Scope::Everything && is_unfinished)
    }
}

/// A log whose bytes are in its segments, and what of those has to be synced.
struct Written {
    log: Rc<PartitionLog>,
    standing: Standing,
    /// Segments that get no more appends.
    closed: Vec<Rc<Segment>>,
    active: Option<Rc<Segment>>,
    scope: Scope,
}

impl Written {
    fn segments(&self) -> impl Iterator<Item = Rc<Segment>> {
        self.closed.iter().chain(&self.active).cloned()
    }

    /// Those that are to have their exact length.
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
    ) -> Rc<Checkpointer> {
        Rc::new(Checkpointer {
            resources: Rc::clone(resources),
            shard_segments: Rc::clone(shard_segments),
            logs: Rc::clone(logs),
            journal: Rc::clone(journal),
        })
    }

    /// Makes every group formed so far redundant and frees its files. By whoever has the turn.
    async fn write(&self, scope: Scope) -> Result<(), CheckpointError> {
        let resources = &*self.resources;
        let (commits, checkpoints) = (&resources.commits, &resources.checkpoints);
        let number = checkpoints.begin();
        let covered = commits.flush_placed().await?;
        let (included, unchanged): (Vec<_>, Vec<_>) = self
            .logs
            .all()
            .into_iter()
            .partition(|log| scope.includes(log));
        self.save_begun_blocks(&included).await?;
        // The last ones are done together, at its end.
        let paced = included.len().saturating_sub(CONCURRENCY);
        let steps = paced * (STEPS_TO_WRITE + STEPS_TO_SETTLE);
        let pacing = self.journal.pace(steps);
        let written: Vec<Written> = stream::iter(included)
            .map(|log| write_out(log, scope))
            .buffer_unordered(CONCURRENCY)
            .inspect_ok(|_| pacing.step(STEPS_TO_WRITE))
            .try_collect()
            .await?;
        // A segment that is cut to its length tells a start that the journal, or a checkpoint, speaks of
        // it: see `recovery::left_out`.
        commits.flush_placed().await?;
        let finished = written.iter().flat_map(Written::finished);
        self.cut_to_length(finished.collect()).await?;
        if !is_planted(Canary::RecycleBeforeSegmentSync) {
            let segments = written.iter().flat_map(Written::segments);
            self.sync(segments.collect()).await?;
        }
        let ends = written.iter();
        let ends = ends.map(|it| (&*it.log, it.standing.start.next_offset));
        file_lists(&ends.collect::<Vec<_>>()).await?;
        if scope == Scope::Everything {
            // A copy of the last block of each log: what was written there last may turn out damaged.
            let logs: Vec<_> = written.iter().map(|it| Rc::clone(&it.log)).collect();
            self.save_begun_blocks(&logs).await?;
        }
        let settled: Vec<(Rc<PartitionLog>, Standing)> = stream::iter(written)
            .map(|written| self.settle(written))
            .buffer_unordered(CONCURRENCY)
            .inspect(|_| pacing.step(STEPS_TO_SETTLE))
            .collect()
            .await;
        let bytes = self.describe(covered, &settled).encode();
        let path = ShardFile::Checkpoint.path(resources.shard);
        let replaced = resources.storage.replace_file(&path, &bytes).await;
        replaced.map_err(CheckpointError::of_write(path))?;
        if scope == Scope::Changes {
            let length = bytes.len() as u64;
            resources.disk_room.provide_for_checkpoint(length);
        }
        for (log, standing) in settled {
            log.checkpoint_written(standing);
            log.retire_below_log_start();
        }
        self.journal.recycle(covered);
        resources.count(|stats| stats.checkpoints += 1);
        checkpoints.is_durable(number);
        if scope == Scope::Changes {
            self.forget_idle_indexes(unchanged).await;
        }
        Ok(())
    }

    /// What the file says: where the logs stand that were written out, and of the others what the last
    /// checkpoint said, with the high watermarks of now.
    fn describe(&self, covered: u64, settled: &[(Rc<PartitionLog>, Standing)]) -> Checkpoint {
        let logs = self.logs.all();
        let known = logs
            .iter()
            .map(|log| (log.id(), log.state().checkpointed().clone()));
        let mut partitions: BTreeMap<_, _> = known.collect();
        for (log, standing) in settled {
            // A partition deleted meanwhile has no place in the checkpoint.
            if let Some(known) = partitions.get_mut(&log.id()) {
                known.clone_from(&standing.start);
            }
        }
        // It moves without a change to the log, and never beyond what the segments hold.
        for log in &logs {
            if let Some(start) = partitions.get_mut(&log.id()) {
                start.high_watermark = log.high_watermark().min(start.next_offset);
            }
        }
        partitions.extend(self.logs.given_up());
        let commits = &self.resources.commits;
        Checkpoint {
            generation: self.resources.generation,
            covered_sequence: covered,
            flushed_sequence: commits.flushed().min(commits.placed()),
            partitions,
            suspects: BTreeMap::new(),
            has_manifests: self.resources.checkpoints.keep_manifests.get(),
        }
    }

    /// Takes from partitions that got no append since the checkpoint before what an idle one does not
    /// need: a long index of the segment it would append to. Its files were closed by then.
    async fn forget_idle_indexes(&self, logs: Vec<Rc<PartitionLog>>) {
        let long = logs
            .into_iter()
            .filter(|log| !log.state().needs_checkpoint())
            .map(|log| log.active_segment())
            .filter(|segment| segment.index.borrow().memory_bytes() > IDLE_INDEX_BYTES)
            .take(FORGOTTEN_AT_ONCE);
        for segment in long {
            let size = segment.size();
            // An append that came meanwhile is not in the file yet.
            let is_written = caches::write_index(&self.resources.storage, &segment).await;
            if is_written && segment.size() == size {
                segment.forget_index();
            }
        }
    }

    /// Saves the begun blocks that the write-outs of this checkpoint will write again.
    async fn save_begun_blocks(&self, logs: &[Rc<PartitionLog>]) -> Result<(), CheckpointError> {
        let resources = &self.resources;
        let blocks: BegunBlocks = logs
            .iter()
            .filter_map(|log| {
                let block = log.state().begun_block_to_save()?;
                Some((log.id(), block.to_vec()))
            })
            .collect();
        if blocks.is_empty() {
            return Ok(());
        }
        let path = ShardFile::SavedBlocks.path(resources.shard);
        let bytes = begun_blocks::encode(resources.generation, &blocks);
        let written = resources.storage.replace_file(&path, &bytes).await;
        written.map_err(CheckpointError::of_write(path))?;
        for log in logs.iter().filter(|log| blocks.contains_key(&log.id())) {
            log.state_mut().begun_block_saved();
        }
        Ok(())
    }

    /// What was allocated beyond the bytes of these segments goes back.
    async fn cut_to_length(&self, mut segments: Vec<Rc<Segment>>) -> Result<(), LogFailure> {
        let storage = &self.resources.storage;
        segments.retain(|segment| segment.has_surplus());
        stream::iter(segments)
            .map(|segment| async move {
                let cut = segment.cut(storage).await;
                cut.map_err(|error| LogFailure::new("close", segment.path(), &error))
            })
            .buffer_unordered(CONCURRENCY)
            .try_collect()
            .await
    }

    /// Makes what was written to these segments durable, and their names.
    async fn sync(&self, segments: Vec<Rc<Segment>>) -> Result<(), LogFailure> {
        let storage = &self.resources.storage;
        let together = Segment::sync_together(&segments, storage).await;
        together.map_err(|error| LogFailure::new("sync", Path::new(DATA_FOLDER), &error))?;
        stream::iter(segments)
            .map(|segment| async move {
                let synced = segment.sync(storage).await.map(drop);
                synced.map_err(|error| LogFailure::new("sync", segment.path(), &error))
            })
            .buffer_unordered(CONCURRENCY)
            .try_collect()
            .await
    }

    /// Writes what belongs beside the segments that are finished, and takes from an idle log what it does
    /// not need.
    async fn settle(&self, written: Written) -> (Rc<PartitionLog>, Standing) {
        // An active segment that is being cut back waits for the checkpoint that waits for this.
        let is_ready = |it: &Rc<Segment>| {
            it.is_sealed() || (it.was_appended_to() && !it.is_kept_from_loading())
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
        caches::write_checksums(storage, &written.closed).await;
        let (log, standing) = (written.log, written.standing);
        if standing.start.next_offset == log.log_end_offset() {
            log.release_memory(0);
            log.close_files().await;
        }
        (log, standing)
    }
}

/// Brings one log's bytes to its segments.
async fn write_out(log: Rc<PartitionLog>, scope: Scope) -> Result<Written, LogFailure> {
    let standing = log.write_out(Reach::Everything).await?;
    let base = standing.start.segment_base;
    let (closed, active) = {
        let mut state = log.state_mut();
        let closed = state.take_finished(base);
        closed.iter().for_each(|segment| segment.written_out());
        (closed, state.segments().get(&base).cloned())
    };
    Ok(Written {
        log,
        standing,
        closed,
        active,
        scope,
    })
}
