//! The reference model for transactions. It checks that:
//!
//! - a transaction has one outcome for all observers, and commits only if its producer asked;
//! - a record has one partition and offset, and no `read_committed` consumer skips a committed one;
//! - last stable offsets and committed group offsets never decrease;
//! - at the end, every committed transaction is complete, and each input has exactly one output.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use corelog_protocol::TransactionOutcome;

use super::super::model::{Counts, ProcessRun};
use super::workload::{PartitionId, Topic};

pub(super) type TransactionNumber = usize;
/// A record of `input`: its partition and its offset.
pub(super) type Input = (i32, i64);
/// Each partition's records under `read_committed`.
pub(super) type CommittedRecords = BTreeMap<PartitionId, Vec<(i64, Value)>>;

/// A record's payload: its transaction, and its index in that transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Value {
    pub(super) transaction: TransactionNumber,
    index: usize,
}

impl Value {
    pub(super) fn encode(self, padding: usize) -> Vec<u8> {
        let mut bytes = [self.transaction, self.index]
            .map(|it| (it as u32).to_le_bytes())
            .concat();
        bytes.resize(bytes.len() + padding, 0);
        bytes
    }

    pub(super) fn decode(bytes: &[u8]) -> Self {
        let number = |at: usize| u32::from_le_bytes(*bytes[at..].first_chunk().unwrap()) as usize;
        Self {
            transaction: number(0),
            index: number(4),
        }
    }
}

#[derive(Debug, Default)]
struct Transaction {
    records: Vec<Record>,
    is_commit_sent: bool,
    /// The outcome and its first observer.
    outcome: Option<(TransactionOutcome, String)>,
}

#[derive(Debug)]
struct Record {
    partition_id: PartitionId,
    key: u8,
    /// The input that this record was derived from.
    input: Option<Input>,
    /// Set once acknowledged.
    offset: Option<i64>,
}

#[derive(Debug, Default)]
pub(super) struct Model {
    transactions: Vec<Transaction>,
    /// The highest last stable offset observed, and the broker process that reported it.
    stable: BTreeMap<PartitionId, (i64, ProcessRun)>,
    group_offsets: BTreeMap<i32, i64>,
    /// How many committed records readers found between two offsets.
    spans: Vec<(PartitionId, Range<i64>, usize)>,
    /// The first violation.
    fault: Option<String>,
    /// Commits whose outcome the producer never learnt.
    commits_in_doubt: u64,
}

impl Model {
    pub(super) fn fail(&mut self, fault: String) {
        self.fault.get_or_insert(fault);
    }

    pub(super) fn fault(&self) -> Result<(), String> {
        self.fault.clone().map_or(Ok(()), Err)
    }

    pub(super) fn describe_offsets(&self) -> String {
        format!("stable {:?}, group {:?}", self.stable, self.group_offsets)
    }

    pub(super) fn begin(&mut self) -> TransactionNumber {
        self.transactions.push(Transaction::default());
        self.transactions.len() - 1
    }

    pub(super) fn write(
        &mut self,
        transaction: TransactionNumber,
        partition_id: PartitionId,
        key: u8,
        input: Option<Input>,
    ) -> Value {
        let records = &mut self.transactions[transaction].records;
        records.push(Record {
            partition_id,
            key,
            input,
            offset: None,
        });
        Value {
            transaction,
            index: records.len() - 1,
        }
    }

    fn record(&self, value: Value) -> &Record {
        &self.transactions[value.transaction].records[value.index]
    }

    pub(super) fn acknowledged(&mut self, value: Value, offset: i64) {
        self.transactions[value.transaction].records[value.index].offset = Some(offset);
    }

    pub(super) fn commit_sent(&mut self, transaction: TransactionNumber) {
        self.transactions[transaction].is_commit_sent = true;
        self.commits_in_doubt += 1;
    }

    /// Records the outcome that the producer received.
    pub(super) fn end_acknowledged(
        &mut self,
        transaction: TransactionNumber,
        outcome: TransactionOutcome,
    ) {
        self.commits_in_doubt -= u64::from(self.transactions[transaction].is_commit_sent);
        self.observed(transaction, outcome, || "its producer".to_owned());
    }

    pub(super) fn observed(
        &mut self,
        number: TransactionNumber,
        outcome: TransactionOutcome,
        by: impl Fn() -> String,
    ) {
        let transaction = &mut self.transactions[number];
        let fault = match transaction.outcome.get_or_insert_with(|| (outcome, by())) {
            (first, first_by) if *first != outcome => format!("{first} by {first_by}"),
            _ if outcome == TransactionOutcome::Commit && !transaction.is_commit_sent => {
                "nobody has asked for it".to_owned()
            }
            _ => return,
        };
        self.fail(format!(
            "transaction {number}: {outcome} by {}, and {fault}",
            by()
        ));
    }

    pub(super) fn observe_record(&mut self, value: Value, partition_id: PartitionId, offset: i64) {
        let record = self.record(value);
        if record.partition_id != partition_id || record.offset.is_some_and(|it| it != offset) {
            self.fail(format!(
                "{value:?} is in {partition_id:?} at {offset}: {record:?}"
            ));
        }
    }

    pub(super) fn observe_range(
        &mut self,
        partition_id: PartitionId,
        offsets: Range<i64>,
        records: usize,
    ) {
        self.spans.push((partition_id, offsets, records));
    }

    /// A lower bound on the last stable offset. For `output` it resets on restart, because
    /// non-transactional records may be lost.
    pub(super) fn stable(&self, partition_id: PartitionId, process_run: ProcessRun) -> i64 {
        let known = self.stable.get(&partition_id);
        let known =
            known.filter(|(_, then)| partition_id.0 != Topic::Output || *then == process_run);
        known.map_or(0, |(stable, _)| *stable)
    }

    /// `least` was the lower bound when the request was sent, during the run `sent_in`.
    pub(super) fn observe_stable_offset(
        &mut self,
        partition_id: PartitionId,
        stable: i64,
        least: i64,
        sent_in: ProcessRun,
        process_run: ProcessRun,
    ) {
        if stable < least && (partition_id.0 != Topic::Output || sent_in == process_run) {
            self.fail(format!(
                "the last stable offset of {partition_id:?} went back from {least} to {stable}"
            ));
        }
        if sent_in == process_run {
            self.stable.insert(
                partition_id,
                (
                    stable.max(self.stable(partition_id, process_run)),
                    process_run,
                ),
            );
        }
    }

    pub(super) fn group_offset(&self, partition: i32) -> i64 {
        self.group_offsets.get(&partition).copied().unwrap_or(0)
    }

    /// `least` was the known offset when the request was sent.
    pub(super) fn observe_group_offset(&mut self, partition: i32, offset: i64, least: i64) {
        if offset < least {
            self.fail(format!(
                "the group went back in partition {partition} from {least} to {offset}"
            ));
        }
        let known = self.group_offsets.entry(partition).or_default();
        *known = offset.max(*known);
    }

    pub(super) fn check_final_state(
        &mut self,
        everything: &CommittedRecords,
    ) -> Result<Counts, String> {
        self.fault()?;
        for (partition_id, offsets, observed) in &self.spans {
            let below = |end| everything[partition_id].partition_point(|(offset, _)| *offset < end);
            let held = below(offsets.end) - below(offsets.start);
            if held != *observed {
                return Err(format!(
                    "{partition_id:?} holds {held} records at {offsets:?}, and showed {observed}"
                ));
            }
        }
        let (mut committed, mut aborted, mut compacted_away) = (0_u64, 0_u64, 0_u64);
        let found: BTreeSet<Value> = everything
            .values()
            .flatten()
            .map(|(_, value)| *value)
            .collect();
        // Compaction only has to keep the last committed record of each key.
        let mut last: BTreeMap<(PartitionId, u8), (Option<i64>, Value)> = BTreeMap::new();
        for (number, transaction) in self.transactions.iter().enumerate() {
            if !matches!(transaction.outcome, Some((TransactionOutcome::Commit, _))) {
                aborted += u64::from(transaction.outcome.is_some());
                continue;
            }
            committed += 1;
            for (index, record) in transaction.records.iter().enumerate() {
                let value = Value {
                    transaction: number,
                    index,
                };
                if record.partition_id.0 == Topic::Table {
                    compacted_away += u64::from(!found.contains(&value));
                    let known = last
                        .entry((record.partition_id, record.key))
                        .or_insert((None, value));
                    *known = (record.offset, value).max(*known);
                } else if !found.contains(&value) {
                    return Err(format!("{value:?} is committed and missing: {record:?}"));
                }
            }
        }
        if let Some((key, (_, value))) = last.iter().find(|(_, (_, value))| !found.contains(value))
        {
            return Err(format!("{value:?} is the last of {key:?} and missing"));
        }

        let of = |topic| {
            everything
                .iter()
                .filter(move |(partition_id, _)| partition_id.0 == topic)
        };
        let inputs = of(Topic::Input).flat_map(|(partition_id, records)| {
            records.iter().map(|(offset, _)| (partition_id.1, *offset))
        });
        let outputs = of(Topic::Output).flat_map(|(_, records)| records);
        let mut outputs: Vec<Input> = outputs
            .map(|(_, value)| self.record(*value).input.unwrap())
            .collect();
        outputs.sort_unstable();
        let inputs: Vec<Input> = inputs.collect();
        if inputs != outputs {
            return Err(format!(
                "the inputs are {inputs:?}, and the outputs are of {outputs:?}"
            ));
        }
        let totals = [
            ("commits without a response", self.commits_in_doubt),
            ("outputs", outputs.len() as u64),
            ("records compacted away", compacted_away),
            ("transactions aborted", aborted),
            ("transactions committed", committed),
        ];
        Ok(totals.into_iter().filter(|(_, count)| *count > 0).collect())
    }
}
