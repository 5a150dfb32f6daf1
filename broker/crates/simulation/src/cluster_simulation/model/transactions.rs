//! Checks atomicity: a transaction has the same outcome in all partitions, for all consumers, and
//! for its producer.

use corelog_metadata::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use corelog_protocol::TransactionOutcome;

use super::{FetchedRecord, Model, PartitionId, TransactionStatus, ensure};

/// The number of a transaction, which is also the offset that it commits for its group.
pub(crate) type Transaction = usize;

#[derive(Default)]
pub(crate) struct Transactions(Vec<Attempt>);

#[derive(Default, Debug)]
struct Attempt {
    is_commit_sent: bool,
    /// The first outcome seen by the producer or a consumer.
    outcome: Option<TransactionOutcome>,
}

impl Transactions {
    pub(crate) fn begin(&mut self) -> Transaction {
        self.0.push(Attempt::default());
        self.0.len() - 1
    }

    pub(super) fn is_committed(&self, transaction: Transaction) -> bool {
        self.0[transaction].outcome == Some(TransactionOutcome::Commit)
    }

    pub(crate) fn commit_sent(&mut self, transaction: Transaction) {
        self.0[transaction].is_commit_sent = true;
    }
}

impl Model {
    /// Whether transaction state was lost, so that transactions may hang forever.
    pub(crate) fn has_lost_a_coordinator(&self) -> bool {
        self.has_lost_some_of(TRANSACTIONS_TOPIC)
    }

    /// Whether the partition may be missing a transaction marker.
    pub(crate) fn may_hang(&self, partition_id: PartitionId) -> bool {
        self.has_lost_a_coordinator() || self.may_have_lost_anything(partition_id)
    }

    /// Checks an outcome that was returned to the producer or seen in a partition.
    pub(crate) fn ended(
        &mut self,
        number: Transaction,
        outcome: TransactionOutcome,
    ) -> Result<(), String> {
        let may_be_torn = self.has_lost_a_coordinator();
        let attempt = &mut self.transactions.0[number];
        let is_whole = *attempt.outcome.get_or_insert(outcome) == outcome;
        ensure!(
            is_whole && (attempt.is_commit_sent || outcome == TransactionOutcome::Abort)
                || may_be_torn,
            "transaction {number} is not whole: {attempt:?}, and then {outcome:?}"
        );
        Ok(())
    }

    pub(super) fn check_transaction_status(
        &mut self,
        record: &FetchedRecord,
    ) -> Result<(), String> {
        match (self.records.sent[record.value].transaction, record.status) {
            (None, TransactionStatus::Plain) | (Some(_), TransactionStatus::Open) => Ok(()),
            (Some(_), TransactionStatus::Ended(_)) if self.may_hang(record.partition_id) => Ok(()),
            (Some(number), TransactionStatus::Ended(outcome)) => {
                self.ended(number, outcome).map_err(|why| {
                    format!(
                        "{why}: {} holds {record:?}",
                        self.name_of(record.partition_id)
                    )
                })
            }
            (transaction, _) => Err(format!("{record:?} is of {transaction:?}")),
        }
    }

    /// Checks the final contents of all partitions, and that the group's offset is that of the last
    /// committed transaction.
    pub(crate) fn check_transactions(
        &mut self,
        stored: &[FetchedRecord],
        offset: Option<i64>,
    ) -> Result<(), String> {
        stored
            .iter()
            .try_for_each(|record| self.check_transaction_status(record))?;
        let attempts = &self.transactions.0;
        let last = (attempts.iter()).rposition(|it| it.outcome == Some(TransactionOutcome::Commit));
        let found = offset.map(|offset| offset as Transaction);
        let may_be_committed = |it: Transaction| {
            attempts[it].is_commit_sent && attempts[it].outcome != Some(TransactionOutcome::Abort)
        };
        ensure!(
            found.is_none_or(may_be_committed) && found >= last
                || self.has_lost_a_coordinator()
                || self.has_lost_some_of(OFFSETS_TOPIC),
            "the group has the offset of transaction {found:?}, and the last committed one is {last:?}"
        );
        Ok(())
    }
}
