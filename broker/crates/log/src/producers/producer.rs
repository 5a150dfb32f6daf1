//! The state of one producer in one log.

use corelog_protocol::{Offset, ProducerEpoch, ProducerId, Sequence};

use super::{REMEMBERED_BATCHES, REMEMBERED_RUNS, SequenceRange};

/// Sentinel for a missing offset or epoch. An `Option` would enlarge every entry.
pub(super) const NONE: i32 = -1;

/// One producer. Its runs have consecutive sequences. It has none after a marker bumped its epoch,
/// or if only a coordinator has written on its behalf.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Producer {
    pub(super) id: ProducerId,
    pub(super) epoch: ProducerEpoch,
    pub(super) count: u8,
    pub(super) coordinator_epoch: i32,
    pub(super) open_since: i64,
    /// When its last batch or marker arrived, by the broker's clock. Record timestamps may be years
    /// old and would expire it immediately.
    pub(super) last_active_ms: i64,
    /// Oldest first. The first `count` are valid.
    pub(super) runs: [SequenceRange; REMEMBERED_RUNS],
    /// The last offset deltas of the batches with which the runs end, newest first. [`NONE`] where
    /// unknown.
    pub(super) batch_deltas: [i32; REMEMBERED_BATCHES],
}

/// How a batch changed a producer's runs, for undoing it.
#[derive(Debug, Clone, Copy)]
pub(super) enum Pushed {
    /// It extended the last run, whose previous [`SequenceRange::last_offset_delta`] is given.
    Extended(i32),
    /// It started a new run, and possibly displaced the oldest.
    Began(Option<SequenceRange>),
}

impl Producer {
    pub(super) fn new(id: ProducerId, epoch: ProducerEpoch, now_ms: i64) -> Producer {
        Producer {
            id,
            epoch,
            count: 0,
            coordinator_epoch: NONE,
            open_since: NONE.into(),
            last_active_ms: now_ms,
            runs: [SequenceRange::NONE; REMEMBERED_RUNS],
            batch_deltas: [NONE; REMEMBERED_BATCHES],
        }
    }

    pub fn id(&self) -> ProducerId {
        self.id
    }

    pub fn last_active_ms(&self) -> i64 {
        self.last_active_ms
    }

    pub fn epoch(&self) -> ProducerEpoch {
        self.epoch
    }

    /// The first offset of its open transaction: Kafka's `currentTxnFirstOffset`.
    pub fn open_since(&self) -> Option<Offset> {
        Offset::from_sentinel(self.open_since)
    }

    /// The coordinator epoch of its last marker.
    pub fn coordinator_epoch(&self) -> Option<i32> {
        (self.coordinator_epoch >= 0).then_some(self.coordinator_epoch)
    }

    /// The remembered runs of its epoch, the oldest first.
    pub(crate) fn runs(&self) -> &[SequenceRange] {
        &self.runs[..usize::from(self.count)]
    }

    /// The records with these sequences, if one run holds them all.
    pub fn find(&self, base_sequence: Sequence, last_offset_delta: i32) -> Option<SequenceRange> {
        let mut runs = self.runs().iter().rev();
        runs.find_map(|run| run.subrange(base_sequence, last_offset_delta))
    }

    /// Its last batches, newest first, as far as their bounds are known.
    pub(crate) fn recent_batches(&self) -> impl Iterator<Item = SequenceRange> {
        let (mut runs, mut rest) = (self.runs().iter().rev().copied(), None);
        let deltas = self.batch_deltas.into_iter().take_while(|it| *it != NONE);
        deltas.map_while(move |delta| {
            let (before, batch) = rest.or_else(|| runs.next())?.split_last(delta);
            rest = before;
            Some(batch)
        })
    }

    pub fn next_sequence(&self) -> Sequence {
        let last = self.runs().last();
        last.map_or(Sequence::ZERO, SequenceRange::next_sequence)
    }

    /// The sequence of its last record in its epoch.
    pub fn last_sequence(&self) -> Option<Sequence> {
        let last = self.runs().last()?;
        Some(last.base_sequence.advance(last.last_offset_delta))
    }

    /// Records activity in `epoch`. A new epoch clears the runs.
    pub(super) fn is_active(&mut self, epoch: ProducerEpoch, now_ms: i64) {
        if self.epoch != epoch {
            (self.epoch, self.count) = (epoch, 0);
            self.batch_deltas.fill(NONE);
        }
        self.last_active_ms = now_ms;
    }

    /// Closes the open transaction and returns its first offset.
    pub(super) fn close(&mut self) -> Option<Offset> {
        Offset::from_sentinel(std::mem::replace(&mut self.open_since, NONE.into()))
    }

    /// Removes the records at or after `end` from the runs.
    pub(super) fn truncate_to(&mut self, end: Offset) {
        if self.runs().last().is_some_and(|it| it.last_offset() >= end) {
            self.batch_deltas.fill(NONE);
        }
        let left = self.runs().partition_point(|run| run.base_offset < end);
        self.count = u8::try_from(left).expect("at most five are remembered");
        if let Some(last) = self.runs[..left].last_mut()
            && last.last_offset() >= end
        {
            last.end_before(end);
        }
    }

    /// Adds the next batch of the same epoch.
    pub(super) fn push(&mut self, batch: SequenceRange) -> Pushed {
        self.batch_deltas.copy_within(..REMEMBERED_BATCHES - 1, 1);
        self.batch_deltas[0] = batch.last_offset_delta;
        let count = usize::from(self.count);
        if let Some(last) = self.runs[..count].last_mut() {
            let before = last.last_offset_delta;
            if last.extend(&batch) {
                return Pushed::Extended(before);
            }
        }
        if count < REMEMBERED_RUNS {
            self.runs[count] = batch;
            self.count += 1;
            return Pushed::Began(None);
        }
        let oldest = self.runs[0];
        self.runs.copy_within(1.., 0);
        self.runs[REMEMBERED_RUNS - 1] = batch;
        Pushed::Began(Some(oldest))
    }

    /// Undoes the last [`Producer::push`], and forgets the bounds of the batches.
    pub(super) fn pop(&mut self, pushed: Pushed) {
        self.batch_deltas.fill(NONE);
        match pushed {
            Pushed::Extended(before) => {
                self.runs[usize::from(self.count) - 1].last_offset_delta = before;
            }
            Pushed::Began(Some(oldest)) => {
                self.runs.copy_within(..REMEMBERED_RUNS - 1, 1);
                self.runs[0] = oldest;
            }
            Pushed::Began(None) => self.count -= 1,
        }
    }
}
