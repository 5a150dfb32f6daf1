//! Reads batches for the repair of another replica.

use std::ops::Range;

use bytes::Bytes;
use corelog_log_scheduler::IoClass;
use corelog_protocol::Offset;
use corelog_protocol::record::{BatchView, split_batches};

use super::RepairError;
use super::moved::{BaseOffsets, check_base_offsets};
use super::reader::failed;
use crate::partition::PartitionLog;
use crate::transactions::Aborted;

/// The size of one read, unless a single batch is larger.
pub(super) const READ_BYTES: usize = 1 << 20;

/// All that a replica has from `from` up to `next_offset`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RepairBatches {
    /// The offset that was asked for, or the log start offset if that is later.
    pub from: Offset,
    pub next_offset: Offset,
    pub batches: Bytes,
    /// Where this replica stops serving.
    pub end_offset: Offset,
    /// See [`PartitionLog::dropped_tombstones_end`].
    pub dropped_tombstones_end: Offset,
    /// Compaction had removed the replaced records below this offset.
    pub first_dirty: Offset,
    /// The base offsets of the batches with aborted records. `None` if that is not known or a base
    /// offset has moved, which allows only a patch that is identical to the corrupt batches.
    pub aborted: Option<Vec<Offset>>,
    /// Nothing here rules out that a batch has moved within a gap: into, out of or within these
    /// offsets.
    pub are_offsets_in_doubt: bool,
}

pub(super) async fn read_for_repair(
    log: &PartitionLog,
    offsets: Range<Offset>,
    end_offset: Offset,
) -> Result<RepairBatches, RepairError> {
    let revision = || {
        let state = log.state();
        (state.truncations(), state.transactions().invalidations())
    };
    let (before, disk) = (revision(), &log.resources.disk);
    let first_dirty = log.compaction.first_dirty();
    let unstable = log.first_unstable_offset();
    let from = offsets.start.max(log.log_start_offset());
    let may_have_gaps = from < log.state().gaps().end;
    // Among gaps, each call checks whole pieces of the `.checksums` file, however little it sends.
    let step = match may_have_gaps {
        true => READ_BYTES,
        false => disk.step(READ_BYTES),
    };
    // The read goes past `offsets.end`, because only a later batch shows where a gap ends.
    let read = log.read_unconfirmed(from, end_offset, step).await;
    let read = read.map_err(|error| failed(log.dir(), std::io::Error::other(error)))?;
    let (bytes, mut next_offset) = (read.to_bytes(), read.next_offset.max(from));
    drop(read);
    let mut batches: Vec<_> = split_batches(&bytes).map_while(Result::ok).collect();
    if batches.iter().map(BatchView::size_in_bytes).sum::<usize>() < bytes.len() {
        return Err(failed(log.dir(), std::io::ErrorKind::InvalidData.into()));
    }
    let wanted = batches.partition_point(|it| it.base_offset() < offsets.end);
    if let Some(unwanted) = batches.get(wanted) {
        next_offset = unwanted.base_offset();
    }
    batches.truncate(wanted);
    let end = next_offset.min(offsets.end);
    let size: usize = batches.iter().map(BatchView::size_in_bytes).sum();
    let base_offsets = match may_have_gaps && from < end {
        true => check_base_offsets(log, from..end, size as u64).await?,
        false => BaseOffsets::Confirmed,
    };
    let has_moved = base_offsets == BaseOffsets::Moved;
    // The caller must not take lost offsets for the work of compaction.
    let has_lost = log
        .completeness
        .lost
        .borrow()
        .first_within(from..end)
        .is_some();
    let aborted = match !has_moved && !has_lost && unstable.is_none_or(|first| first >= end) {
        true => log.aborted_within(from, end).await.ok(),
        false => None,
    };
    if revision() != before {
        return Err(RepairError::Interrupted);
    }
    let found = RepairBatches {
        from,
        next_offset,
        batches: bytes.slice(..size),
        end_offset,
        // Read last: compaction raises it before a tombstone disappears.
        dropped_tombstones_end: log.dropped_tombstones_end(),
        first_dirty: first_dirty.min(log.compaction.first_dirty()),
        aborted: aborted.map(|it| aborted_batches(&batches, &it)),
        are_offsets_in_doubt: base_offsets != BaseOffsets::Confirmed,
    };
    let is_over = || log.is_going_away();
    disk.admit(IoClass::Replication, bytes.len() as u64, 0.0, is_over)
        .await;
    Ok(found)
}

/// The base offsets of the batches that have records of one of these transactions, which are in the
/// order of their markers.
pub(super) fn aborted_batches(batches: &[BatchView<'_>], aborted: &[Aborted]) -> Vec<Offset> {
    let is_aborted = |batch: &&BatchView<'_>| {
        let offset = batch.base_offset();
        let later = &aborted[aborted.partition_point(|it| it.last_offset < offset)..];
        let mut own = (later.iter()).filter(|it| Some(it.producer_id) == batch.producer_id());
        batch.is_transactional()
            && !batch.is_control()
            && batch.record_count() > 0
            && own.next().is_some_and(|it| it.first_offset <= offset)
    };
    let aborted = batches.iter().filter(is_aborted);
    aborted.map(BatchView::base_offset).collect()
}
