//! The state changes of an append.

use std::rc::Rc;

use corelog_protocol::record::{BATCH_HEADER_BYTES, BatchView, EndMarker, patch_base_offset};
use corelog_protocol::{LeaderEpoch, Offset, Timestamp};
use corelog_runtime::AppendBuffer;

use super::LogState;
use crate::AppendError;
use crate::canary::{Canary, is_planted};
use crate::partition::reservation::AppendReservation;
use crate::partition::tail::{BatchLocation, MemoryPlan};
use crate::transactions::ending;

/// The side effects of appending a run of batches.
pub(crate) struct Appended {
    /// The largest timestamp of the batches.
    pub(crate) max_timestamp: Timestamp,
    pub(crate) last_batch_bytes: usize,
    /// Producers that the log did not know before.
    pub(crate) new_producers: usize,
    /// Transactions that were not open before.
    pub(crate) new_transactions: usize,
    /// The topic's settings ask for an fsync now.
    pub(crate) flush_due: bool,
}

/// How batches get their offsets and leader epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OffsetAssignment {
    /// Leader append: assign the next offsets and this epoch.
    Next(LeaderEpoch),
    /// Follower append: keep the existing values, which the caller has validated.
    AsIs,
}

/// Offsets in Kafka's indexes are relative to the segment's, and 32-bit.
const MAX_RELATIVE_OFFSET: i64 = i32::MAX as i64;

/// Whether the batch's last offset exceeds the relative offset range of a segment at `base`.
fn is_too_far(batch: &BatchView<'_>, base: Offset) -> bool {
    batch.next_offset().distance_from(base) - 1 > MAX_RELATIVE_OFFSET
}

/// A run of batches while it is appended.
struct AppendInProgress {
    /// The log end offset before the batches.
    start: Offset,
    /// The cursor of the next batch.
    cursor: u64,
    offset_assignment: OffsetAssignment,
    max_timestamp: Timestamp,
    new_producers: usize,
    new_transactions: usize,
    /// The wall-clock time, read lazily.
    now_ms: Option<i64>,
}

impl LogState {
    /// The most bytes that a segment takes.
    pub(crate) fn segment_limit(&self) -> u64 {
        self.roll_limits.segment_bytes.into()
    }

    pub(crate) fn is_within_reach_of_active(&self, batch: &BatchView<'_>) -> bool {
        !is_too_far(batch, self.active().base_offset())
    }

    /// Whether the offset gap before this batch is too large for both the active segment and its
    /// successor.
    pub(crate) fn is_out_of_reach(&self, batch: &BatchView<'_>) -> bool {
        match self.active().size() {
            0 => is_too_far(batch, self.active().base_offset()),
            _ => is_too_far(batch, self.log_end()),
        }
    }

    /// Whether the active segment takes no further batch, whatever its size.
    #[inline]
    pub(crate) fn is_roll_due(&self, now_ms: i64) -> bool {
        let active = self.active();
        let (base, index_bytes) = (
            active.base_offset(),
            u64::from(self.roll_limits.index_bytes),
        );
        let index_full = active.index.borrow().offset_index_bytes() + 8 > index_bytes
            || (self.any_transactions()).is_some_and(|it| it.txn_index_is_full(base, index_bytes));
        let too_far = self.log_end().get() - base.get() > MAX_RELATIVE_OFFSET / 2;
        active.size() > 0 && (self.active_is_too_old(now_ms) || index_full || too_far)
    }

    /// Returns how many bytes of whole batches go to one segment, and whether the log must roll
    /// first. `now_ms` is wall-clock time.
    pub(crate) fn prefix_for_one_segment(
        &self,
        batches: &[u8],
        offset_assignment: OffsetAssignment,
        now_ms: i64,
    ) -> Result<(usize, bool), AppendError> {
        let (active, mut roll) = (self.active(), self.is_roll_due(now_ms));
        let base = active.base_offset();
        let mut used = if roll { 0 } else { active.size() };
        let mut run = 0;
        while run < batches.len() {
            let (batch, _) = BatchView::parse(&batches[run..])
                .map_err(|error| AppendError::Malformed(error.to_string()))?;
            let size = batch.size_in_bytes();
            let base = if roll { self.log_end() } else { base };
            if used + size as u64 > self.roll_bytes()
                || (offset_assignment == OffsetAssignment::AsIs && is_too_far(&batch, base))
            {
                if run > 0 {
                    break;
                }
                roll = active.size() > 0;
                used = 0;
            }
            used += size as u64;
            run += size;
        }
        Ok((run, roll))
    }

    /// Plans the chunks for `bytes` more.
    pub(crate) fn plan_memory(&mut self, bytes: usize, largest_chunk: usize) -> MemoryPlan {
        self.tail.plan(bytes, largest_chunk)
    }

    /// Adds the planned buffers to the tail, as chunks of the active segment.
    pub(crate) fn add_memory(&mut self, replaces_last: bool, buffers: Vec<AppendBuffer>) {
        let active = Rc::clone(self.active());
        self.tail.add_chunks(replaces_last, buffers, &active);
    }

    /// Copies whole batches into tail memory that was added before, and updates the indexes and the
    /// producer state. `clock` returns wall-clock milliseconds.
    pub(crate) fn append(
        &mut self,
        batches: &[u8],
        offset_assignment: OffsetAssignment,
        clock: impl Fn() -> i64,
    ) -> Result<Appended, AppendError> {
        let mut run = self.begin_run(offset_assignment, &clock);
        let mut rest = batches;
        while !rest.is_empty() {
            let (header, size) = self.track_batch(rest, &mut run, &clock)?;
            self.tail.write(&header);
            self.tail.write(&rest[BATCH_HEADER_BYTES..size]);
            rest = &rest[size..];
        }
        Ok(self.end_run(&run))
    }

    /// Like [`LogState::append`], for a reservation that is aligned with the tail. `trailing_block` is a
    /// one-block buffer for its trailing bytes.
    pub(crate) fn link_reservation(
        &mut self,
        mut reservation: AppendReservation,
        trailing_block: AppendBuffer,
        offset_assignment: OffsetAssignment,
        clock: impl Fn() -> i64,
    ) -> Appended {
        let segment = Rc::clone(self.active());
        let position = segment.size();
        let mut run = self.begin_run(offset_assignment, &clock);
        let (_, mut rest) = reservation.parts_mut();
        while !rest.is_empty() {
            let noted = self.track_batch(rest, &mut run, &clock);
            let (header, size) = noted.expect("the batches were measured before");
            rest[..BATCH_HEADER_BYTES].copy_from_slice(&header);
            rest = &mut rest[size..];
        }
        self.tail
            .link_reservation(reservation, trailing_block, &segment, position);
        self.end_run(&run)
    }

    fn begin_run(
        &mut self,
        offset_assignment: OffsetAssignment,
        clock: impl Fn() -> i64,
    ) -> AppendInProgress {
        let offset_assignment = match offset_assignment {
            OffsetAssignment::Next(epoch) => {
                OffsetAssignment::Next(self.assign_leader_epoch(epoch))
            }
            OffsetAssignment::AsIs => OffsetAssignment::AsIs,
        };
        let first_append = &self.active().first_append_ms;
        first_append.set(first_append.get().or_else(|| Some(clock())));
        AppendInProgress {
            start: self.log_end(),
            cursor: self.tail.end(),
            offset_assignment,
            max_timestamp: Timestamp::new(-1),
            new_producers: 0,
            new_transactions: 0,
            now_ms: None,
        }
    }

    /// Assigns the first batch its offsets and records it. Returns the header to store and the
    /// batch size.
    fn track_batch(
        &mut self,
        batches: &[u8],
        run: &mut AppendInProgress,
        clock: impl Fn() -> i64,
    ) -> Result<([u8; BATCH_HEADER_BYTES], usize), AppendError> {
        let (batch, _) =
            BatchView::parse(batches).map_err(|error| AppendError::Malformed(error.to_string()))?;
        let mut header = [0; BATCH_HEADER_BYTES];
        header.copy_from_slice(&batch.bytes()[..BATCH_HEADER_BYTES]);
        let log_end = self.log_end();
        let base_offset = match run.offset_assignment {
            OffsetAssignment::Next(epoch) => {
                patch_base_offset(&mut header, log_end, epoch);
                log_end
            }
            OffsetAssignment::AsIs => {
                self.assign_follower_epoch(batch.partition_leader_epoch(), batch.base_offset());
                batch.base_offset()
            }
        };
        if cfg!(debug_assertions) {
            crate::observer::emit_batch(
                self.active().path(),
                &batch,
                base_offset,
                match run.offset_assignment {
                    OffsetAssignment::Next(epoch) => Some(epoch),
                    OffsetAssignment::AsIs => None,
                },
            );
        }
        let records = i64::from(batch.last_offset_delta()) + 1;
        let next_offset = Offset::new(base_offset.get() + records);
        let gap = base_offset.distance_from(log_end);
        if gap > 0 {
            self.gaps.allow_within_segments(base_offset);
        }
        let size = batch.size_in_bytes();
        self.tail.begin_batch(BatchLocation {
            base_offset,
            next_offset,
            start: run.cursor,
            length: u32::try_from(size).expect("a batch is smaller than a segment"),
            gap: u32::try_from(gap).expect("a gap lies within a segment"),
        });
        let last_offset = Offset::new(next_offset.get() - 1);
        self.active()
            .track_batch(&header, size, last_offset, batch.max_timestamp().get());
        let is_overlooked = run.offset_assignment == OffsetAssignment::AsIs
            && is_planted(Canary::CopiedProducersNotNoted);
        if batch.producer_id().is_some() && !is_overlooked {
            let now_ms = *run.now_ms.get_or_insert_with(clock);
            if !batch.is_transactional() {
                let is_new = self
                    .producers
                    .apply_batch(batch.header(), base_offset, now_ms);
                run.new_producers += usize::from(is_new);
            } else if !self.transactions.are_unknown() {
                self.track_transactional(&batch, base_offset, now_ms, run);
                self.transactions.reach(next_offset);
            }
        }
        self.positions.append_to(next_offset);
        self.unflushed_bytes += size as u64;
        run.cursor += size as u64;
        run.max_timestamp = run.max_timestamp.max(batch.max_timestamp());
        Ok((header, size))
    }

    /// Applies a transactional batch or marker to the producer and transaction state.
    fn track_transactional(
        &mut self,
        batch: &BatchView<'_>,
        base_offset: Offset,
        now_ms: i64,
        run: &mut AppendInProgress,
    ) {
        self.may_have_transactions = true;
        let producers = &mut self.producers;
        let (known, open) = (producers.len(), producers.open_transactions().len());
        producers.apply_batch(batch.header(), base_offset, now_ms);
        let marker = ending(batch.header(), EndMarker::of(batch).as_ref());
        let ended = marker.and_then(|marker| producers.apply_marker(&marker, base_offset, now_ms));
        run.new_producers += producers.len().saturating_sub(known);
        run.new_transactions += producers.open_transactions().len().saturating_sub(open);
        if let Some(ended) = ended {
            let active = Rc::clone(self.active());
            self.transactions
                .record_ended(ended, active.base_offset(), active.path());
        }
    }

    fn end_run(&mut self, run: &AppendInProgress) -> Appended {
        assert!(run.cursor == self.tail.end(), "batches are contiguous");
        Appended {
            max_timestamp: run.max_timestamp,
            last_batch_bytes: self.tail.batches.back().map_or(0, |it| it.length as usize),
            new_producers: run.new_producers,
            new_transactions: run.new_transactions,
            flush_due: self.apply_flush_limits(run.start),
        }
    }
}
