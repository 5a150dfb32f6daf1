//! Decides which records compaction retains. No I/O; the caller passes in the time.
//!
//! A round has two passes. [`Round::scan_batch`] records the latest offset of every key in the dirty
//! section. [`Round::rewrite`] then filters all closed segments, starting with the first.
//!
//! - A record is removed if the offset map has a later offset for its key. A record without a key,
//!   written before compaction was enabled, is retained.
//! - A tombstone that is the latest record of its key is retained until its batch's delete horizon,
//!   which the first compaction sets (KIP-534). Older values are gone by then, because segments are
//!   replaced in offset order.
//! - Committed transactional records are treated like any others. Aborted records supersede nothing
//!   and are always removed, even past the end of the round: the new segment has no transaction
//!   index to filter them.
//! - A marker is never compared by key. It is retained while a batch of its transaction remains,
//!   and then until its delete horizon, for consumers that have already read that batch.
//! - Three kinds of batch are retained, empty if necessary: a producer's last batch or marker
//!   (`last_batches`); the last batch of an output segment, so that it ends where its sources did;
//!   and the first batch of a leader epoch, so that followers derive the same epoch start offset.
//!   Fetches omit them (`reading/empty_batches.rs`).

use std::ops::RangeInclusive;
use std::time::Duration;

use corelog_protocol::record::{BatchView, EndMarker, Filter, FilterError, Record, empty_batch};
use corelog_protocol::{Offset, ProducerId, Timestamp};

use super::last_batches::LastBatches;
use super::offset_map::OffsetMap;
use super::transactions::Transactions;
use crate::canary::{Canary, is_planted};

/// The result of filtering a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    /// Retained byte for byte; nothing was written.
    Unchanged,
    /// The filtered batch was written to the output buffer.
    Rewritten,
    /// Removed entirely.
    Gone,
}

/// One compaction of one log.
pub(super) struct Round {
    map: OffsetMap,
    first_dirty: Offset,
    /// The map covers the dirty section below this offset.
    end: Offset,
    now: Timestamp,
    delete_retention: Duration,
    last_batches: LastBatches,
    transactions: Transactions,
    met_transactions: bool,
    keeps_tombstones: bool,
    dropped_tombstones_end: Offset,
    filter: Filter,
}

impl Round {
    pub(super) fn new(
        map: OffsetMap,
        last_batches: LastBatches,
        first_dirty: Offset,
        now: Timestamp,
        delete_retention: Duration,
    ) -> Round {
        Round {
            map,
            first_dirty,
            end: first_dirty,
            now,
            delete_retention,
            last_batches,
            transactions: Transactions::default(),
            met_transactions: false,
            keeps_tombstones: false,
            dropped_tombstones_end: Offset::ZERO,
            filter: Filter::new(),
        }
    }

    pub(super) fn map(&self) -> &OffsetMap {
        &self.map
    }

    /// The end of what this round compacts.
    pub(super) fn end(&self) -> Offset {
        self.end
    }

    /// Whether the second pass has seen a transactional batch.
    pub(super) fn met_transactions(&self) -> bool {
        self.met_transactions
    }

    /// The offset after the last expired tombstone or marker that the second pass removed.
    pub(super) fn dropped_tombstones_end(&self) -> Offset {
        self.dropped_tombstones_end
    }

    /// Sets the aborted transactions that overlap the next segment, each from its first offset to
    /// its marker. Called before each segment in both passes.
    pub(super) fn expect_aborted(
        &mut self,
        aborted: impl Iterator<Item = (ProducerId, RangeInclusive<Offset>)>,
    ) {
        self.transactions.expect(aborted);
    }

    /// Makes the second pass retain tombstones and markers past their delete horizon.
    pub(super) fn keep_tombstones(&mut self) {
        self.keeps_tombstones = true;
    }

    /// Frees the buffers that are reused between batches.
    pub(super) fn release_scratch(&mut self) {
        self.filter.shrink();
    }

    /// First pass: adds a batch's keys to the map, decompressing at most `limit` bytes. Returns
    /// `false` if the map is full, which ends the round there.
    pub(super) fn scan_batch(
        &mut self,
        batch: &BatchView<'_>,
        limit: usize,
    ) -> Result<bool, FilterError> {
        if batch.next_offset() <= self.first_dirty {
            return Ok(true);
        }
        self.last_batches.scan_batch(batch);
        if batch.is_control() || self.transactions.is_aborted(batch) {
            self.end = batch.next_offset();
            return Ok(true);
        }
        let (map, first_dirty) = (&mut self.map, self.first_dirty);
        let mut full_at = None;
        self.filter.select(batch, limit, |record| {
            if full_at.is_none()
                && record.offset >= first_dirty
                && let Some(key) = record.key
                && map.put(key, record.offset).is_err()
            {
                full_at = Some(record.offset);
            }
            false
        })?;
        self.end = full_at.unwrap_or(batch.next_offset());
        Ok(full_at.is_none())
    }

    /// Records that the map covers the whole dirty section, which ends at `end`.
    pub(super) fn noted_all(&mut self, end: Offset) {
        self.end = end;
    }

    /// Second pass: appends the filtered batch to `out`, unless it is unchanged. `is_boundary`
    /// marks the last batch of an output segment or the first of a leader epoch. After an error,
    /// `out` must not be used.
    pub(super) fn rewrite(
        &mut self,
        batch: &BatchView<'_>,
        is_boundary: bool,
        limit: usize,
        out: &mut Vec<u8>,
    ) -> Result<Outcome, FilterError> {
        self.met_transactions |= batch.is_transactional();
        let must_stay = is_boundary || self.last_batches.includes(batch);
        if batch.is_control() {
            let outcome = self.rewrite_control(batch, must_stay, limit, out)?;
            self.transactions.end(batch);
            return Ok(outcome);
        }
        let outcome = match self.transactions.is_aborted(batch) {
            true => without_records(batch, must_stay, out),
            false => self.rewrite_records(batch, must_stay, limit, out)?,
        };
        if outcome != Outcome::Gone {
            self.transactions.batch_stays(batch);
        }
        Ok(outcome)
    }

    fn rewrite_control(
        &mut self,
        batch: &BatchView<'_>,
        must_stay: bool,
        limit: usize,
        out: &mut Vec<u8>,
    ) -> Result<Outcome, FilterError> {
        let is_needed = self.transactions.has_batch_left(batch)
            && !is_planted(Canary::MarkerCompactedBeforeItsRecords);
        if is_needed || batch.base_offset() >= self.end {
            return Ok(Outcome::Unchanged);
        }
        if batch.record_count() == 0 {
            return Ok(without_records(batch, must_stay, out));
        }
        if EndMarker::of(batch).is_none() {
            // An unknown control record, written by another broker implementation.
            return Ok(Outcome::Unchanged);
        }
        match batch.delete_horizon() {
            Some(horizon) if self.has_passed(horizon) => {
                self.dropped_tombstones_end = batch.next_offset();
                Ok(without_records(batch, must_stay, out))
            }
            Some(_) => Ok(Outcome::Unchanged),
            None => {
                self.filter.select(batch, limit, |_| true)?;
                self.filter.write(batch, Some(self.new_horizon()), out)?;
                Ok(Outcome::Rewritten)
            }
        }
    }

    fn rewrite_records(
        &mut self,
        batch: &BatchView<'_>,
        must_stay: bool,
        limit: usize,
        out: &mut Vec<u8>,
    ) -> Result<Outcome, FilterError> {
        if batch.base_offset() >= self.end {
            return Ok(Outcome::Unchanged);
        }
        if batch.record_count() == 0 {
            return Ok(without_records(batch, must_stay, out));
        }
        let horizon = batch.delete_horizon();
        let tombstones_go = horizon.is_some_and(|horizon| self.has_passed(horizon));
        let (map, end) = (&self.map, self.end);
        let dropped_end = &mut self.dropped_tombstones_end;
        let stays = |record: &Record<'_>| {
            let Some(key) = record.key.filter(|_| record.offset < end) else {
                return true;
            };
            let superseded = map.newest(key).is_some_and(|newest| newest > record.offset);
            let is_dropped = !superseded && record.value.is_none() && tombstones_go;
            if is_dropped {
                *dropped_end = Offset::new(record.offset.get() + 1);
            }
            !superseded && !is_dropped
        };
        let survivors = self.filter.select(batch, limit, stays)?;
        if survivors.kept == 0 {
            return Ok(without_records(batch, must_stay, out));
        }
        let new_horizon = (survivors.tombstones && horizon.is_none() && batch.next_offset() <= end)
            .then(|| self.new_horizon());
        if survivors.removed == 0 && new_horizon.is_none() {
            return Ok(Outcome::Unchanged);
        }
        self.filter.write(batch, new_horizon, out)?;
        Ok(Outcome::Rewritten)
    }

    fn has_passed(&self, horizon: Timestamp) -> bool {
        !self.keeps_tombstones && horizon <= self.now
    }

    fn new_horizon(&self) -> Timestamp {
        let retention = i64::try_from(self.delete_retention.as_millis());
        self.now.saturating_add(retention.unwrap_or(i64::MAX))
    }
}

/// Handles a batch with no retained records: drops it, or keeps its header if `must_stay`.
fn without_records(batch: &BatchView<'_>, must_stay: bool, out: &mut Vec<u8>) -> Outcome {
    if !must_stay {
        return Outcome::Gone;
    }
    if batch.record_count() == 0 {
        return Outcome::Unchanged;
    }
    empty_batch(batch, out);
    Outcome::Rewritten
}

#[cfg(test)]
mod tests;
