//! Finds corruption in segments, and replaces the corrupt batches by another replica's.
//!
//! `scan` locates what is wrong, `named` reads which batches were there, `candidate` fetches another
//! replica's, `patch` decides whether they may take their place, and `rewrite` swaps in a repaired
//! copy of the segment. `source`, `moved` and `damaged` are the other replica's side. `gaps` inserts
//! batches that a log has lost. The shard decides when to scrub, and whom to ask. See
//! `broker/docs/corruption.md`.
//!
//! No byte leaves a segment unless a checked patch replaces it, and no block is written in place.

mod candidate;
mod checkpoints;
mod damaged;
pub mod gaps;
mod missing_checksums;
mod moved;
mod named;
mod patch;
mod reader;
mod rewrite;
mod scan;
mod sidecars;
mod source;

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use corelog_log_scheduler::IoClass;
use corelog_protocol::Offset;
use corelog_runtime::sleep;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;

use crate::ReadError;
use crate::partition::PartitionLog;
pub(crate) use checkpoints::CheckpointScrub;
pub(crate) use damaged::read_damaged;
use reader::PacedReader;
pub(crate) use rewrite::TEMPORARY_SUFFIX;
use scan::CorruptRange;
pub use source::RepairBatches;

/// Segments fall due at random, so the scrub reads this many times faster than it must on average.
const PACE_MARGIN: f64 = 2.0;
const MIN_BYTES_PER_SECOND: f64 = (1 << 20) as f64;
/// The patches of one repair may take the shard's memory divided by this.
const PATCH_MEMORY_SHARE: usize = 8;
/// How often the closing of a segment is retried while an append is running.
const ROLL_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// Why a segment was not scrubbed or repaired. It still has all the bytes that it had.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RepairError {
    /// The segment was replaced, the log was truncated or deleted, or the logs have stopped.
    #[error("the log changed during the check or repair")]
    Interrupted,
    #[error(
        "{} is corrupt at byte {position} ({reason}), and no other replica has batches that fit \
         offsets {} up to, but not including, {}",
        .path.display(), .offsets.start, .offsets.end
    )]
    NoSource {
        path: PathBuf,
        position: u64,
        offsets: Range<Offset>,
        reason: String,
    },
    #[error("the batches cannot be inserted into the log: {0}")]
    Unfit(&'static str),
    #[error("the disk has no space for a repaired copy of {}", .0.display())]
    NoSpace(PathBuf),
    #[error("reading the segment again does not locate the corruption: {0}")]
    Unconfirmed(String),
    #[error("cannot use {}: {source}", .path.display())]
    Io { path: PathBuf, source: io::Error },
}

/// The scrub and the repair of a [`PartitionLog`].
pub trait Scrub {
    /// Checks the segment at `base` up to the last checkpoint, and returns how many bytes that
    /// were. Corrupt batches are reported, and wrong indexes rebuilt.
    fn scrub_segment(&self, base: Offset) -> LocalBoxFuture<'_, Result<u64, RepairError>>;

    /// Reads the segment at `base` again, and replaces its corrupt batches. `fetch` asks one of
    /// `sources` other replicas, counted from 0, to [read](Self::read_for_repair) a range of
    /// offsets. Returns false if there was nothing to repair.
    fn repair_segment(
        &self,
        base: Offset,
        sources: usize,
        fetch: impl AsyncFn(usize, Range<Offset>) -> Option<RepairBatches>,
    ) -> impl Future<Output = Result<bool, RepairError>>;

    /// Reads the first of the batches that begin below `offsets.end`, from the one that holds
    /// `offsets.start`, at the pace of the disk scheduler. Nothing from `end_offset` on is read.
    fn read_for_repair(
        &self,
        offsets: Range<Offset>,
        end_offset: Offset,
    ) -> LocalBoxFuture<'_, Result<RepairBatches, RepairError>>;

    /// Gives checksums to all batches that may lie beside a gap. A further call reads only the
    /// segments that are new, have changed or have failed.
    fn complete_checksums(&self) -> LocalBoxFuture<'_, Result<(), RepairError>>;
}

impl Scrub for PartitionLog {
    fn scrub_segment(&self, base: Offset) -> LocalBoxFuture<'_, Result<u64, RepairError>> {
        Box::pin(scrub_segment(self, base, f64::INFINITY))
    }

    async fn repair_segment(
        &self,
        base: Offset,
        sources: usize,
        fetch: impl AsyncFn(usize, Range<Offset>) -> Option<RepairBatches>,
    ) -> Result<bool, RepairError> {
        let fetch = &fetch;
        let boxed = move |source, offsets| fetch(source, offsets).boxed_local();
        repair_segment(self, base, sources, &boxed).await
    }

    fn read_for_repair(
        &self,
        offsets: Range<Offset>,
        end_offset: Offset,
    ) -> LocalBoxFuture<'_, Result<RepairBatches, RepairError>> {
        Box::pin(source::read_for_repair(self, offsets, end_offset))
    }

    fn complete_checksums(&self) -> LocalBoxFuture<'_, Result<(), RepairError>> {
        Box::pin(missing_checksums::complete_checksums(self))
    }
}

/// Asks another replica, given by its number, for a range of offsets.
type Fetch<'a> = &'a dyn Fn(usize, Range<Offset>) -> LocalBoxFuture<'a, Option<RepairBatches>>;

/// The bytes per second that read `bytes` well within `interval`.
pub(crate) fn pace_for(bytes: u64, interval: Duration) -> f64 {
    (PACE_MARGIN * bytes as f64 / interval.as_secs_f64()).max(MIN_BYTES_PER_SECOND)
}

pub(crate) async fn scrub_segment(
    log: &PartitionLog,
    base: Offset,
    bytes_per_second: f64,
) -> Result<u64, RepairError> {
    let Some(mut reader) = PacedReader::open(log, base, IoClass::Scrub).await else {
        return Ok(0);
    };
    reader.bytes_per_second = bytes_per_second;
    if let Some(range) = check(&mut reader).await?.into_iter().next() {
        log.report_corruption(&ReadError::Corrupt {
            path: reader.segment.path().to_owned(),
            position: range.bytes.start,
            reason: range.reason,
        });
    }
    Ok(reader.end)
}

fn repair_segment<'a>(
    log: &'a PartitionLog,
    base: Offset,
    sources: usize,
    fetch: Fetch<'a>,
) -> LocalBoxFuture<'a, Result<bool, RepairError>> {
    Box::pin(async move {
        // A patch is judged by the tombstones and transaction indexes that a running compaction may
        // be about to drop. No other one starts while the log is corrupt.
        log.compaction.ended().await;
        finish_segment(log, base).await?;
        // Consumers and followers may be waiting, so this gets more than the scrub's share.
        let open = || PacedReader::open(log, base, IoClass::Replication);
        let Some(mut reader) = open().await else {
            log.corruption.clear(base);
            return Ok(false);
        };
        if !reader.is_closed {
            return Err(RepairError::Interrupted);
        }
        let mut ranges = check(&mut reader).await?;
        if ranges.is_empty() {
            let dismissed = log.corruption.dismiss(base);
            dismissed.map_err(RepairError::Unconfirmed)?;
            let path = reader.segment.path().display();
            tracing::warn!(%path, "a second read of the segment finds no corruption");
            return Ok(false);
        }
        let patches = patch::find(&mut reader, &mut ranges, sources, fetch).await?;
        if !patches.is_empty() {
            rewrite::replace(&mut reader, &patches).await?;
            drop(patches);
            // Reading the copy back finds the ranges without a patch, and writes that went wrong.
            reader = open().await.ok_or(RepairError::Interrupted)?;
            ranges = check(&mut reader).await?;
        }
        let Some(range) = ranges.into_iter().next() else {
            log.corruption.clear(base);
            return Ok(true);
        };
        Err(RepairError::NoSource {
            path: reader.segment.path().to_owned(),
            position: range.bytes.start,
            offsets: range.offsets,
            reason: range.reason,
        })
    })
}

/// Closes the segment at `base` and waits for a checkpoint past it. From then on neither an
/// append nor a recovery writes to its file.
async fn finish_segment(log: &PartitionLog, base: Offset) -> Result<(), RepairError> {
    loop {
        if log.is_going_away() {
            return Err(RepairError::Interrupted);
        }
        let Some(segment) = log.state().segments().get(&base).cloned() else {
            return Ok(());
        };
        let is_checkpointed = base < log.state().checkpointed().segment_base;
        if segment.size() == 0 || (segment.is_sealed() && is_checkpointed) {
            return Ok(());
        }
        if !segment.is_sealed() && !log.roll_idle() {
            sleep(ROLL_RETRY_INTERVAL).await;
            continue;
        }
        let rolled = log.flush_until(|state| state.journaled().segment().base_offset() > base);
        rolled.await.map_err(|_| RepairError::Interrupted)?;
        rewrite::checkpoint(log, &segment).await?;
    }
}

/// The most bytes of batches that one repair holds in memory.
fn max_patch_bytes(log: &PartitionLog) -> usize {
    log.resources.memory.reads.budget() / PATCH_MEMORY_SHARE
}

/// Returns the segment's corrupt ranges. If it has none, rebuilds its indexes where they are wrong.
async fn check(reader: &mut PacedReader<'_>) -> Result<Vec<CorruptRange>, RepairError> {
    let pieces = sidecars::read_checksums(reader).await?;
    let (ranges, index) = scan::scan(reader, &pieces).await?;
    reader.release_memory();
    reader.check_current()?;
    if ranges.is_empty() {
        sidecars::check_indexes(reader, index).await?;
    }
    Ok(ranges)
}
