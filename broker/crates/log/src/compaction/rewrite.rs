//! Which records of a batch stay. No I/O: batches in, bytes out, time passed in.
//!
//! A round has two passes. The first notes the newest offset of every key in the dirty section
//! ([`Round::note`]); the second goes over all closed segments from the first on and leaves out what
//! is superseded ([`Round::rewrite`]).
//!
//! - A record goes when its key has a newer one in the map. One without a key, written before the
//!   topic was compacted, stays: nothing says that it was superseded.
//! - A tombstone that is the newest of its key stays until its batch's delete horizon; a batch gets
//!   its horizon when it is compacted for the first time (KIP-534). Its older values are gone by
//!   then: they have lower offsets, and segments are replaced in order.
//! - Records of a committed transaction are like any others. Those of an aborted one supersede
//!   nothing and go, also behind the end of the round: the new segment has no list that would hide
//!   them.
//! - A marker is never compared by key. It stays while a batch of its transaction is left, and from
//!   then on until its delete horizon, for readers who have that batch already.
//! - The last batch or marker of a producer stays, empty if need be (`last_batches`). So does the last
//!   batch of what becomes a segment, so that a segment always ends where its sources ended, and the first
//!   batch of a leader epoch, so that a copy of the log finds the epoch where it began.

use std::ops::RangeInclusive;
use std::time::Duration;

use corelog_protocol::record::{BatchView, EndMarker, Filter, FilterError, Record, empty_batch};
use corelog_protocol::{Offset, ProducerId, Timestamp};

use super::key_map::KeyMap;
use super::last_batches::LastBatches;
use super::transactions::Transactions;
use crate::canary::{Canary, is_planted};

/// What became of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    /// It stays byte for byte; nothing was written.
    Unchanged,
    /// What is left of it was written.
    Rewritten,
    /// Nothing is left of it.
    Gone,
}

/// One compaction of one log.
pub(super) struct Round {
    map: KeyMap,
    first_dirty: Offset,
    /// Every record of the dirty section below is in the map.
    end: Offset,
    now: Timestamp,
    delete_retention: Duration,
    last_batches: LastBatches,
    transactions: Transactions,
    met_transactions: bool,
    dropped_tombstones_end: Offset,
    filter: Filter,
}

impl Round {
    pub(super) fn new(
        map: KeyMap,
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
            dropped_tombstones_end: Offset::ZERO,
            filter: Filter::new(),
        }
    }

    pub(super) fn map(&self) -> &KeyMap {
        &self.map
    }

    /// The end of what this round compacts.
    pub(super) fn end(&self) -> Offset {
        self.end
    }

    /// Whether the second pass came by a batch of a transaction.
    pub(super) fn met_transactions(&self) -> bool {
        self.met_transactions
    }

    /// The offset behind the last tombstone or marker that the second pass left out for its age.
    pub(super) fn dropped_tombstones_end(&self) -> Offset {
        self.dropped_tombstones_end
    }

    /// Before a segment is read, in either pass: the aborted transactions that overlap it, each from
    /// its first offset to its marker.
    pub(super) fn expect_aborted(
        &mut self,
        aborted: impl Iterator<Item = (ProducerId, RangeInclusive<Offset>)>,
    ) {
        self.transactions.expect(aborted);
    }

    /// Gives back the memory kept from one batch for the next.
    pub(super) fn release_scratch(&mut self) {
        self.filter.shrink();
    }

    /// First pass: notes the keys of a batch, which decompresses to at most `limit` bytes. `false` when
    /// the map is full: the round ends there.
    pub(super) fn note(
        &mut self,
        batch: &BatchView<'_>,
        limit: usize,
    ) -> Result<bool, FilterError> {
        if batch.next_offset() <= self.first_dirty {
            return Ok(true);
        }
        self.last_batches.note(batch);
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

    /// The dirty section ends at `end`, behind the last batch noted.
    pub(super) fn noted_all(&mut self, end: Offset) {
        self.end = end;
    }

    /// Second pass: appends what is left of a batch to `out`, unless all of it is. `is_boundary` says
    /// that it is the last one of what becomes a segment, or the first of an epoch. With an error `out`
    /// is as it was, or is not to be used.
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
            // Another broker's control record, of which nothing is known.
            return Ok(Outcome::Unchanged);
        }
        match batch.delete_horizon() {
            Some(horizon) if horizon <= self.now => {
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
        let tombstones_go = horizon.is_some_and(|horizon| horizon <= self.now);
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

    fn new_horizon(&self) -> Timestamp {
        let retention = i64::try_from(self.delete_retention.as_millis());
        self.now.saturating_add(retention.unwrap_or(i64::MAX))
    }
}

/// What becomes of a batch of which no record stays.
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
