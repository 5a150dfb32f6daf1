//! A model of a replica's contents, and of the states that a crash may leave.

use std::rc::Rc;

use corelog_protocol::record::split_batches;
use corelog_protocol::{LeaderEpoch, Offset};

use super::{at, contents, epochs};
use crate::PartitionLog;
use crate::testing::rig::{Rig, synced};

/// A gap that no segment spans.
pub(super) const WIDE_GAP: i64 = 1 << 32;

/// An operation on a replica.
#[derive(Debug, Clone)]
pub(super) enum Step {
    Copy(Vec<u8>),
    /// As its leader: the batch has the next offset, and an epoch above all.
    Append(Vec<u8>),
    NoteEpoch(i32),
    Commit(i64),
    Truncate(i64),
    TruncateFully(i64),
    MoveStart(i64),
    Roll,
    Flush,
    Checkpoint,
}

#[derive(Clone)]
struct Batch {
    base: i64,
    next: i64,
    bytes: Rc<[u8]>,
}

/// A log at one moment.
#[derive(Clone, Default)]
pub(super) struct State {
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) committed: i64,
    /// The leader epochs that have a batch.
    pub(super) epochs: Vec<(i32, i64)>,
    batches: Vec<Batch>,
}

impl State {
    fn cut(&mut self, to: i64) {
        let holding = self.batches.iter().find(|it| it.next > to);
        self.end = holding.map_or(self.end, |it| it.base).min(to);
        self.batches.retain(|it| it.next <= self.end);
        self.epochs.retain(|(_, first)| *first < self.end);
        self.start = self.start.min(self.end);
        self.committed = self.committed.min(self.end);
    }

    fn move_start(&mut self, to: i64) {
        self.start = self.start.max(to);
        self.committed = self.committed.max(to);
        self.batches.retain(|it| it.next > self.start);
    }

    fn has(&self, log: &PartitionLog, bytes: &[u8]) -> bool {
        let own: Vec<&[u8]> = self.batches.iter().map(|it| &*it.bytes).collect();
        (at(self.start), at(self.end)) == (log.log_start_offset(), log.log_end_offset())
            && own.concat() == bytes
            && self.epochs == written_epochs(log)
    }

    /// A read begins with the first batch that ends after its offset.
    async fn check_reads(&self, log: &PartitionLog) -> Result<(), String> {
        let some = self.batches.iter().step_by(1 + self.batches.len() / 4);
        let offsets = some.flat_map(|it| [it.base - 1, it.next - 1, it.next]);
        for from in offsets.filter(|from| *from >= self.start) {
            let expected = self.batches.iter().find(|it| it.next > from);
            let read = log.read(at(from), at(self.end), 1).await;
            let read = read.map_err(|error| format!("at {from}: {error}"))?;
            if read.to_bytes() != expected.map_or(&[][..], |it| &*it.bytes) {
                return Err(format!("a read at {from} finds another batch"));
            }
        }
        Ok(())
    }
}

fn written_epochs(log: &PartitionLog) -> Vec<(i32, i64)> {
    let mut epochs = epochs(log);
    epochs.retain(|(_, first)| at(*first) < log.log_end_offset());
    epochs
}

/// The states of a log since it last was durable. A crash leaves one of them.
pub(super) struct Model(Vec<State>);

impl Model {
    pub(super) fn new() -> Model {
        Model(vec![State::default()])
    }

    pub(super) fn now(&self) -> &State {
        self.0.last().unwrap()
    }

    fn then(&mut self, change: impl FnOnce(&mut State)) {
        let mut next = self.now().clone();
        change(&mut next);
        self.0.push(next);
    }

    fn mark_durable(&mut self) {
        self.0.drain(..self.0.len() - 1);
    }

    fn append(&mut self, batches: &[u8]) {
        for batch in split_batches(batches).map(Result::unwrap) {
            let (base, next) = (batch.base_offset().get(), batch.next_offset().get());
            let epoch = batch.partition_leader_epoch().unwrap().get();
            if base - self.now().end >= WIDE_GAP {
                self.then(|state| state.end = base);
            }
            self.then(|state| {
                if state.epochs.last().is_none_or(|(last, _)| *last < epoch) {
                    state.epochs.push((epoch, base));
                }
                let bytes = batch.bytes().into();
                state.batches.push(Batch { base, next, bytes });
                state.end = next;
            });
        }
    }

    /// A truncation before the first segment empties that first.
    fn cut(&mut self, to: i64, log: &PartitionLog) {
        let first_segment = log.segments()[0].base_offset.get();
        self.then(|state| state.cut(to.max(first_segment)));
        self.then(|state| state.cut(to));
    }

    /// Applies the step to both the model and the log.
    pub(super) async fn take(&mut self, step: &Step, rig: &Rig, log: &PartitionLog) {
        match *step {
            Step::Copy(ref batches) => {
                self.append(batches);
                log.append_as_is(batches).await.unwrap();
            }
            Step::Append(ref batch) => {
                self.append(batch);
                let epoch = LeaderEpoch::new(self.now().epochs.last().unwrap().0);
                let end = log.log_end_offset();
                log.append(batch, end, epoch, None).await.unwrap();
            }
            Step::NoteEpoch(epoch) => log.note_epoch(LeaderEpoch::new(epoch)),
            Step::Commit(to) => {
                for state in &mut self.0 {
                    state.committed = state.committed.max(to.min(state.end));
                }
                log.set_high_watermark(at(to));
            }
            Step::Truncate(to) => {
                let is_cut = to < self.now().end;
                self.cut(to, log);
                log.truncate(at(to)).await.unwrap();
                if is_cut {
                    self.mark_durable();
                }
            }
            Step::TruncateFully(offset) => {
                self.cut(offset.max(self.now().start), log);
                self.then(|state| state.move_start(state.end));
                self.then(|state| {
                    *state = State::default();
                    (state.start, state.end, state.committed) = (offset, offset, offset);
                });
                log.start_anew_at(at(offset)).await.unwrap();
                self.mark_durable();
            }
            Step::MoveStart(to) => {
                let is_moved = to > self.now().start;
                self.then(|state| state.move_start(to));
                log.advance_log_start(Offset::new(to)).await.unwrap();
                if is_moved {
                    self.mark_durable();
                }
            }
            Step::Roll => drop(log.roll_idle()),
            Step::Flush => {
                synced(log).await;
                self.mark_durable();
            }
            Step::Checkpoint => rig.shard.checkpoint_now().await.unwrap(),
        }
    }

    /// The log is what the steps made of it.
    pub(super) async fn check(&self, log: &PartitionLog) -> Result<(), String> {
        let state = self.now();
        if !state.has(log, &contents(log).await) {
            return Err(self.mismatch(log));
        }
        if log.high_watermark() != at(state.committed) {
            return Err(wrong_high_watermark(log, state));
        }
        state.check_reads(log).await
    }

    /// The log is what a crash may leave, and the steps continue from there.
    pub(super) async fn check_after_crash(&mut self, log: &PartitionLog) -> Result<(), String> {
        let bytes = contents(log).await;
        let found = self.0.iter().find(|state| state.has(log, &bytes));
        let mut state = found.ok_or_else(|| self.mismatch(log))?.clone();
        if log.high_watermark() > at(state.committed) {
            return Err(wrong_high_watermark(log, &state));
        }
        state.committed = log.high_watermark().get();
        self.0 = vec![state];
        self.check(log).await
    }

    fn mismatch(&self, log: &PartitionLog) -> String {
        let found = (log.log_start_offset(), log.log_end_offset(), epochs(log));
        let expected = self.0.iter().map(|it| (it.start, it.end, &it.epochs));
        let expected: Vec<_> = expected.collect();
        format!("the log, {found:?}, has not the batches of {expected:?}")
    }
}

fn wrong_high_watermark(log: &PartitionLog, state: &State) -> String {
    let (found, committed) = (log.high_watermark(), state.committed);
    format!("the high watermark is {found}, and {committed} is committed")
}
