//! The states of a share-partition's offsets, as runs of equal state.

use std::ops::Range;

use corelog_protocol::Offset;
use corelog_runtime::Instant;

use super::canary::{Canary, is_planted};

/// Covers every offset from the start offset to the end. The first run is not done, and
/// neighbouring runs differ in their state.
#[derive(Debug)]
pub(super) struct Runs {
    start: i64,
    runs: Vec<Run>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Run {
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Available {
        deliveries: u8,
    },
    Locked {
        /// Without the current delivery.
        deliveries: u8,
        holder: Holder,
        until: Instant,
    },
    /// Waits to be appended to the dead letter topic.
    DeadLetter {
        deliveries: u8,
        cause: DeadLetterCause,
        since: Revision,
    },
    Done,
    /// Done, and not counted against the limit of locks: a marker, an aborted or deleted record,
    /// or whatever was done before the load.
    Skipped,
}

/// Identifies the share session that holds a lock.
pub type Holder = u64;

/// Counts the changes that must be written. It is 0 after a load.
pub type Revision = u64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeadLetterCause {
    Rejected,
    DeliveryLimit,
}

impl Runs {
    pub(super) fn new(start: i64) -> Self {
        Self {
            start,
            runs: Vec::new(),
        }
    }

    pub(super) fn start(&self) -> i64 {
        self.start
    }

    pub(super) fn end(&self) -> i64 {
        self.runs.last().map_or(self.start, |run| run.end)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Run> {
        self.runs.iter().copied()
    }

    /// The parts of the runs that lie in `offsets`.
    pub(super) fn within(&self, offsets: Range<i64>) -> impl Iterator<Item = Run> {
        let first = self.runs.partition_point(|run| run.end <= offsets.start);
        let parts = self.runs[first..].iter().map(move |run| Run {
            start: run.start.max(offsets.start),
            end: run.end.min(offsets.end),
            state: run.state,
        });
        parts.take_while(|part| part.start < part.end)
    }

    /// The number of offsets that are done.
    pub(super) fn done(&self) -> i64 {
        let done = self.iter().filter(|run| run.state.is_done());
        done.map(|run| run.length()).sum()
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.runs.capacity() * size_of::<Run>()
    }

    /// Appends a run. The start offset moves over it if it is the first, and done.
    pub(super) fn push(&mut self, run: Run) {
        assert_eq!(run.start, self.end(), "runs are contiguous");
        if is_planted(Canary::StartPassesLockedRecord)
            && run.state.is_done()
            && (self.iter()).all(|run| matches!(run.state, State::Locked { .. }))
        {
            self.runs.clear();
        }
        match self.runs.last_mut() {
            None if run.state.is_done() => self.start = run.end,
            Some(last) if last.state == run.state => last.end = run.end,
            _ => self.runs.push(run),
        }
    }

    /// Applies ascending `changes` in one pass. They may extend the runs.
    pub(super) fn overwrite(&mut self, changes: &[Run]) {
        let Some(first) = changes.first() else {
            return;
        };
        if first.start == self.end() {
            changes.iter().for_each(|change| self.push(*change));
            return;
        }
        let before = std::mem::replace(self, Self::new(self.start));
        self.runs.reserve(before.runs.len() + 2);
        for change in changes {
            self.copy_from(&before, change.start);
            self.push(*change);
        }
        self.copy_from(&before, i64::MAX);
        self.runs.shrink_to(2 * self.runs.len());
    }

    /// Forgets the offsets from `end` on, which may lower the start offset.
    pub(super) fn truncate(&mut self, end: i64) {
        let before = std::mem::replace(self, Self::new(self.start.min(end)));
        self.copy_from(&before, end);
    }

    fn copy_from(&mut self, other: &Self, end: i64) {
        for run in other.within(self.end()..end) {
            self.push(run);
        }
    }
}

impl Run {
    pub(super) fn new(offsets: Range<i64>, state: State) -> Self {
        Self {
            start: offsets.start,
            end: offsets.end,
            state,
        }
    }

    pub(super) fn length(&self) -> i64 {
        self.end - self.start
    }

    pub(super) fn offsets(&self) -> Range<Offset> {
        Offset::new(self.start)..Offset::new(self.end)
    }
}

impl State {
    pub(super) fn is_done(self) -> bool {
        matches!(self, Self::Done | Self::Skipped)
    }

    pub(super) fn is_available(self) -> bool {
        matches!(self, Self::Available { .. })
    }
}
