//! Chooses and locks the records of a fetch: available records first, then new ones.

use std::ops::Range;

use corelog_protocol::Offset;
use corelog_runtime::Instant;

use super::SharePartition;
use super::runs::{Holder, Run, State};
use super::stored::{RUN_BYTES_MAX, free_bytes, reserved_bytes};

/// What a read of the log has found. The share-partition may have changed since the read began.
#[derive(Clone, Debug)]
pub struct LogRead<'a> {
    /// The offsets that the read covers. Those that are in none of `batches` become done.
    pub offsets: Range<Offset>,
    /// The offsets of each batch, ascending, without markers and aborted batches.
    pub batches: &'a [Range<Offset>],
}

/// `share.acquire.mode` (KIP-1206).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcquireMode {
    /// Completes its last batch, even beyond the limits of records and locks.
    BatchOptimized,
    RecordLimit,
}

/// The records that a fetch has locked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acquired {
    /// Ascending.
    pub ranges: Vec<AcquiredRange>,
    pub records: i64,
    /// Whether the records have failed so often that they are delivered without others.
    pub is_isolated: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcquiredRange {
    pub offsets: Range<Offset>,
    /// Includes this delivery.
    pub delivery_count: i16,
}

impl SharePartition {
    /// The offset at which a fetch must read; `None` while it could acquire nothing.
    pub fn next_offset(&self) -> Option<Offset> {
        *self.next_offset.get_or_init(|| {
            let offset = match self.runs.iter().find(|run| run.state.is_available()) {
                Some(run) => Some(run.start),
                None => (!self.room().is_full()).then(|| self.runs.end()),
            };
            offset.map(Offset::new)
        })
    }

    /// Whether the records at [`SharePartition::next_offset`] must be delivered without others.
    pub fn is_next_isolated(&self) -> bool {
        let next = self.runs.iter().find_map(|run| match run.state {
            State::Available { deliveries } => Some(deliveries),
            _ => None,
        });
        next.is_some_and(|deliveries| self.isolated_length(1, deliveries).is_some())
    }

    /// Locks records of `read` for `holder`. Even if it locks none, the next offset may have moved.
    pub fn acquire(
        &mut self,
        holder: Holder,
        read: &LogRead<'_>,
        max_records: i64,
        mode: AcquireMode,
        now: Instant,
    ) -> Acquired {
        let offsets = read.offsets.start.get()..read.offsets.end.get();
        let end = self.runs.end();
        let new = Run::new(end..offsets.end, State::Available { deliveries: 0 });
        let new = offsets.contains(&end).then_some(new);
        let mut selection = Selection {
            partition: self,
            holder,
            until: now + self.limits.lock_duration,
            max_records,
            mode,
            batches: read.batches,
            has_begun_batch: false,
            room: self.room(),
            changes: Vec::new(),
            acquired: Acquired::default(),
        };
        for run in self.runs.within(offsets).chain(new) {
            if let State::Available { deliveries } = run.state
                && !selection.take(run.start..run.end, deliveries)
            {
                break;
            }
        }
        let (changes, acquired) = (selection.changes, selection.acquired);
        self.apply(&changes);
        acquired
    }

    fn room(&self) -> Room {
        let counted = self.runs.iter().filter(|run| run.state != State::Skipped);
        Room {
            locks: i64::from(self.limits.locks) - counted.map(|run| run.length()).sum::<i64>(),
            bytes: free_bytes(&self.runs, self.max_stored_bytes),
        }
    }

    /// How many records of a run a fetch gets, if one of them may be making its consumers fail.
    /// Otherwise that record would take its neighbours to the delivery limit.
    fn isolated_length(&self, length: i64, deliveries: u8) -> Option<i64> {
        let limit = self.limits.deliveries;
        if deliveries < limit.div_ceil(2) {
            None
        } else if deliveries + 1 < limit {
            Some((length / 2).max(1))
        } else {
            Some(1)
        }
    }
}

/// What remains for new records, of the limit of locks and of the stored text.
struct Room {
    locks: i64,
    bytes: i64,
}

impl Room {
    fn is_full(&self) -> bool {
        self.locks <= 0 || self.bytes < RUN_BYTES_MAX
    }
}

/// One fetch's progress through the available runs and the batches.
struct Selection<'a> {
    partition: &'a SharePartition,
    holder: Holder,
    until: Instant,
    max_records: i64,
    mode: AcquireMode,
    /// The batches that have not been passed.
    batches: &'a [Range<Offset>],
    /// Whether a record of the first of `batches` is selected.
    has_begun_batch: bool,
    room: Room,
    changes: Vec<Run>,
    acquired: Acquired,
}

impl Selection<'_> {
    /// Selects from available `offsets`. Returns whether the fetch may go on to later ones.
    fn take(&mut self, mut offsets: Range<i64>, deliveries: u8) -> bool {
        let is_new = offsets.start == self.partition.runs.end();
        while !offsets.is_empty() {
            if is_new && self.room.is_full() {
                return false;
            }
            let (start, batch) = (offsets.start, self.batch_from(offsets.start));
            let run = if start < batch.start {
                Run::new(start..batch.start.min(offsets.end), State::Skipped)
            } else {
                let allowed = self.allowed_records(is_new);
                if allowed <= 0 || !self.isolate(&mut offsets, deliveries) {
                    return false;
                }
                let length = allowed.min(batch.end.min(offsets.end) - start);
                self.lock(start..start + length, deliveries)
            };
            if is_new {
                self.room.bytes -= reserved_bytes(run);
                if run.state != State::Skipped {
                    self.room.locks -= run.length();
                }
            }
            offsets.start = run.end;
            self.changes.push(run);
        }
        !self.acquired.is_isolated
    }

    /// The batch that holds `offset`, or else the next one. It is empty after the last.
    fn batch_from(&mut self, offset: i64) -> Range<i64> {
        while let [batch, later @ ..] = self.batches {
            if offset < batch.end.get() {
                return batch.start.get()..batch.end.get();
            }
            (self.batches, self.has_begun_batch) = (later, false);
        }
        i64::MAX..i64::MAX
    }

    /// How many more records of the current batch may be locked.
    fn allowed_records(&self, is_new: bool) -> i64 {
        let wanted = self.max_records - self.acquired.records;
        let allowed = match self.mode {
            AcquireMode::BatchOptimized if wanted > 0 || self.has_begun_batch => i64::MAX,
            AcquireMode::RecordLimit if is_new => wanted.min(self.room.locks),
            _ => wanted,
        };
        match is_new {
            true => allowed.min(self.room.bytes),
            false => allowed,
        }
    }

    /// Shortens `offsets` if they must be delivered without others. Returns false if they must
    /// wait for another fetch.
    fn isolate(&mut self, offsets: &mut Range<i64>, deliveries: u8) -> bool {
        let length = offsets.end - offsets.start;
        if !self.acquired.is_isolated
            && let Some(length) = self.partition.isolated_length(length, deliveries)
        {
            if self.acquired.records > 0 {
                return false;
            }
            offsets.end = offsets.start + length;
            self.acquired.is_isolated = true;
        }
        true
    }

    fn lock(&mut self, offsets: Range<i64>, deliveries: u8) -> Run {
        let state = State::Locked {
            deliveries,
            holder: self.holder,
            until: self.until,
        };
        let run = Run::new(offsets, state);
        let (offsets, delivery_count) = (run.offsets(), i16::from(deliveries) + 1);
        match self.acquired.ranges.last_mut() {
            Some(last)
                if last.offsets.end == offsets.start && last.delivery_count == delivery_count =>
            {
                last.offsets.end = offsets.end;
            }
            _ => self.acquired.ranges.push(AcquiredRange {
                offsets,
                delivery_count,
            }),
        }
        self.acquired.records += run.length();
        self.has_begun_batch = true;
        run
    }
}
