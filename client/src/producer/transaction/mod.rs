//! A producer's transactions, in the protocol of KIP-890: partitions are not announced, and every end raises the epoch.
//!
//! `state` knows how far the transaction has come, `ending` takes it from there to its end, and `requests` talks to the
//! coordinators. No task works for them: a call that is dropped leaves a state from which the next call goes on.

mod ending;
mod requests;
mod state;

use std::sync::Arc;
use std::sync::atomic::Ordering;

pub(super) use state::Transactions;

use super::Producer;
use super::shared::Shared;
use crate::error::TransactionError;
use crate::group::GroupOffsets;

impl Producer {
    /// Begins a transaction. What this producer and its clones send from now on is seen by readers at
    /// `isolation.level=read_committed` as a whole after [`commit`](Self::commit), or never. It asks no broker:
    /// `transaction.timeout.ms` counts from the first batch.
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// use corelog_client::{ClientConfig, Producer, ProducerRecord};
    ///
    /// let config = ClientConfig::new()
    ///     .set("bootstrap.servers", "127.0.0.1:9190")
    ///     .set("transactional.id", "transfers-1");
    /// let producer = Producer::new(&config).await?;
    /// producer.begin()?;
    /// // Nobody needs to await the deliveries: `commit` does.
    /// drop(producer.send(ProducerRecord::to("debits").key("alice").value("10")).await?);
    /// drop(producer.send(ProducerRecord::to("credits").key("bob").value("10")).await?);
    /// producer.commit().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The producer has no `transactional.id`, is fenced or closed, or its last transaction has not ended.
    pub fn begin(&self) -> Result<(), TransactionError> {
        self.transactions()?.1.begin()
    }

    /// Makes a group's offsets a part of the transaction: the group goes on from them if the transaction commits, and only
    /// then. They travel with [`commit`](Self::commit), beside the last records. A later call replaces the offsets of the
    /// partitions that it names.
    ///
    /// Call it after the last poll whose records the transaction has processed. Then `commit` fails if one of those partitions
    /// has gone to another member, which processes the records again.
    ///
    /// # Errors
    /// No transaction is open, or it has failed. The consumer commits by itself or reads uncommitted records.
    pub fn commit_offsets(&self, offsets: GroupOffsets) -> Result<(), TransactionError> {
        let (_, transactions) = self.transactions()?;
        match offsets.lacking_setting() {
            Some(wanted) => Err(TransactionError::UnfitConsumer { wanted }),
            None => transactions.add_offsets(offsets),
        }
    }

    /// Sends what is buffered without lingering, waits until every record of the transaction is written, and commits. If
    /// one was not written, nothing is committed. A record that `send` refused was never a part of the transaction.
    ///
    /// When this returns, no crash takes the transaction back; readers see it a moment later. Each step is tried again
    /// through lost connections and restarts of the broker, for up to `delivery.timeout.ms`. If the call is dropped, the next
    /// `commit` goes on where it stood.
    ///
    /// # Errors
    /// [`TransactionError::remedy`] says whether to call it again, to [`abort`](Self::abort) and go on, or to give up.
    pub async fn commit(&self) -> Result<(), TransactionError> {
        let (shared, transactions) = self.transactions()?;
        ending::commit(shared, transactions).await
    }

    /// Aborts the transaction, if there is one. Records that were not sent yet are dropped, and their deliveries fail. The
    /// producer can [`begin`](Self::begin) again; a consumer whose records were processed has to
    /// [`rewind`](crate::GroupConsumer::rewind).
    ///
    /// If the call is dropped, the next `abort` goes on where it stood. A `commit` that was dropped or timed out after it had
    /// asked the coordinator cannot be taken back: `abort` completes it, and says so.
    ///
    /// # Errors
    /// [`TransactionError::remedy`] says whether to call it again, to go on, or to give up.
    pub async fn abort(&self) -> Result<(), TransactionError> {
        let (shared, transactions) = self.transactions()?;
        ending::abort(shared, transactions).await
    }

    /// Why the transaction cannot be committed, if that is known.
    pub(crate) fn transaction_failure(&self) -> Option<TransactionError> {
        self.handle.shared.transactions.as_ref()?.failure()
    }

    /// Keeps the open transaction from being committed.
    pub(crate) fn fail_transaction(&self, error: TransactionError) {
        if let Ok((shared, transactions)) = self.transactions() {
            transactions.fail(error, shared);
        }
    }

    /// Takes the transactional id over, if there is one.
    pub(super) async fn init_transactions(&self) -> Result<(), TransactionError> {
        let shared = &self.handle.shared;
        if let Some(transactions) = &shared.transactions {
            shared
                .identity
                .set(requests::init(shared, transactions).await?);
        }
        Ok(())
    }

    fn transactions(&self) -> Result<(&Arc<Shared>, &Transactions), TransactionError> {
        let shared = &self.handle.shared;
        if shared.closed.load(Ordering::Acquire) {
            return Err(TransactionError::Closed);
        }
        let transactions = shared.transactions.as_ref();
        Ok((
            shared,
            transactions.ok_or(TransactionError::NotTransactional)?,
        ))
    }
}
