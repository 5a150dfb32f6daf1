//! Producer transactions, following KIP-890: partitions are added implicitly, and every commit or
//! abort bumps the epoch.
//!
//! `state` is the state machine, `ending` drives commit and abort, and `requests` talks to the
//! coordinators. There is no background task: the next call resumes a cancelled one.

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
    /// Begins a transaction. Records that this producer and its clones send become visible to
    /// `read_committed` consumers atomically after [`commit`](Self::commit), or never. Sends no
    /// request: `transaction.timeout.ms` starts with the first batch.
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
    /// The producer has no `transactional.id`, is fenced or closed, or its previous transaction has
    /// not ended.
    pub fn begin(&self) -> Result<(), TransactionError> {
        self.transactions()?.1.begin()
    }

    /// Adds a group's offsets to the transaction, like Kafka's `sendOffsetsToTransaction`. They
    /// take effect only if the transaction commits. [`commit`](Self::commit) sends them
    /// concurrently with the last records. A later call replaces the offsets of the partitions that
    /// it includes.
    ///
    /// Call this after the transaction's last poll. `commit` then fails if one of the partitions
    /// has moved to another member, which reprocesses the records.
    ///
    /// # Errors
    /// No transaction is open, or it has failed. The consumer uses auto-commit or
    /// `read_uncommitted`.
    pub fn commit_offsets(&self, offsets: GroupOffsets) -> Result<(), TransactionError> {
        let (_, transactions) = self.transactions()?;
        match offsets.lacking_setting() {
            Some(wanted) => Err(TransactionError::UnfitConsumer { wanted }),
            None => transactions.add_offsets(offsets),
        }
    }

    /// Flushes the transaction's records and commits. If any record fails, nothing is committed. A
    /// record that `send` rejected is not part of the transaction.
    ///
    /// On return the commit is durable; consumers see it shortly afterwards. Each step is retried
    /// across reconnects and broker restarts, for up to `delivery.timeout.ms`. If the call is
    /// cancelled, the next `commit` resumes it.
    ///
    /// # Errors
    /// [`TransactionError::remedy`] tells whether to retry, [`abort`](Self::abort) or give up.
    pub async fn commit(&self) -> Result<(), TransactionError> {
        let (shared, transactions) = self.transactions()?;
        ending::commit(shared, transactions).await
    }

    /// Aborts the transaction, if any. Unsent records are dropped, and their deliveries fail. The
    /// producer can then [`begin`](Self::begin) again; the consumer that supplied the input must
    /// [`rewind`](crate::GroupConsumer::rewind).
    ///
    /// If the call is cancelled, the next `abort` resumes it. A `commit` that was cancelled or
    /// timed out after contacting the coordinator cannot be undone: `abort` completes it and
    /// returns `AlreadyCommitted`.
    ///
    /// # Errors
    /// [`TransactionError::remedy`] tells whether to retry, continue or give up.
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
