//! The violations that a verification can detect.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::{Error, anyhow};
use serde::Serialize;

/// Faults of each kind that are reported in full. The rest are only counted.
const REPORTED_PER_KIND: u64 = 5;

/// A violated guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum FaultKind {
    /// The producer failed to deliver a record.
    NotAcknowledged,
    /// A record is not in the log though it was acknowledged, or though a later one of its key is
    /// there; a transaction is not, though it was committed.
    Lost,
    /// A record is in the log twice.
    Duplicate,
    /// A record precedes one with the same key that was sent earlier.
    OutOfOrder,
    /// A key has records in two partitions.
    KeyMoved,
    /// A record that nobody sent.
    Stranger,
    /// A member received a record out of order, or from a partition it does not own.
    WrongDelivery,
    /// The group resumed after records that no member had processed.
    Skipped,
    /// A record was never processed.
    NotProcessed,
    /// A record took effect twice or never, although offsets were stored or committed atomically
    /// with the results.
    NotExactlyOnce,
    /// A consumer failed permanently.
    ConsumerFailed,
    /// A reader at `read_committed` was given a record of a transaction that was open or aborted; a
    /// record that was rejected is in the log.
    AbortedRead,
    /// A transaction is in the log in part.
    TornTransaction,
    /// A reader was given an offset that it had already passed.
    PollWentBack,
    /// A reader went past a record that another one was given.
    PollSkipped,
    /// Two clients disagree on the record at an offset, or on a record's offset.
    InconsistentOffsets,
    /// A client continued although a successor had taken its transactional id.
    NotFenced,
    /// A transaction is still open after its client died and its timeout expired.
    Hanging,
    /// A client with a transactional id failed permanently, or stalled, without a reason.
    ProducerFailed,
    /// A record is in the log, and a reader was never given it.
    Unseen,
    /// An end offset is below one returned earlier, or below an acknowledged or consumed record
    /// with no election to explain it.
    EndWentBack,
    /// A group's committed offset is below one that was acknowledged or fetched earlier.
    CommitLost,
    /// A record precedes one that was acknowledged or read before it was sent.
    Cycle,
    /// The files of a partition's replicas hold different batches.
    ReplicasDiffer,
    /// A restored state store differs from the model.
    WrongState,
    /// A scenario that the run must cover never occurred.
    NotTested,
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotAcknowledged => "not acknowledged",
            Self::Lost => "lost",
            Self::Duplicate => "duplicate",
            Self::OutOfOrder => "out of order",
            Self::KeyMoved => "key in two partitions",
            Self::Stranger => "stranger",
            Self::WrongDelivery => "wrong delivery",
            Self::Skipped => "skipped",
            Self::NotProcessed => "not processed",
            Self::NotExactlyOnce => "not exactly once",
            Self::ConsumerFailed => "consumer failed",
            Self::AbortedRead => "aborted read",
            Self::TornTransaction => "torn transaction",
            Self::PollWentBack => "poll went back",
            Self::PollSkipped => "poll skipped",
            Self::InconsistentOffsets => "inconsistent offsets",
            Self::NotFenced => "not fenced",
            Self::Hanging => "hanging transaction",
            Self::ProducerFailed => "producer failed",
            Self::Unseen => "unseen",
            Self::EndWentBack => "end went back",
            Self::CommitLost => "commit lost",
            Self::Cycle => "cycle",
            Self::ReplicasDiffer => "replicas differ",
            Self::WrongState => "wrong state",
            Self::NotTested => "not tested",
        })
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Faults {
    pub(crate) counts: BTreeMap<FaultKind, u64>,
    /// The first ones, as sentences.
    pub(crate) told: Vec<String>,
}

impl Faults {
    pub(crate) fn note(&mut self, kind: FaultKind, what: impl FnOnce() -> String) {
        let count = self.counts.entry(kind).or_default();
        *count += 1;
        if *count <= REPORTED_PER_KIND {
            self.told.push(format!("{kind}: {}", what()));
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.counts.is_empty()
    }

    pub(crate) fn add(&mut self, other: Self) {
        for (kind, count) in other.counts {
            *self.counts.entry(kind).or_default() += count;
        }
        self.told.extend(other.told);
    }

    /// An error produces no report, so this adds to it the faults that were found before.
    pub(crate) fn added_to(&self, error: Error) -> Error {
        match self.is_empty() {
            true => error,
            false => anyhow!("{error:#}\nUntil then:\n{self}"),
        }
    }
}

/// The end of a report.
impl fmt::Display for Faults {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "FAULTS")?;
        for (kind, count) in &self.counts {
            writeln!(out, "  {count} x {kind}")?;
        }
        self.told.iter().try_for_each(|it| writeln!(out, "  {it}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_are_reported_and_all_are_counted() {
        let mut faults = Faults::default();
        for number in 0..20 {
            faults.note(FaultKind::Lost, || format!("record {number}"));
        }
        assert_eq!(faults.counts[&FaultKind::Lost], 20);
        assert_eq!(faults.told.len(), 5);
        assert_eq!(faults.told[0], "lost: record 0");
    }
}
