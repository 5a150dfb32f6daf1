//! Log compaction (`cleanup.policy=compact`): retains only the latest record of each key.
//!
//! A shard compacts one log at a time, dirtiest first. `plan` selects the log and groups its
//! segments, and `rewrite` selects the records; neither does I/O. `source`, `cleaned` and `swap` do
//! the I/O, driven by `clean`. See `broker/docs/compaction.md` for the rules and the order of disk
//! operations.
//!
//! - Only closed segments below the last *durable* checkpoint are compacted: they are trimmed and
//!   fsynced, and recovery does not replay into them. They must also be below the caller's limit,
//!   the high watermark and the last stable offset.
//! - A cleaned segment has no transaction index. A round proceeds in offset order, so the aborted
//!   records that its sources' indexes referred to are already gone.
//! - Memory comes from the shard's pool: the offset map, two read buffers, two write buffers and
//!   one decompressed batch. Each is limited to a fraction of the pool, however small that is.
//! - A corrupt batch makes its log uncleanable until it is repaired, and any other that cannot be
//!   read until a restart. Other logs are unaffected.
//! - A full disk aborts a compaction, which is retried. Any other write error fails the log
//!   directory.
//!
//! This module does not know about leadership. The shard decides when to look for work.

mod backlog;
mod clean;
mod cleaned;
mod error;
mod header_check;
mod last_batches;
pub(crate) mod limits;
mod offset_map;
mod plan;
mod rewrite;
mod scratch;
mod source;
mod swap;
mod transactions;
mod write_ahead;

use std::cell::Cell;
use std::rc::Rc;

use corelog_log_scheduler::IoClass;
use corelog_protocol::Offset;
use corelog_protocol::record::BATCH_HEADER_BYTES;
use corelog_runtime::{BLOCK, Semaphore, expiry_millis, now, random_u64};
use corelog_types::TopicPartition;
use futures_util::future::LocalBoxFuture;
use siphasher::sip128::SipHasher24;

use super::LogError;
use super::options::CompactionConfig;
use super::partition::{OpenLogs, PartitionLog};
use super::resources::Resources;
use super::segments::{Segment, Segments};
use clean::Job;
use error::CleanerError;
use plan::{ClosedSegment, Dirtiness, is_too_young};
pub(crate) use swap::finish_interrupted;

/// A shard's log cleaner.
pub(crate) struct Compaction {
    resources: Rc<Resources>,
    shard_segments: Rc<Segments>,
    logs: Rc<OpenLogs>,
    /// Held by the running compaction.
    only_one: Semaphore,
    /// No compaction starts, and the running one aborts at its next step.
    stopped: Cell<bool>,
    /// Hashes record keys for the offset maps. Keyed randomly at every startup.
    hasher: SipHasher24,
    backlog: backlog::Backlog,
    map_fill_percent: Cell<u64>,
    dirtiest_percent: Cell<u64>,
}

impl Compaction {
    pub(crate) fn new(
        resources: &Rc<Resources>,
        shard_segments: &Rc<Segments>,
        logs: &Rc<OpenLogs>,
    ) -> Compaction {
        Compaction {
            resources: Rc::clone(resources),
            shard_segments: Rc::clone(shard_segments),
            logs: Rc::clone(logs),
            only_one: Semaphore::new(1),
            stopped: Cell::new(false),
            hasher: SipHasher24::new_with_keys(random_u64(), random_u64()),
            backlog: backlog::Backlog::default(),
            map_fill_percent: Cell::new(0),
            dirtiest_percent: Cell::new(0),
        }
    }

    /// Aborts the running compaction and waits for it.
    pub(crate) async fn stop(&self) {
        self.stopped.set(true);
        drop(self.only_one.acquire(1).await);
    }

    /// How full the last offset map became.
    pub(crate) fn map_fill_percent(&self) -> u64 {
        self.map_fill_percent.get()
    }

    /// The highest dirty ratio at the last scan.
    pub(crate) fn dirtiest_percent(&self) -> u64 {
        self.dirtiest_percent.get()
    }
}

/// Helpers for the submodules.
impl Compaction {
    /// The maximum size of one read or write.
    fn io_bytes(&self) -> usize {
        let affordable = limits::max_io_bytes(&self.resources.memory);
        let bytes = self.resources.options.compaction.io_bytes.min(affordable);
        (bytes / BLOCK * BLOCK).max(BLOCK)
    }

    /// Bytes of the next read or write.
    fn step_bytes(&self) -> usize {
        self.resources.disk.step(self.io_bytes())
    }

    /// Counts `bytes` of I/O, and waits for the next turn or until `is_over`.
    async fn spend(&self, bytes: u64, is_over: impl Fn() -> bool) {
        let disk = &self.resources.disk;
        disk.count(1, bytes);
        let appended = self.resources.compactable_bytes.get();
        let backlog = self.backlog.after(bytes, appended, now());
        disk.admit(IoClass::Compaction, bytes, backlog, is_over)
            .await;
    }

    /// Whether the compaction of `log` must be aborted.
    fn is_over(&self, log: &PartitionLog) -> bool {
        let lifecycle = &self.resources.lifecycle;
        self.stopped.get()
            || lifecycle.is_closing()
            || lifecycle.is_stopped()
            || log.state().is_deleted()
            || log.compaction.is_interrupted.get()
    }
}

/// A log that may be compacted.
struct Candidate {
    log: Rc<PartitionLog>,
    config: CompactionConfig,
    segments: Vec<Rc<Segment>>,
    closed: Vec<ClosedSegment>,
    first_dirty: Offset,
    truncations: u64,
    dirtiness: Dirtiness,
    /// A checkpoint would make more segments cleanable.
    waits_for_checkpoint: bool,
}

impl Compaction {
    /// Compacts the dirtiest log that is due, or returns `false` if none is. `readable` returns the
    /// offset below which a partition is committed, or `None` to skip it.
    ///
    /// # Errors
    /// The log directory has stopped.
    pub(crate) fn compact_next<'a>(
        &'a self,
        readable: &'a dyn Fn(TopicPartition) -> Option<Offset>,
    ) -> LocalBoxFuture<'a, Result<bool, LogError>> {
        Box::pin(async move {
            let _only_one = self.only_one.acquire(1).await;
            if self.stopped.get() {
                return Ok(false);
            }
            self.resources.check_running()?;
            let Some(candidate) = self.dirtiest_due(readable).await else {
                return Ok(false);
            };
            let log = Rc::clone(&candidate.log);
            let _running = log.compaction.begin().await;
            // Meanwhile a repair may have begun, or have replaced a segment and made it dirty.
            let is_replaced = candidate.segments.iter().any(|it| it.is_retired());
            if log.state().is_deleted() || log.awaits_repair() || is_replaced {
                return Ok(true);
            }
            log.completeness.was_compacted.set(true);
            let started = now();
            let job = Job {
                compaction: self,
                log: &log,
                config: candidate.config,
                segments: candidate.segments,
                closed: candidate.closed,
                first_dirty: candidate.first_dirty,
                truncations: candidate.truncations,
            };
            let ended = match job.run().await {
                // Bytes read during a truncation are not evidence of corruption.
                Err(CleanerError::Damaged(_))
                    if log.state().truncations() != candidate.truncations =>
                {
                    Err(CleanerError::Ended)
                }
                ended => ended,
            };
            log.compaction.is_dropping_tombstones.set(false);
            let micros = u64::try_from((now() - started).as_micros()).unwrap_or(u64::MAX);
            self.resources.count(|stats| {
                stats.compaction_micros += micros;
                match ended {
                    Ok(()) => stats.compactions += 1,
                    Err(CleanerError::Ended) => {}
                    Err(_) => stats.compaction_failures += 1,
                }
            });
            match ended {
                Ok(()) => Ok(true),
                Err(stop) => self.stopped_by(&log, stop),
            }
        })
    }

    fn stopped_by(&self, log: &PartitionLog, stop: CleanerError) -> Result<bool, LogError> {
        match stop {
            CleanerError::Ended => {
                self.resources.check_running()?;
                Ok(false)
            }
            CleanerError::Uncleanable {
                path,
                position,
                reason,
            } => {
                tracing::error!(
                    partition = %log.dir().display(),
                    path = %path.display(),
                    position,
                    "a partition cannot be compacted until the broker is restarted: \
                     {reason}"
                );
                log.compaction.uncleanable.set(true);
                Ok(true)
            }
            CleanerError::Damaged(error) => {
                tracing::error!(
                    partition = %log.dir().display(),
                    "a partition cannot be compacted until it is repaired: {error}"
                );
                log.report_corruption(&error);
                Ok(true)
            }
            CleanerError::DiskFull(path) => {
                self.resources.disk_space.expedite_deletions();
                tracing::warn!(
                    path = %path.display(),
                    "no space left for a compaction; it is tried again later"
                );
                Ok(false)
            }
            CleanerError::Failed(failure) => {
                self.resources.fail(failure.clone());
                Err(failure.into())
            }
        }
    }

    /// Logs that are not compacted any more because a batch could not be read.
    pub(crate) fn uncleanable_partitions(&self) -> u64 {
        let logs = self.logs.all();
        let is_compacted = |log: &PartitionLog| log.state().config().compaction.is_some();
        let uncleanable = (logs.iter()).filter(|log| {
            log.compaction.uncleanable.get() || log.is_corrupt() && is_compacted(log)
        });
        uncleanable.count() as u64
    }

    /// The dirtiest of the logs that are due.
    async fn dirtiest_due(
        &self,
        readable: &dyn Fn(TopicPartition) -> Option<Offset>,
    ) -> Option<Candidate> {
        let checkpoints = &self.resources.checkpoints;
        let logs: Vec<_> = {
            // A running checkpoint may make more segments cleanable, but waiting ends its pacing.
            if checkpoints.is_awaited() || !self.resources.may_free_space_slowly() {
                drop(checkpoints.lock().await);
            }
            let logs = self.logs.all().into_iter().filter_map(|log| {
                let checkpointed = log.state().checkpointed().segment_base;
                let readable = readable(log.id())?.min(log.state().removable_end());
                let unstable = log.first_unstable_offset();
                let readable = unstable.map_or(readable, |first| first.min(readable));
                Some((log, checkpointed, readable))
            });
            logs.collect()
        };
        let now = expiry_millis();
        let (mut best, mut dirtiest): (Option<Candidate>, f64) = (None, 0.0);
        for (log, checkpointed, readable) in logs {
            let Some(candidate) = self.examine(log, checkpointed, readable, now).await else {
                continue;
            };
            dirtiest = dirtiest.max(candidate.dirtiness.ratio());
            let oldest = self.oldest_dirty(&candidate).await;
            if !candidate.dirtiness.is_due(&candidate.config, oldest, now) {
                if candidate.waits_for_checkpoint {
                    checkpoints.request();
                }
                continue;
            }
            let is_dirtier =
                |other: &Candidate| candidate.dirtiness.ratio() > other.dirtiness.ratio();
            if best.as_ref().is_none_or(is_dirtier) {
                best = Some(candidate);
            }
        }
        self.dirtiest_percent.set((dirtiest * 100.0) as u64);
        best
    }

    /// Finds a log's cleanable segments. Returns `None` if the log must not be compacted.
    async fn examine(
        &self,
        log: Rc<PartitionLog>,
        checkpointed: Offset,
        readable: Offset,
        now: i64,
    ) -> Option<Candidate> {
        let mut candidate = {
            let state = log.state();
            let config = state.config().compaction.clone()?;
            if log.compaction.uncleanable.get() || log.awaits_repair() || state.is_deleted() {
                return None;
            }
            let first_dirty = log.compaction.first_dirty().max(state.log_start());
            let index_interval_bytes = state.config().index_interval_bytes;
            let (mut segments, mut closed) = (Vec::new(), Vec::new());
            let mut waits_for_checkpoint = false;
            for (&base, segment) in state.segments() {
                let next = state.next_segment_base(base);
                let Some(end) = next.filter(|end| *end <= readable) else {
                    break;
                };
                if end > checkpointed || !segment.is_sealed() {
                    waits_for_checkpoint = true;
                    break;
                }
                segments.push(Rc::clone(segment));
                closed.push(ClosedSegment {
                    base,
                    end,
                    bytes: segment.size(),
                    index_bytes: largest_index(segment.size(), index_interval_bytes),
                });
            }
            Candidate {
                log: Rc::clone(&log),
                config,
                dirtiness: Dirtiness::of(&closed, first_dirty),
                segments,
                closed,
                first_dirty,
                truncations: state.truncations(),
                waits_for_checkpoint,
            }
        };
        if !candidate.config.min_lag.is_zero() {
            let is_dirty = |it: &ClosedSegment| it.end > candidate.first_dirty;
            let mut old_enough = candidate
                .closed
                .iter()
                .take_while(|it| !is_dirty(it))
                .count();
            while let Some(segment) = candidate.segments.get(old_enough) {
                let largest = self.shard_segments.indexes.newest_time(segment);
                // Treat an unreadable segment as old, so that the compaction reports the error.
                let largest = largest.await.unwrap_or(i64::MIN);
                if is_too_young(&candidate.config, largest, now) {
                    break;
                }
                old_enough += 1;
            }
            candidate.segments.truncate(old_enough);
            candidate.closed.truncate(old_enough);
            candidate.dirtiness = Dirtiness::of(&candidate.closed, candidate.first_dirty);
        }
        Some(candidate)
    }

    /// The timestamp of the first dirty batch, if `max.compaction.lag.ms` is set.
    async fn oldest_dirty(&self, candidate: &Candidate) -> Option<i64> {
        candidate.config.max_lag?;
        let dirty = |it: &ClosedSegment| it.end > candidate.first_dirty && it.bytes > 0;
        let first = candidate.closed.iter().position(dirty)?;
        let segment = &candidate.segments[first];
        segment.first_timestamp(&self.resources.storage).await
    }
}

/// Upper bound of the size of a segment's offset index.
fn largest_index(segment_bytes: u64, interval_bytes: u64) -> u64 {
    const ENTRY_BYTES: u64 = 8;
    let interval = interval_bytes.max(BATCH_HEADER_BYTES as u64);
    segment_bytes / interval * ENTRY_BYTES
}
