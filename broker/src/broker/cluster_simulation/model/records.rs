//! Every record that was sent, and the transactions that some belong to.

use std::collections::BTreeMap;

use corelog_protocol::{Durability, LeaderEpoch, Offset, TransactionOutcome};

use super::{Life, Model, Place, ensure};
use crate::metadata::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};

/// The number of a record, which is also its content.
pub(crate) type Value = usize;
/// The number of a transaction, which is also the offset that it commits for its group.
pub(crate) type Transaction = usize;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Ack {
    pub(crate) offset: Offset,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) durability: Durability,
    pub(crate) by: Life,
}

/// A record as a fetch has brought it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stored {
    pub(crate) place: Place,
    pub(crate) offset: Offset,
    pub(crate) value: Value,
    pub(crate) fate: Fate,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fate {
    /// It belongs to no transaction.
    Plain,
    Open,
    Ended(TransactionOutcome),
}

struct Sent {
    place: Place,
    transaction: Option<Transaction>,
    ack: Option<Ack>,
}

#[derive(Debug)]
struct Attempt {
    group: String,
    is_commit_sent: bool,
    told: Option<TransactionOutcome>,
}

#[derive(Default)]
pub(crate) struct Records {
    sent: Vec<Sent>,
    transactions: Vec<Attempt>,
}

impl Records {
    pub(crate) fn send(&mut self, place: Place, transaction: Option<Transaction>) -> Value {
        let ack = None;
        self.sent.push(Sent {
            place,
            transaction,
            ack,
        });
        self.sent.len() - 1
    }

    pub(crate) fn begin(&mut self, group: &str) -> Transaction {
        self.transactions.push(Attempt {
            group: group.to_owned(),
            is_commit_sent: false,
            told: None,
        });
        self.transactions.len() - 1
    }

    pub(crate) fn commit_sent(&mut self, transaction: Transaction) {
        self.transactions[transaction].is_commit_sent = true;
    }

    pub(crate) fn told(&mut self, transaction: Transaction, outcome: TransactionOutcome) {
        self.transactions[transaction].told = Some(outcome);
    }
}

impl Model {
    pub(crate) fn acknowledged(&mut self, value: Value, ack: Ack) {
        self.count("records acknowledged");
        self.records.sent[value].ack = Some(ack);
    }

    /// It was acknowledged, and nothing has happened that its loss could be put down to.
    pub(crate) fn must_stand(&self, value: Value) -> bool {
        let sent = &self.records.sent[value];
        sent.ack.is_some_and(|ack| {
            let is_flushed = sent.transaction.is_some() || self.lives.keep(ack.by, ack.durability);
            is_flushed && !self.metadata.is_gone(sent.place, ack.by.node, ack.epoch)
        })
    }

    /// Transactions may stay open for ever, since nobody knows of them any more.
    pub(crate) fn has_lost_a_coordinator(&self) -> bool {
        self.metadata.has_lost_some_of(TRANSACTIONS_TOPIC)
    }

    /// Judges all that the partitions hold at the end, and the offsets that the transactions' groups have.
    pub(crate) fn check_records(
        &mut self,
        stored: &[Stored],
        offsets: &BTreeMap<String, Option<i64>>,
    ) -> Result<(), String> {
        let mut found: BTreeMap<Value, &Stored> = BTreeMap::new();
        for record in stored {
            let (value, name) = (record.value, || self.metadata.name_of(record.place));
            let sent = self.records.sent.get(value);
            ensure!(
                sent.is_some_and(|it| it.place == record.place),
                "{} holds {record:?}, which nobody sent there",
                name()
            );
            let before = found.insert(value, record);
            ensure!(
                before.is_none(),
                "{} holds a record twice: {before:?} and {record:?}",
                name()
            );
        }
        for value in 0..self.records.sent.len() {
            let Sent {
                place,
                ack: Some(ack),
                ..
            } = self.records.sent[value]
            else {
                continue;
            };
            let offset = found.get(&value).map(|it| it.offset);
            if offset != Some(ack.offset) {
                ensure!(
                    !self.must_stand(value),
                    "an acknowledged record of {} is lost: {value}, {ack:?}, is at {offset:?}",
                    self.metadata.name_of(place)
                );
                match self.metadata.is_gone(place, ack.by.node, ack.epoch) {
                    true => self.count("records gone with their topic or disk"),
                    false => self.count("records lost as allowed"),
                }
            }
        }
        let outcomes = self.check_transactions(stored)?;
        (offsets.iter())
            .try_for_each(|(group, offset)| self.check_offset(group, *offset, &outcomes))
    }

    /// Each has ended the same way in all partitions, and as its producer was told. Returns how, where that shows.
    fn check_transactions(
        &self,
        stored: &[Stored],
    ) -> Result<Vec<Option<TransactionOutcome>>, String> {
        let attempts = &self.records.transactions;
        let mut outcomes: Vec<_> = attempts.iter().map(|it| it.told).collect();
        for record in stored {
            let (number, outcome) = match (self.records.sent[record.value].transaction, record.fate)
            {
                (None, Fate::Plain) => continue,
                (Some(_), Fate::Open) if self.has_lost_a_coordinator() => continue,
                (Some(number), Fate::Ended(outcome)) => (number, outcome),
                (transaction, _) => return Err(format!("{record:?} is of {transaction:?}")),
            };
            let attempt = &attempts[number];
            ensure!(
                *outcomes[number].get_or_insert(outcome) == outcome
                    && (attempt.is_commit_sent || outcome == TransactionOutcome::Abort),
                "transaction {number} is not whole: {attempt:?}, but {} holds {record:?}",
                self.metadata.name_of(record.place)
            );
        }
        Ok(outcomes)
    }

    /// A group's offset is that of its last transaction that was committed.
    fn check_offset(
        &self,
        group: &str,
        found: Option<i64>,
        outcomes: &[Option<TransactionOutcome>],
    ) -> Result<(), String> {
        let attempts = &self.records.transactions;
        let committed = Some(TransactionOutcome::Commit);
        let last = (0..attempts.len())
            .rfind(|it| attempts[*it].group == group && outcomes[*it] == committed);
        let found = found.map(|offset| offset as Transaction);
        let may_be_committed = |it: Transaction| {
            attempts[it].is_commit_sent && outcomes[it] != Some(TransactionOutcome::Abort)
        };
        let may_be_behind =
            || self.has_lost_a_coordinator() || self.metadata.has_lost_some_of(OFFSETS_TOPIC);
        ensure!(
            found.is_none_or(may_be_committed) && (found >= last || may_be_behind()),
            "group {group} has the offset of transaction {found:?}, and its last committed one is {last:?}"
        );
        Ok(())
    }
}
