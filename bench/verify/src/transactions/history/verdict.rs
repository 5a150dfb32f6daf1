//! The checks that need the final read of the lists and the outputs.

use serde::Serialize;

use super::{
    ACKNOWLEDGED, Element, History, OUTPUT_ALONG, OUTPUT_LAST, READ, READ_LAST, State, Transaction,
};
use crate::faults::{FaultKind, Faults};

/// Counts over a whole history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Totals {
    /// Transaction counts, by the outcome that the client saw.
    pub(crate) commits: u64,
    pub(crate) aborts: u64,
    /// A commit was asked and not answered.
    pub(crate) unknown: u64,
    /// Unknown transactions that turned out to be committed.
    pub(crate) unknown_committed: u64,
    /// Their clients died or were fenced before they could ask for a commit.
    pub(crate) left_open: u64,
    /// Numbers in the lists at the end.
    pub(crate) records: u64,
    /// Acknowledged numbers of aborted transactions, which readers must not see.
    pub(crate) aborted_records: u64,
    /// Records that all readers of the lists were given together.
    pub(crate) polled: u64,
    /// Numbers that have an output at the end.
    pub(crate) outputs: u64,
}

impl History {
    /// Call after the final pass over both topics.
    pub(in crate::transactions) fn finish(&mut self) -> (Totals, Faults) {
        let mut faults = std::mem::take(&mut self.faults);
        let mut totals = Totals {
            polled: self.polled,
            ..Totals::default()
        };
        for &transaction in &self.transactions {
            let numbers = transaction.numbers();
            let elements = &self.elements[numbers.start as usize..numbers.end as usize];
            totals.count(transaction, elements);
            check_lists(transaction, elements, &mut faults);
            check_order(transaction, elements, &mut faults);
            check_outputs(transaction, elements, &mut faults);
        }
        (totals, faults)
    }
}

impl Totals {
    fn count(&mut self, transaction: Transaction, elements: &[Element]) {
        let there = marked(elements, READ_LAST) as u64;
        self.records += there;
        self.outputs += marked(elements, OUTPUT_LAST) as u64;
        if there == 0 && transaction.state != State::Committed {
            self.aborted_records += marked(elements, ACKNOWLEDGED) as u64;
        }
        match transaction.state {
            State::Committed => self.commits += 1,
            State::Aborted => self.aborts += 1,
            State::Open | State::Fenced => self.left_open += 1,
            State::Unknown => {
                self.unknown += 1;
                self.unknown_committed += u64::from(there > 0);
            }
        }
    }
}

fn marked(elements: &[Element], mark: u8) -> usize {
    elements.iter().filter(|it| it.marks & mark != 0).count()
}

fn check_lists(transaction: Transaction, elements: &[Element], faults: &mut Faults) {
    let (read, there) = (marked(elements, READ), marked(elements, READ_LAST));
    let kind = match transaction.state {
        State::Open | State::Fenced | State::Aborted if read == 0 => return,
        State::Open | State::Fenced | State::Aborted => FaultKind::AbortedRead,
        State::Committed | State::Unknown if there == elements.len() => return,
        State::Committed | State::Unknown if there > 0 => FaultKind::TornTransaction,
        State::Unknown if read == 0 => return,
        // What a `read_committed` consumer has seen is committed, whether or not the response came.
        State::Committed | State::Unknown => FaultKind::Lost,
    };
    faults.note(kind, || {
        let places: Vec<String> = elements.iter().map(Element::to_string).collect();
        format!("{transaction}: {}", places.join("; "))
    });
}

fn check_order(transaction: Transaction, elements: &[Element], faults: &mut Faults) {
    let there = || elements.iter().filter(|it| it.marks & READ_LAST != 0);
    for (place, earlier) in there().enumerate() {
        let mut later = there().skip(place + 1);
        if let Some(later) =
            later.find(|it| it.partition == earlier.partition && it.offset < earlier.offset)
        {
            let what = || format!("{transaction}: first {earlier}, then {later}");
            faults.note(FaultKind::OutOfOrder, what);
        }
    }
}

fn check_outputs(transaction: Transaction, elements: &[Element], faults: &mut Faults) {
    for (number, element) in transaction.numbers().zip(elements) {
        let has = |mark| element.marks & mark != 0;
        let wrong = match (has(READ_LAST), has(OUTPUT_ALONG), has(OUTPUT_LAST)) {
            (true, true, true) | (false, false, false) => continue,
            // Compaction cannot explain this, because output keys are unique.
            (true, false, true) => "has an output that the live reader was never given",
            (true, false, false) => "has no output",
            (true, true, false) => "had an output, which is gone",
            (false, _, _) => "is in no list and has an output",
        };
        let what = || format!("{number} {wrong}: {element}, {transaction}");
        faults.note(FaultKind::NotExactlyOnce, what);
    }
}

impl std::fmt::Display for Element {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "partition {}", self.partition)?;
        if self.marks & (ACKNOWLEDGED | READ) != 0 {
            write!(out, " at {}", self.offset)?;
        }
        out.write_str(match (self.marks & READ, self.marks & READ_LAST) {
            (0, _) => ", never read",
            (_, 0) => ", read and gone",
            _ => ", there",
        })
    }
}
