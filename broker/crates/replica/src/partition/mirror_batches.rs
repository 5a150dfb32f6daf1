//! Turns a source's batches into those that its mirror stores. No I/O.
//!
//! Only the leader epoch changes, which the CRC does not cover. At offsets where the source has no
//! batch, the mirror may add these:
//!
//! | batch | where | why |
//! |---|---|---|
//! | an abort marker | in a range that the source has deleted | an open transaction's own marker may have been there |
//! | an empty batch | at the start of a later leader's epoch | followers truncate to that offset |
//! | an empty batch | every 2^31 offsets | a segment spans no more, and followers copy only batches |
//! | an empty batch | before the end of an empty source | the log must end there too |

use std::mem::offset_of;

use corelog_protocol::record::{
    BatchBuilder, BatchHeader, BatchView, EndMarker, empty_batch, patch_base_offset, split_batches,
};
use corelog_protocol::{
    Compression, ErrorCode, LeaderEpoch, Offset, Timestamp, TransactionOutcome,
};
use corelog_types::{ApiError, ProducerIdAndEpoch};

use super::log_validator::{reject_batch, reject_old_formats};
use super::mirroring::MirrorCommand;

/// Batches are copied for their new epoch in runs of this size, which stay in the CPU's cache.
const RUN_BYTES: usize = 256 << 10;
const SEGMENT_OFFSETS: i64 = i32::MAX as i64;
/// Bounds the segments that one gap takes. A million records a second reach it in two years.
const APPEND_OFFSETS_MAX: i64 = 1 << 46;

/// The offsets of one append.
#[derive(Clone, Copy, Debug)]
pub struct MirrorRange {
    /// The log end offset before it.
    pub(super) from: Offset,
    /// The source has deleted the batches from `from` up to here.
    pub(super) deleted_end: Offset,
    pub(super) end: Offset,
}

impl MirrorRange {
    /// Checks the batches' headers. The log checks their CRCs.
    pub(super) fn of(command: &MirrorCommand) -> Result<Self, ApiError> {
        let invalid = |message| Err(ApiError::new(ErrorCode::InvalidRecord, message));
        reject_old_formats(&command.batches)?;
        let from = command.expected_end;
        let (mut end, mut deleted_end) = (from, command.source_start);
        for batch in split_batches(&command.batches) {
            let batch = batch.map_err(reject_batch)?;
            let base = batch.base_offset();
            if base < end {
                return invalid(format!(
                    "the batch at offset {base} overlaps the records before it, which end at {end}"
                ));
            }
            (end, deleted_end) = (batch.next_offset(), deleted_end.min(base));
        }
        if command.source_start == command.source_end {
            end = end.max(command.source_end);
        }
        if end.distance_from(from) > APPEND_OFFSETS_MAX {
            return invalid(format!(
                "a mirror cannot advance from offset {from} to {end}: the limit is \
                 {APPEND_OFFSETS_MAX} offsets at once"
            ));
        }
        let deleted_end = deleted_end.clamp(from, end);
        Ok(Self {
            from,
            deleted_end,
            end,
        })
    }
}

/// Yields the batches of one append, a run at a time.
pub(super) struct MirrorBatches<'a> {
    rest: &'a [u8],
    range: MirrorRange,
    epoch: LeaderEpoch,
    run: Vec<u8>,
    /// The end of the batches so far, and of the last transactional one.
    end: Offset,
    transactions_end: Option<Offset>,
}

impl<'a> MirrorBatches<'a> {
    pub(super) fn new(batches: &'a [u8], range: MirrorRange, epoch: LeaderEpoch) -> Self {
        Self {
            rest: batches,
            range,
            epoch,
            run: Vec::new(),
            end: range.from,
            transactions_end: None,
        }
    }

    /// Aborts a transaction whose records are about to be deleted. If it is still open in the
    /// source, its next batch opens it again. Returns false if no offset is left for the marker.
    pub(super) fn abort(&mut self, producer: ProducerIdAndEpoch) -> bool {
        let fits = self.end < self.range.deleted_end;
        if fits {
            let marker = EndMarker {
                producer_id: producer.id,
                producer_epoch: producer.epoch,
                outcome: TransactionOutcome::Abort,
                coordinator_epoch: LeaderEpoch::to_sentinel(None),
            };
            self.push(&view(&marker.batch(Timestamp::NONE)), self.end);
        }
        fits
    }

    /// Makes the first batch begin at the log end offset. An empty batch covers the whole gap, so
    /// that the log never ends inside a batch that another of the source's replicas still has.
    pub(super) fn begin_epoch(&mut self) {
        let gap = self.gap_end().distance_from(self.end);
        if self.run.is_empty() && gap > 0 {
            self.push_empty(self.end, (gap - 1).min(SEGMENT_OFFSETS / 2) as i32);
        }
    }

    pub(super) fn next_run(&mut self) -> Option<Vec<u8>> {
        self.run.reserve(self.rest.len().min(RUN_BYTES));
        while self.end < self.range.end {
            let reach = Offset::new(self.end.get().saturating_add(SEGMENT_OFFSETS));
            match BatchView::parse(self.rest) {
                Ok((batch, rest)) if batch.last_offset() <= reach => {
                    if !self.run.is_empty() && self.run.len() + batch.size_in_bytes() > RUN_BYTES {
                        break;
                    }
                    self.push(&batch, batch.base_offset());
                    self.rest = rest;
                }
                _ => {
                    self.push_empty(reach.min(Offset::new(self.gap_end().get() - 1)), 0);
                    break;
                }
            }
        }
        Some(std::mem::take(&mut self.run)).filter(|it| !it.is_empty())
    }

    pub(super) fn transactions_end(&self) -> Option<Offset> {
        self.transactions_end
    }

    fn gap_end(&self) -> Offset {
        BatchView::parse(self.rest).map_or(self.range.end, |(next, _)| next.base_offset())
    }

    fn push(&mut self, batch: &BatchView<'_>, base_offset: Offset) {
        let start = self.run.len();
        self.run.extend_from_slice(batch.bytes());
        patch_base_offset(&mut self.run[start..], base_offset, self.epoch);
        self.end = Offset::new(base_offset.get() + i64::from(batch.last_offset_delta()) + 1);
        if batch.is_transactional() && batch.producer_id().is_some() {
            self.transactions_end = Some(self.end);
        }
    }

    #[cold]
    fn push_empty(&mut self, base_offset: Offset, last_offset_delta: i32) {
        let mut builder = BatchBuilder::new(Compression::None, 0);
        let appended = builder.append(Timestamp::NONE, None, None, &[]);
        appended.expect("a batch takes an empty record");
        let (mut batch, mut empty) = (builder.finish(None).to_vec(), Vec::new());
        let field = &mut batch[offset_of!(BatchHeader, last_offset_delta)..][..size_of::<i32>()];
        field.copy_from_slice(&last_offset_delta.to_be_bytes());
        empty_batch(&view(&batch), &mut empty);
        self.push(&view(&empty), base_offset);
    }
}

fn view(batch: &[u8]) -> BatchView<'_> {
    BatchView::parse(batch).expect("it was built here").0
}
