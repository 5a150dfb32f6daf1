//! The log checker, for one broker and for a cluster: records the clients' operations, and checks
//! that a single log explains them.
//!
//! A partition is modelled as a list that sends append to and polls read. The history keeps every
//! send and the first read of every offset, with their times: 56 bytes per record. Polls, end
//! offsets and commits are checked online; `verdict` checks the rest against the final log. The
//! module has no clients and no clock.
//!
//! The caller records an operation's start before it begins and its end after it completes.
//! Intervals are thus only ever too wide, and a slow machine causes no false positives.

#[cfg(test)]
mod keyed_tests;
#[cfg(test)]
mod tests;
mod verdict;

use std::fmt;
use std::time::Duration;

use corelog_protocol::{Acks, LeaderEpoch};

use super::faults::{FaultKind, Faults};

/// Maximum distance by which a read may exceed all earlier ones. Bounds the growth of the read
/// table.
const LARGEST_LEAP: usize = 1 << 20;

/// A series of records that are numbered from zero, and must keep their order in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stream {
    /// A producer's records, across all partitions.
    Producer(u32),
    /// A key's records. They must also stay in one partition, and have no gaps.
    Key(u32),
}

impl Stream {
    fn index(self) -> usize {
        let (Self::Producer(index) | Self::Key(index)) = self;
        index as usize
    }
}

/// The identity stamped into a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RecordId {
    pub(super) stream: Stream,
    pub(super) number: u32,
}

impl fmt::Display for RecordId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let number = self.number;
        match self.stream {
            Stream::Producer(producer) => write!(out, "record {number} of producer {producer}"),
            Stream::Key(key) => write!(out, "key {key}, record {number}"),
        }
    }
}

/// Microseconds since the run began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Moment(u64);

impl From<Duration> for Moment {
    fn from(elapsed: Duration) -> Self {
        Self(u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX))
    }
}

impl Moment {
    fn since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:.3} s", self.0 as f64 / 1e6)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// No response has come, or none that says whether the record was written.
    Unknown,
    /// The record never left the producer.
    Rejected,
    Acknowledged {
        offset: u32,
        at: Moment,
    },
}

#[derive(Clone, Copy)]
struct Send {
    partition: usize,
    at: Moment,
    outcome: Outcome,
}

/// The first read of an offset.
#[derive(Clone, Copy)]
struct Read {
    record: RecordId,
    at: Moment,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReaderKind {
    /// Reads every partition from its beginning.
    Alone,
    /// Reads its assigned partitions from the group's committed offsets.
    Member,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ReaderId(usize);

struct Reader {
    kind: ReaderKind,
    /// The next expected offset per partition. `None` right after an assignment.
    next: Vec<Option<usize>>,
    /// The group's known committed offset when each partition was last assigned.
    committed: Vec<usize>,
}

#[derive(Clone)]
struct Partition {
    reads: Vec<Option<Read>>,
    /// The highest end offset that was returned, or implied by a poll or an acks=all acknowledgement.
    end: usize,
    /// One past the highest acknowledged offset, at any `acks`.
    acknowledged: usize,
    /// The group has received all records below this offset.
    given_to_group: usize,
    /// The highest commit that was confirmed, or that anybody has been shown.
    committed: usize,
    /// The highest commit that was sent.
    commit_sent: usize,
    /// The last commit without a response. It may still arrive and rewind the group.
    commit_in_doubt: Option<usize>,
    /// The final log. `None` marks a record that this run did not send.
    last: Vec<Option<RecordId>>,
    /// The leader epoch of the newest record.
    epoch: LeaderEpoch,
    new_epochs: u64,
}

impl Partition {
    fn new() -> Self {
        Self {
            reads: Vec::new(),
            end: 0,
            acknowledged: 0,
            given_to_group: 0,
            committed: 0,
            commit_sent: 0,
            commit_in_doubt: None,
            last: Vec::new(),
            epoch: LeaderEpoch::ZERO,
            new_epochs: 0,
        }
    }
}

/// The known end offset at the time of a request: a lower bound for the response, whoever leads.
#[derive(Clone, Copy, Debug)]
pub(super) struct EndOffsetQuery {
    partition: usize,
    due: usize,
}

/// The known committed offset at the time of a request: a lower bound for the response.
#[derive(Clone, Copy, Debug)]
pub(super) struct CommittedOffsetQuery {
    partition: usize,
    offset: usize,
}

pub(super) struct History {
    acks: Acks,
    /// Whether the streams are keys rather than producers.
    is_keyed: bool,
    /// By stream and number.
    sends: Vec<Vec<Send>>,
    partitions: Vec<Partition>,
    readers: Vec<Reader>,
    faults: Faults,
}

impl History {
    /// A history with one stream per producer.
    pub(super) fn new(partitions: usize, producers: usize, acks: Acks) -> Self {
        Self {
            acks,
            is_keyed: false,
            sends: vec![Vec::new(); producers],
            partitions: vec![Partition::new(); partitions],
            readers: Vec::new(),
            faults: Faults::default(),
        }
    }

    /// A history of idempotent producers, with one stream per key.
    pub(super) fn keyed(partitions: usize, keys: usize) -> Self {
        Self {
            is_keyed: true,
            ..Self::new(partitions, keys, Acks::All)
        }
    }

    /// The faults so far, to which clients add their own.
    pub(super) fn faults(&mut self) -> &mut Faults {
        &mut self.faults
    }

    /// Records a send in the stream with this index.
    pub(super) fn send(&mut self, stream: u32, partition: usize, at: Moment) -> RecordId {
        let stream = self.stream(stream);
        let sends = &mut self.sends[stream.index()];
        let number = u32::try_from(sends.len()).expect("the plan bounds the records");
        sends.push(Send {
            partition,
            at,
            outcome: Outcome::Unknown,
        });
        RecordId { stream, number }
    }

    pub(super) fn settle(&mut self, record: RecordId, outcome: Outcome) {
        let send = &mut self.sends[record.stream.index()][record.number as usize];
        send.outcome = outcome;
        if let Outcome::Acknowledged { offset, .. } = outcome {
            let (state, end) = (&mut self.partitions[send.partition], offset as usize + 1);
            state.acknowledged = state.acknowledged.max(end);
            if self.acks == Acks::All {
                state.end = state.end.max(end);
            }
        }
    }

    /// Whether records beyond these high watermarks were acknowledged, as is briefly possible at
    /// acks=1.
    pub(super) fn is_acknowledged_beyond(&self, ends: &[usize]) -> bool {
        let mut partitions = self.partitions.iter().zip(ends);
        self.acks != Acks::All && partitions.any(|(state, end)| state.acknowledged > *end)
    }

    pub(super) fn add_reader(&mut self, kind: ReaderKind) -> ReaderId {
        let first = (kind == ReaderKind::Alone).then_some(0);
        let next = vec![first; self.partitions.len()];
        let committed = vec![0; self.partitions.len()];
        self.readers.push(Reader {
            kind,
            next,
            committed,
        });
        ReaderId(self.readers.len() - 1)
    }

    /// The group has given a member this partition.
    pub(super) fn assign(&mut self, member: ReaderId, partition: usize) {
        let member = &mut self.readers[member.0];
        member.next[partition] = None;
        member.committed[partition] = self.partitions[partition].committed;
    }

    /// A standalone reader seeks. `choose` gets the end of all that was read, and returns the offset.
    pub(super) fn seek(
        &mut self,
        reader: ReaderId,
        partition: usize,
        choose: impl FnOnce(usize) -> usize,
    ) -> usize {
        let offset = choose(self.partitions[partition].reads.len());
        self.readers[reader.0].next[partition] = Some(offset);
        offset
    }

    /// Records a polled record. `record` is `None` if this run did not send it.
    pub(super) fn poll(
        &mut self,
        reader: ReaderId,
        (partition, offset): (usize, usize),
        record: Option<RecordId>,
        at: Moment,
    ) {
        let describe = |what: &str| {
            let reader = reader.0;
            format!("partition {partition}, offset {offset}, reader {reader}, at {at}: {what}")
        };
        let record = record.filter(|it| self.partition_of(*it) == Some(partition));
        let (state, faults) = (&mut self.partitions[partition], &mut self.faults);
        if offset > state.reads.len() + LARGEST_LEAP {
            return faults.note(FaultKind::Stranger, || describe("no log is so long"));
        }
        let reader = &mut self.readers[reader.0];
        match reader.next[partition].replace(offset + 1) {
            Some(due) if offset < due => {
                faults.note(FaultKind::PollWentBack, || {
                    describe(&format!("{due} was due"))
                });
            }
            Some(due) if offset > due => {
                faults.note(FaultKind::PollSkipped, || {
                    describe(&format!("{due} was due"))
                });
            }
            None if offset > state.given_to_group => {
                let what = || describe(&format!("the group was at {}", state.given_to_group));
                faults.note(FaultKind::Skipped, what);
            }
            None if offset < reader.committed[partition]
                && state.commit_in_doubt != Some(offset) =>
            {
                let what =
                    || describe(&format!("the group was at {}", reader.committed[partition]));
                faults.note(FaultKind::CommitLost, what);
            }
            Some(_) | None => {}
        }
        if reader.kind == ReaderKind::Member {
            state.given_to_group = state.given_to_group.max(offset + 1);
        }
        state.end = state.end.max(offset + 1);
        let Some(record) = record else {
            return faults.note(FaultKind::Stranger, || {
                describe("nobody has sent that here")
            });
        };
        if state.reads.len() <= offset {
            state.reads.resize(offset + 1, None);
        }
        let first = state.reads[offset].get_or_insert(Read { record, at });
        if first.record != record {
            let (earlier, then) = (first.record, first.at);
            let what = || describe(&format!("{record}, where {earlier} was read at {then}"));
            faults.note(FaultKind::InconsistentOffsets, what);
        }
    }

    /// Call before requesting a partition's end offset.
    pub(super) fn begin_end_offset_query(&self, partition: usize) -> EndOffsetQuery {
        let due = self.partitions[partition].end;
        EndOffsetQuery { partition, due }
    }

    pub(super) fn finish_end_offset_query(
        &mut self,
        query: EndOffsetQuery,
        end: usize,
        at: Moment,
    ) {
        let EndOffsetQuery { partition, due } = query;
        if end < due {
            let what = || format!("partition {partition}, at {at}: {end}, after it was {due}");
            self.faults.note(FaultKind::EndWentBack, what);
        }
        let state = &mut self.partitions[partition];
        state.end = state.end.max(end);
    }

    pub(super) fn commit(&mut self, partition: usize, offset: usize) {
        let sent = &mut self.partitions[partition].commit_sent;
        *sent = (*sent).max(offset);
    }

    pub(super) fn confirm_commit(&mut self, partition: usize, offset: usize) {
        let committed = &mut self.partitions[partition].committed;
        *committed = (*committed).max(offset);
    }

    pub(super) fn mark_commit_in_doubt(&mut self, partition: usize, offset: usize) {
        let state = &mut self.partitions[partition];
        state.commit_in_doubt = Some(offset);
    }

    /// Call before requesting the group's committed offset.
    pub(super) fn begin_committed_query(&self, partition: usize) -> CommittedOffsetQuery {
        let offset = self.partitions[partition].committed;
        CommittedOffsetQuery { partition, offset }
    }

    pub(super) fn finish_committed_query(
        &mut self,
        known: CommittedOffsetQuery,
        committed: usize,
        at: Moment,
    ) {
        let CommittedOffsetQuery { partition, offset } = known;
        let state = &mut self.partitions[partition];
        let context = format!("partition {partition}, at {at}: the group is at {committed}");
        if committed < offset && state.commit_in_doubt != Some(committed) {
            let what = || format!("{context}, after it was at {offset}");
            self.faults.note(FaultKind::CommitLost, what);
        }
        if committed > state.commit_sent {
            let what = || format!("{context}, which nobody has committed");
            self.faults.note(FaultKind::Skipped, what);
        }
        state.committed = state.committed.max(committed);
    }

    /// Whether the group and every other reader were given all up to these ends.
    pub(super) fn is_read_up_to(&self, ends: &[usize]) -> bool {
        let mut ends = ends.iter().enumerate();
        ends.all(|(partition, end)| self.read_by_all(partition) >= *end)
    }

    /// Appends the next record of the final log.
    pub(super) fn find(
        &mut self,
        (partition, offset): (usize, usize),
        record: Option<RecordId>,
        epoch: Option<LeaderEpoch>,
    ) {
        let record = record.filter(|record| match self.partition_of(*record) {
            Some(expected) if self.is_keyed && expected != partition => {
                self.faults.note(FaultKind::KeyMoved, || {
                    format!(
                        "partition {partition}, offset {offset}: {record} belongs in partition \
                         {expected}"
                    )
                });
                true
            }
            expected => expected == Some(partition),
        });
        let state = &mut self.partitions[partition];
        if let Some(epoch) = epoch.filter(|it| *it > state.epoch) {
            state.epoch = epoch;
            state.new_epochs += 1;
        }
        let last = &mut state.last;
        let due = last.len();
        let describe =
            |what: &str| format!("partition {partition}, offset {offset}, in the end: {what}");
        if offset != due {
            let kind = match offset < due {
                true => FaultKind::PollWentBack,
                false => FaultKind::PollSkipped,
            };
            self.faults
                .note(kind, || describe(&format!("{due} was due")));
        }
        if record.is_none() {
            let what = || describe("nobody has sent that here");
            self.faults.note(FaultKind::Stranger, what);
        }
        if (due..due + LARGEST_LEAP).contains(&offset) {
            last.resize(offset, None);
            last.push(record);
        }
    }

    /// From a moment to the first acknowledgement of a record that was sent to this partition after
    /// it.
    pub(super) fn wait_after(&self, partition: usize, moment: Moment) -> Option<Duration> {
        let first = self.sends.iter().filter_map(|sends| {
            let later = &sends[sends.partition_point(|send| send.at < moment)..];
            later.iter().find_map(|send| match send.outcome {
                Outcome::Acknowledged { at, .. } if send.partition == partition => Some(at),
                _ => None,
            })
        });
        first.min().map(|at| at.since(moment))
    }

    fn stream(&self, index: u32) -> Stream {
        match self.is_keyed {
            true => Stream::Key(index),
            false => Stream::Producer(index),
        }
    }

    /// The partition that a record was sent to, or `None` if this run did not send it.
    fn partition_of(&self, record: RecordId) -> Option<usize> {
        let sends = self.sends.get(record.stream.index())?;
        sends.get(record.number as usize).map(|send| send.partition)
    }

    fn read_by_all(&self, partition: usize) -> usize {
        let reached = self.readers.iter().map(|reader| match reader.kind {
            ReaderKind::Alone => reader.next[partition].unwrap_or(0),
            ReaderKind::Member => self.partitions[partition].given_to_group,
        });
        reached.min().unwrap_or(usize::MAX)
    }
}
