//! Finds the gaps of a log, and fills them with another replica's batches.
//!
//! The batches must agree with this log's leader epochs and its transaction index. Neither log may
//! have dropped a tombstone that concerns the other's records.

use std::io;
use std::ops::Range;
use std::rc::Rc;

use corelog_log_scheduler::IoClass;
use corelog_protocol::Offset;
use corelog_protocol::record::{BatchView, split_batches};
use corelog_runtime::SpacePriority;
use futures_util::future::LocalBoxFuture;

use super::RepairError::{Interrupted, Unfit};
use super::patch::{Fit, Patch, has_every_record};
use super::reader::{PacedReader, failed, lock_files};
use super::source::aborted_batches;
use super::{RepairBatches, RepairError, finish_segment, max_patch_bytes, rewrite, scan};
use crate::partition::{LOST_OFFSETS, PartitionLog, Provenance};
use crate::segments::{MAX_SEGMENT_BYTES, Segment, log_file_name};

const OTHER_EPOCH: &str = "it has another leader epoch for their offsets";

/// The gaps in the segment at `base`, and before it if it is the first. Reads the segment, unless
/// it is known to have none. A corrupt segment is left to its repair.
pub fn find(
    log: &PartitionLog,
    base: Offset,
    bytes_per_second: f64,
) -> LocalBoxFuture<'_, Result<Vec<Range<Offset>>, RepairError>> {
    Box::pin(async move {
        let is_first = log.state().segments().keys().next() == Some(&base);
        let mut gaps = Vec::from_iter(is_first.then(|| log.log_start_offset()..base));
        let may_have_gaps = base < log.state().gaps().end;
        if may_have_gaps
            && let Some(mut reader) = PacedReader::open(log, base, IoClass::Scrub).await
        {
            reader.bytes_per_second = bytes_per_second;
            if let Some(headers) = scan::intact_headers(&mut reader, None).await? {
                gaps.extend(headers.gaps);
                gaps.push(headers.end_offset..reader.end_offset);
            }
        }
        gaps.retain(|it| it.end > it.start.max(log.log_start_offset()));
        Ok(gaps)
    })
}

/// Durably writes the log's lost offsets.
pub fn store_lost_offsets(log: &PartitionLog) -> LocalBoxFuture<'_, Result<(), RepairError>> {
    Box::pin(async move {
        let _files = lock_files(log).await?;
        let (storage, path) = (&log.resources.storage, log.dir().join(LOST_OFFSETS));
        let text = log.completeness.lost.borrow().encode();
        let written = storage.replace_with_space(SpacePriority::Compaction, &path, text.as_bytes());
        written.await.map_err(|error| failed(&path, error))?;
        log.completeness.provenance.set(Provenance::Marked);
        Ok(())
    })
}

/// Checked batches for one gap, which are inserted together.
#[derive(Default)]
pub struct Insertion {
    batches: Vec<u8>,
    /// The size of the batches that the log had already.
    equal_bytes: usize,
}

impl Insertion {
    /// Whether it holds as much memory as a repair may, or has compared as much.
    pub fn is_full(&self, log: &PartitionLog) -> bool {
        self.batches.len().max(self.equal_bytes) >= max_patch_bytes(log)
    }

    /// Adds the source's next batches, unless the log has them already.
    pub async fn add(
        &mut self,
        log: &PartitionLog,
        read: &RepairBatches,
    ) -> Result<(), RepairError> {
        let batches: Result<Vec<_>, _> = split_batches(&read.batches).collect();
        let batches = batches.map_err(|_| Unfit("they are corrupt"))?;
        if read.from < log.log_start_offset() {
            return Err(Unfit("they lie below its start"));
        }
        if !batches.is_empty() && has_batches(log, read).await? {
            self.equal_bytes += read.batches.len();
            return Ok(());
        }
        check(log, read, &batches).await?;
        self.batches.extend_from_slice(&read.batches);
        Ok(())
    }

    /// Durably inserts the batches. After an error, the log may have some of them.
    pub fn write(mut self, log: &PartitionLog) -> LocalBoxFuture<'_, Result<(), RepairError>> {
        Box::pin(async move {
            while let Ok((first, _)) = BatchView::parse(&self.batches) {
                let start = first.base_offset();
                let (mut reader, position, gap_end) = locate(log, start).await?;
                let batches = split_batches(&self.batches).map_while(Result::ok);
                let fitting = batches.take_while(|it| it.next_offset() <= gap_end);
                let (size, end) = fitting.fold((0, start), |(size, _), it| {
                    (size + it.size_in_bytes(), it.next_offset())
                });
                if size == 0 {
                    return Err(Unfit("it has other batches at their offsets"));
                }
                if reader.end + size as u64 > MAX_SEGMENT_BYTES
                    || end.distance_from(reader.segment.base_offset()) > i64::from(i32::MAX)
                {
                    return Err(Unfit("their segment would be too large"));
                }
                let rest = self.batches.split_off(size);
                restore_epochs(&reader, log, &self.batches, end).await?;
                let patch = Patch {
                    bytes: position..position,
                    offsets: start..end,
                    batches: std::mem::replace(&mut self.batches, rest),
                    fit: Fit::Equivalent,
                    dropped_tombstones_end: Offset::ZERO,
                };
                rewrite::replace(&mut reader, &[patch]).await?;
                log.rewrite_epochs_file().await;
            }
            Ok(())
        })
    }
}

/// Adds the epochs that began within `batches`, which are about to fill a gap up to `end`. The
/// insertion checkpoints them before it changes the segment.
async fn restore_epochs(
    reader: &PacedReader<'_>,
    log: &PartitionLog,
    batches: &[u8],
    end: Offset,
) -> Result<(), RepairError> {
    let batches = split_batches(batches).map_while(Result::ok);
    let starts = batches.filter_map(|it| Some((it.partition_leader_epoch()?, it.base_offset())));
    let mut starts = Vec::from_iter(starts);
    if !starts.is_sorted() {
        return Err(Unfit(OTHER_EPOCH));
    }
    starts.retain(|(epoch, base)| Some(*epoch) != log.state().epoch_written_at(base.get()));
    let Some(&(last, _)) = starts.last() else {
        return Ok(());
    };
    let next = log.read_unconfirmed(end, log.log_end_offset(), 1).await;
    reader.check_current()?;
    let next = next.map_err(|error| failed(log.dir(), io::Error::other(error)))?;
    let next = BatchView::parse(&next.to_bytes()).map(|it| it.0.partition_leader_epoch());
    if next.ok().flatten() < Some(last) {
        return Err(Unfit(OTHER_EPOCH));
    }
    for (epoch, base) in starts {
        log.state_mut().begin_epoch_in_gap(epoch, base);
    }
    Ok(())
}

/// Whether the log has just these bytes, as after a crash that followed their insertion.
async fn has_batches(log: &PartitionLog, read: &RepairBatches) -> Result<bool, RepairError> {
    let (mut from, mut rest) = (read.from, &read.batches[..]);
    while !rest.is_empty() {
        let own = log
            .read_unconfirmed(from, read.next_offset, rest.len())
            .await;
        let own = own.map_err(|error| failed(log.dir(), io::Error::other(error)))?;
        match rest.strip_prefix(&own.to_bytes()[..]) {
            Some(later) if !own.is_empty() => (from, rest) = (own.next_offset, later),
            _ => return Ok(false),
        }
    }
    Ok(true)
}

async fn check(
    log: &PartitionLog,
    read: &RepairBatches,
    batches: &[BatchView<'_>],
) -> Result<(), RepairError> {
    // An old repair forgot the epochs that began in what it gave up. Only a read of committed batches
    // has `aborted`.
    let may_begin_epochs =
        log.completeness.provenance.get() != Provenance::Marked && read.aborted.is_some();
    let mut end = Offset::ZERO;
    for batch in batches {
        if batch.verify_crc().is_err() || batch.base_offset() < end {
            return Err(Unfit("they are corrupt"));
        }
        let epoch = batch.partition_leader_epoch();
        let known = log.state().epoch_written_at(batch.base_offset().get());
        if epoch < known || epoch > known && !may_begin_epochs {
            return Err(Unfit(OTHER_EPOCH));
        }
        if batch.is_control() {
            return Err(Unfit("they include a transaction marker"));
        }
        end = batch.next_offset();
    }
    if read.are_offsets_in_doubt
        && !batches.is_empty()
        && !has_every_record(batches, &(read.from..end))
    {
        return Err(Unfit("no checksum confirms their base offsets"));
    }
    log.compaction.ended().await;
    let is_whole = has_every_record(batches, &(read.from..read.next_offset));
    let may_lack_tombstones = !is_whole && read.dropped_tombstones_end > read.from;
    if log.may_be_compacted() && (may_lack_tombstones || log.dropped_tombstones_end() > read.from) {
        return Err(Unfit("compaction has dropped tombstones since"));
    }
    if batches.iter().any(BatchView::is_transactional) {
        let aborted = log.aborted_within(read.from, end).await;
        if !aborted.is_ok_and(|it| read.aborted == Some(aborted_batches(batches, &it))) {
            return Err(Unfit(
                "its transaction index does not confirm their outcome",
            ));
        }
    }
    Ok(())
}

/// Returns the segment and the position for a batch at `offset`, and the offset of what follows.
/// A gap between segments gets a new one, so that no neighbour is rewritten.
async fn locate(
    log: &PartitionLog,
    offset: Offset,
) -> Result<(PacedReader<'_>, u64, Offset), RepairError> {
    loop {
        let base = log
            .state()
            .segments()
            .range(..=offset)
            .next_back()
            .map(|it| *it.0);
        if let Some(base) = base {
            finish_segment(log, base).await?;
            let reader = PacedReader::open(log, base, IoClass::Replication).await;
            let reader = reader.filter(|it| it.is_closed).ok_or(Interrupted)?;
            let place = log.place_in_file(offset).await;
            reader.check_current()?;
            let (_, position, next) =
                place.map_err(|it| failed(log.dir(), io::Error::other(it)))?;
            if position < reader.end {
                return Ok((reader, position, next));
            }
            if base == offset {
                let next = reader.end_offset;
                return Ok((reader, position, next));
            }
        }
        add_empty_segment(log, offset).await?;
    }
}

/// Startup accepts an empty segment that no manifest lists.
async fn add_empty_segment(log: &PartitionLog, base: Offset) -> Result<(), RepairError> {
    let truncations = log.state().truncations();
    let _files = lock_files(log).await?;
    let _no_truncation = log.segments_lock.acquire(1).await;
    let next = log.state().next_segment_base(base);
    if log.state().truncations() != truncations || next <= Some(log.log_start_offset()) {
        return Err(Interrupted);
    }
    let (storage, path) = (&log.resources.storage, log.dir().join(log_file_name(base)));
    let created = storage.replace_with_space(SpacePriority::Records, &path, &[]);
    created.await.map_err(|error| failed(&path, error))?;
    let interval = log.state().config().index_interval_bytes;
    let files = &log.shard_segments.open_files;
    let segment = Segment::existing(files, log.dir(), base, interval, 0, 0, true);
    log.state_mut().insert_into_gap(&Rc::new(segment));
    Ok(())
}
