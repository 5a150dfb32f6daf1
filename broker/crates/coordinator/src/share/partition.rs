//! A share-partition's life apart from fetches and acknowledgements.

use std::cell::OnceCell;
use std::ops::Range;

use corelog_protocol::Offset;
use corelog_runtime::Instant;

use super::runs::{DeadLetterCause, Holder, Revision, Run, Runs, State};
use super::stored::{RUN_BYTES_MAX, RUNS_BYTES_GUARANTEED, RUNS_BYTES_MAX, free_bytes};
use super::{DeliveryLimits, StoredState, UnreadableState};

const ALL_OFFSETS: Range<i64> = 0..i64::MAX;

/// One share group's delivery state in one partition. Every change is in effect at once.
#[derive(Debug)]
pub struct SharePartition {
    pub(super) runs: Runs,
    pub(super) limits: DeliveryLimits,
    /// No new record is acquired if the stored runs could then outgrow this.
    pub(super) max_stored_bytes: usize,
    revision: Revision,
    /// Cached until the next change, because every append to the log asks for it.
    pub(super) next_offset: OnceCell<Option<Offset>>,
}

/// Consecutive records that wait to be appended to the dead letter topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetters {
    pub offsets: Range<Offset>,
    pub delivery_count: i16,
    pub cause: DeadLetterCause,
}

impl SharePartition {
    pub fn load(stored: &StoredState, limits: DeliveryLimits) -> Result<Self, UnreadableState> {
        let mut partition = Self {
            runs: stored.decode(limits.deliveries)?,
            limits,
            max_stored_bytes: RUNS_BYTES_MAX,
            revision: 0,
            next_offset: OnceCell::new(),
        };
        partition.configure(limits);
        Ok(partition)
    }

    /// Applies changed settings. Existing locks keep their deadlines.
    pub fn configure(&mut self, limits: DeliveryLimits) {
        self.limits = limits;
        self.next_offset.take();
        if !limits.has_dead_letter_topic {
            self.finish_dead_letters(Offset::ZERO..Offset::new(i64::MAX));
        }
    }

    /// While the coordinator's memory is low, new records are acquired only as far as their state
    /// needs no more of it. Returns whether this is a change.
    pub fn set_memory_low(&mut self, is_low: bool) -> bool {
        let max_bytes = match is_low {
            true => RUNS_BYTES_GUARANTEED,
            false => RUNS_BYTES_MAX,
        };
        let has_changed = std::mem::replace(&mut self.max_stored_bytes, max_bytes) != max_bytes;
        if has_changed {
            self.next_offset.take();
        }
        has_changed
    }

    /// The state to write. A locked record appears as it was before its lock.
    pub fn stored(&self) -> StoredState {
        StoredState::encode(&self.runs)
    }

    /// A write is due while this is above the revision of the last write.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    pub fn start_offset(&self) -> Offset {
        Offset::new(self.runs.start())
    }

    /// The offset after the last that has a state.
    pub fn end_offset(&self) -> Offset {
        Offset::new(self.runs.end())
    }

    /// The number of offsets below `log_end_offset` that are not done (KIP-1226).
    pub fn lag(&self, log_end_offset: Offset) -> i64 {
        (log_end_offset.get() - self.runs.start() - self.runs.done()).max(0)
    }

    pub fn locked_records(&self) -> i64 {
        let locked = (self.runs.iter()).filter(|run| matches!(run.state, State::Locked { .. }));
        locked.map(|run| run.length()).sum()
    }

    pub fn has_locks_of(&self, session: Holder) -> bool {
        let mut states = self.runs.iter().map(|run| run.state);
        states.any(|state| matches!(state, State::Locked { holder, .. } if holder == session))
    }

    pub fn heap_bytes(&self) -> usize {
        self.runs.heap_bytes()
    }

    /// Forgets the loaded state from `end` on. After an unclean election, other records may have
    /// those offsets.
    pub fn truncate(&mut self, end: Offset) {
        if end.get() < self.runs.end() {
            self.runs.truncate(end.get());
            self.next_offset.take();
            self.revision += 1;
        }
    }

    /// Skips the records that the log has deleted. A locked record can still be acknowledged. If it
    /// is released, a later call skips it.
    pub fn skip_below(&mut self, log_start_offset: Offset) {
        let log_start = log_start_offset.get();
        self.change(0..log_start, &|_, state| {
            state.is_available().then_some(State::Skipped)
        });
        let end = self.runs.end();
        if end < log_start && free_bytes(&self.runs, self.max_stored_bytes) >= RUN_BYTES_MAX {
            self.apply(&[Run::new(end..log_start, State::Skipped)]);
        }
    }

    /// When the next lock expires.
    pub fn next_deadline(&self) -> Option<Instant> {
        let deadlines = self.runs.iter().filter_map(|run| match run.state {
            State::Locked { until, .. } => Some(until),
            _ => None,
        });
        deadlines.min()
    }

    /// Releases the records whose locks have expired, and returns their number.
    pub fn expire(&mut self, now: Instant) -> i64 {
        self.change(ALL_OFFSETS, &|partition, state| match state {
            State::Locked {
                deliveries, until, ..
            } if until <= now => Some(partition.released(deliveries + 1)),
            _ => None,
        })
    }

    /// Releases the records of a session that has closed, and returns their number.
    pub fn release(&mut self, closed: Holder) -> i64 {
        self.change(ALL_OFFSETS, &|partition, state| match state {
            State::Locked {
                deliveries, holder, ..
            } if holder == closed => Some(partition.released(deliveries + 1)),
            _ => None,
        })
    }

    /// The dead letters that may be appended, because the write of revision `durable` holds them.
    pub fn dead_letters(&self, durable: Revision) -> Vec<DeadLetters> {
        let letters = self.runs.iter().filter_map(|run| match run.state {
            State::DeadLetter {
                deliveries,
                cause,
                since,
            } if since <= durable => Some(DeadLetters {
                offsets: run.offsets(),
                delivery_count: deliveries.into(),
                cause,
            }),
            _ => None,
        });
        letters.collect()
    }

    /// Makes the dead letters in `offsets` done, after their append has succeeded or finally failed.
    pub fn finish_dead_letters(&mut self, offsets: Range<Offset>) {
        self.change(offsets.start.get()..offsets.end.get(), &|_, state| {
            matches!(state, State::DeadLetter { .. }).then_some(State::Done)
        });
    }

    /// The state of a record after `deliveries` have failed.
    pub(super) fn released(&self, deliveries: u8) -> State {
        match deliveries < self.limits.deliveries {
            true => State::Available { deliveries },
            false => self.dead_letter(deliveries, DeadLetterCause::DeliveryLimit),
        }
    }

    pub(super) fn dead_letter(&self, deliveries: u8, cause: DeadLetterCause) -> State {
        match self.limits.has_dead_letter_topic {
            true => State::DeadLetter {
                deliveries,
                cause,
                since: self.revision + 1,
            },
            false => State::Done,
        }
    }

    /// Applies ascending `changes`. Locking and renewing need no write.
    pub(super) fn apply(&mut self, changes: &[Run]) {
        self.runs.overwrite(changes);
        self.next_offset.take();
        let is_lock = |run: &Run| matches!(run.state, State::Locked { .. });
        if !changes.iter().all(is_lock) {
            self.revision += 1;
        }
    }

    /// Gives `offsets` the states that `next` returns. Returns the number of offsets changed.
    fn change(&mut self, offsets: Range<i64>, next: &dyn Fn(&Self, State) -> Option<State>) -> i64 {
        let changes = self.runs.within(offsets).filter_map(|run| {
            let state = next(self, run.state)?;
            Some(Run { state, ..run })
        });
        let changes = Vec::from_iter(changes);
        self.apply(&changes);
        changes.iter().map(Run::length).sum()
    }
}
