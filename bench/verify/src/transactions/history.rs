//! The transaction checker: records client operations and detects anomalies. It has no clients and
//! no clock.
//!
//! The workload is list-append, after Jepsen's for Kafka. A partition is a list, a transaction
//! appends unique numbers to several lists, and readers poll at `read_committed`. Jobs read the
//! lists and write one output per number. Events are recorded in real-time order: `commit_asked`
//! before a commit is sent, `ended` after its response.
//!
//! Polls are checked online and not stored. The history needs 12 bytes per number, 8 per
//! transaction and 4 per offset, regardless of the number of readers. The plan bounds the numbers.

#[cfg(test)]
mod tests;
mod verdict;

use std::ops::Range;

use crate::faults::{FaultKind, Faults};

pub(super) use verdict::Totals;

/// A list element, unique within a run.
pub(super) type Number = u32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TransactionId(u32);

/// One client of a transactional id. The next one starts when this one has ended, or has committed
/// at least once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Owner {
    /// Index of the transactional id.
    pub(super) id: usize,
    /// Index of the client among those of this id.
    pub(super) generation: u32,
}

/// The outcome reported to a client. Unknown outcomes are not recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Committed,
    Aborted,
}

/// When something was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pass {
    /// While clients write, and the broker is killed.
    Along,
    /// When all has ended: once, from the beginning.
    Last,
}

/// How far one reader is: the offset that it asks for next, in each list.
pub(super) struct Cursor {
    pass: Pass,
    next: Vec<u64>,
}

impl Cursor {
    pub(super) fn new(pass: Pass, next: Vec<u64>) -> Self {
        Self { pass, next }
    }
}

pub(super) struct History {
    transactions: Vec<Transaction>,
    /// By number.
    elements: Vec<Element>,
    /// By partition and offset.
    lists: Vec<Vec<OffsetEntry>>,
    /// By transactional id: the newest generation that has committed.
    owners: Vec<u32>,
    /// Numbers that were read, and have no output that was read.
    waiting_for_output: u64,
    polled: u64,
    faults: Faults,
}

#[derive(Clone, Copy)]
struct Transaction {
    first: Number,
    length: u16,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// No commit was requested. If none follows, the client died and the broker must abort.
    Open,
    /// A commit got no response. Either outcome is valid, provided it is atomic.
    Unknown,
    /// A commit was asked after a successor had committed.
    Fenced,
    Committed,
    Aborted,
}

#[derive(Clone, Copy)]
struct Element {
    transaction: TransactionId,
    /// Where it was acknowledged or first read; else [`NOWHERE`].
    offset: u32,
    partition: u16,
    marks: u8,
}

const NOWHERE: u32 = u32::MAX;

/// Flag bits of an element.
const ACKNOWLEDGED: u8 = 1;
const READ: u8 = 1 << 1;
const READ_LAST: u8 = 1 << 2;
const OUTPUT_ALONG: u8 = 1 << 3;
const OUTPUT_LAST: u8 = 1 << 4;

/// What readers found at an offset: a number, or one of two sentinels.
#[derive(Clone, Copy, PartialEq, Eq)]
struct OffsetEntry(u32);

impl OffsetEntry {
    const UNREAD: Self = Self(u32::MAX);
    /// A reader went past it: a marker, or a record that is aborted.
    const PASSED: Self = Self(u32::MAX - 1);
}

const _: () = {
    assert!(size_of::<Element>() == 12);
    assert!(size_of::<Transaction>() == 8);
};

impl History {
    pub(super) fn new(partitions: usize, transactional_ids: usize) -> Self {
        Self {
            transactions: Vec::new(),
            elements: Vec::new(),
            lists: vec![Vec::new(); partitions],
            owners: vec![0; transactional_ids],
            waiting_for_output: 0,
            polled: 0,
            faults: Faults::default(),
        }
    }

    /// Begins a transaction on these lists, in order, and allocates its numbers.
    pub(super) fn begin(&mut self, partitions: &[u16]) -> (TransactionId, Range<Number>) {
        let counted = |count| u32::try_from(count).expect("the plan bounds the numbers");
        let transaction = TransactionId(counted(self.transactions.len()));
        let begun = Transaction {
            first: counted(self.elements.len()),
            length: u16::try_from(partitions.len()).expect("transactions are short"),
            state: State::Open,
        };
        self.transactions.push(begun);
        self.elements
            .extend(partitions.iter().map(|&partition| Element {
                transaction,
                offset: NOWHERE,
                partition,
                marks: 0,
            }));
        (transaction, begun.numbers())
    }

    /// Records the acknowledged offset of a number.
    pub(super) fn acknowledged(&mut self, number: Number, offset: u64) {
        let offset = u32::try_from(offset).unwrap_or(NOWHERE);
        let element = &mut self.elements[number as usize];
        element.marks |= ACKNOWLEDGED;
        if element.offset == NOWHERE {
            element.offset = offset;
        } else if element.offset != offset {
            let read = element.offset;
            let what = || format!("{number} was read at {read} and acknowledged at {offset}");
            self.faults.note(FaultKind::InconsistentOffsets, what);
        }
    }

    /// Call before sending the commit.
    pub(super) fn commit_asked(&mut self, transaction: TransactionId, owner: Owner) {
        let is_replaced = owner.generation < self.owners[owner.id];
        self.transactions[transaction.0 as usize].state = if is_replaced {
            State::Fenced
        } else {
            State::Unknown
        };
    }

    pub(super) fn ended(&mut self, transaction: TransactionId, owner: Owner, outcome: Outcome) {
        let ended = &mut self.transactions[transaction.0 as usize];
        if outcome == Outcome::Aborted {
            ended.state = State::Aborted;
            return;
        }
        if ended.state == State::Fenced {
            let what = || format!("{owner:?} committed {ended} after its successor had committed");
            self.faults.note(FaultKind::NotFenced, what);
        }
        ended.state = State::Committed;
        self.owners[owner.id] = self.owners[owner.id].max(owner.generation);
    }

    /// A reader at `read_committed` was given a record; `None`: one that holds no number.
    pub(super) fn polled(
        &mut self,
        cursor: &mut Cursor,
        partition: usize,
        offset: u64,
        number: Option<Number>,
    ) {
        self.polled += 1;
        let at = || format!("partition {partition}, offset {offset}");
        // Each number takes up to two offsets with its marker. Allow twice that, so that duplicates
        // are reported as duplicates.
        let is_possible = offset < 4 * self.elements.len() as u64;
        let number = number.filter(|&number| {
            let element = self.elements.get(number as usize);
            is_possible && element.is_some_and(|it| usize::from(it.partition) == partition)
        });
        let Some(number) = number else {
            self.faults.note(FaultKind::Stranger, at);
            return;
        };
        let next = std::mem::replace(&mut cursor.next[partition], offset + 1);
        if offset < next {
            let what = || format!("{}, where {next} or more was due", at());
            self.faults.note(FaultKind::PollWentBack, what);
        }
        self.pass_over(partition, next..offset);
        self.find_at(partition, offset as usize, number);
        self.read(number, offset as u32, cursor.pass);
    }

    /// Checks that all readers skip the same offsets.
    fn pass_over(&mut self, partition: usize, offsets: Range<u64>) {
        let list = &mut self.lists[partition];
        if list.len() <= offsets.end as usize {
            list.resize(offsets.end as usize + 1, OffsetEntry::UNREAD);
        }
        for offset in offsets {
            match list[offset as usize] {
                OffsetEntry::UNREAD | OffsetEntry::PASSED => {
                    list[offset as usize] = OffsetEntry::PASSED
                }
                OffsetEntry(number) => self.faults.note(FaultKind::PollSkipped, || {
                    format!("partition {partition}, offset {offset}, where another read {number}")
                }),
            }
        }
    }

    /// Checks that all readers see the same number at an offset.
    fn find_at(&mut self, partition: usize, offset: usize, number: Number) {
        let at = || format!("partition {partition}, offset {offset}");
        match std::mem::replace(&mut self.lists[partition][offset], OffsetEntry(number)) {
            OffsetEntry::UNREAD => {}
            OffsetEntry::PASSED => self.faults.note(FaultKind::PollSkipped, || {
                format!("{}, where another read {number}", at())
            }),
            OffsetEntry(same) if same == number => {}
            OffsetEntry(other) => self.faults.note(FaultKind::InconsistentOffsets, || {
                format!("{} was {other} and is {number}", at())
            }),
        }
    }

    fn read(&mut self, number: Number, offset: u32, pass: Pass) {
        let element = &mut self.elements[number as usize];
        let (partition, before) = (element.partition, element.offset);
        let is_first = element.marks & READ == 0;
        if before != NOWHERE && before != offset {
            let (kind, how) = if is_first {
                (FaultKind::InconsistentOffsets, "acknowledged")
            } else {
                (FaultKind::Duplicate, "read")
            };
            self.faults.note(kind, || {
                format!("{number} in partition {partition}: {how} at {before}, read at {offset}")
            });
        }
        if is_first {
            element.offset = offset;
            self.waiting_for_output += u64::from(element.marks & OUTPUT_ALONG == 0);
        }
        element.marks |= match pass {
            Pass::Along => READ,
            Pass::Last => READ | READ_LAST,
        };
        // Aborted reads are checked at the end, but a read of an open transaction is detectable
        // only now.
        let transaction = self.transactions[element.transaction.0 as usize];
        if is_first && transaction.state == State::Open && pass == Pass::Along {
            self.faults.note(FaultKind::AbortedRead, || {
                format!("{number} at offset {offset} of partition {partition}: {transaction}")
            });
        }
    }

    /// Records an output seen by this pass's single `read_committed` output reader.
    pub(super) fn output(&mut self, pass: Pass, partition: usize, offset: u64, of: Option<Number>) {
        let at = || format!("offset {offset} of the outputs' partition {partition}");
        let element = of.and_then(|number| Some((number, self.elements.get_mut(number as usize)?)));
        let Some((number, element)) = element else {
            self.faults.note(FaultKind::Stranger, at);
            return;
        };
        let mark = match pass {
            Pass::Along => OUTPUT_ALONG,
            Pass::Last => OUTPUT_LAST,
        };
        if element.marks & mark != 0 {
            let what = || format!("{number} has a second output, at {}", at());
            self.faults.note(FaultKind::NotExactlyOnce, what);
        } else if pass == Pass::Along && element.marks & READ != 0 {
            self.waiting_for_output -= 1;
        }
        element.marks |= mark;
    }

    /// Of the numbers that were read so far, how many have no output yet.
    pub(super) fn waiting_for_output(&self) -> u64 {
        self.waiting_for_output
    }

    /// The offset after the last that anybody has read, in each list.
    pub(super) fn read_until(&self) -> Vec<u64> {
        self.lists.iter().map(|list| list.len() as u64).collect()
    }

    /// What was found so far.
    pub(super) fn faults(&self) -> &Faults {
        &self.faults
    }
}

impl Transaction {
    fn numbers(self) -> Range<Number> {
        self.first..self.first + Number::from(self.length)
    }
}

impl std::fmt::Display for Transaction {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let state = match self.state {
            State::Open => "no commit asked",
            State::Unknown => "commit not answered",
            State::Fenced => "of a zombie",
            State::Committed => "committed",
            State::Aborted => "aborted",
        };
        write!(out, "the transaction of {:?} ({state})", self.numbers())
    }
}
