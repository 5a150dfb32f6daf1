//! Aborts hanging transactions: those that are open in a partition but unknown to every
//! coordinator.
//!
//! Verification normally prevents them. They can remain after a coordinator's records were lost or
//! a partition was restored from a backup. Each blocks all read_committed consumers of its
//! partition.
//!
//! No coordinator knows the open transactions of a mirror either. Its leader protects them.

use std::time::Duration;

use corelog_coordinator::transaction::TransactionSummary;
use corelog_protocol::{ErrorCode, Offset, TransactionOutcome, TransactionState};
use corelog_replica::partition::{Partition, ReadFrom};
use corelog_runtime::expiry_millis;
use corelog_types::{ApiError, Marker, ProducerIdAndEpoch, TopicPartition};
use futures_util::future::LocalBoxFuture;

use super::TransactionListing;
use super::calls::CoordinatorOperation;
use crate::routing::router::Router;

/// Time beyond the maximum transaction timeout before a transaction is suspected, as for Kafka's
/// late transactions.
const GRACE_PERIOD: Duration = Duration::from_secs(5 * 60);

impl Router {
    /// Aborts a producer's open transaction in a partition, at an operator's request. If its
    /// coordinator knows it, the whole transaction is aborted, to preserve atomicity.
    pub fn abort_transaction(
        &self,
        partition: TopicPartition,
        producer: ProducerIdAndEpoch,
    ) -> LocalBoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async move {
            let since = self.open_since(partition, producer).await?;
            let known = self.open_in(partition).await;
            match owner(&known, producer)? {
                None => self.abort_hanging(partition, producer, since).await,
                Some(owner) if owner.state == TransactionState::Ongoing => {
                    let id = owner.transactional_id.clone();
                    let abort = self.call_coordinator(id, producer, CoordinatorOperation::Abort);
                    match abort.await {
                        // The abort is decided, but its markers are slow. A retry would fail,
                        // because it would find no open transaction.
                        Err(error) if error.code == ErrorCode::ConcurrentTransactions => Ok(()),
                        done => done,
                    }
                }
                Some(owner) => Err(ApiError::new(
                    ErrorCode::ConcurrentTransactions,
                    format!(
                        "the transaction of {} is decided ({}), and its coordinator is writing the \
                     markers: there is nothing to abort",
                        owner.transactional_id, owner.state
                    ),
                )),
            }
        })
    }

    /// Aborts a partition's transactions that have been idle beyond the maximum timeout and that no
    /// coordinator knows.
    pub(crate) async fn abort_hanging_transactions(
        &self,
        id: TopicPartition,
        partition: &Partition,
    ) -> Result<(), ApiError> {
        let age = self.shard.coordinators.transactions().config.max_timeout + GRACE_PERIOD;
        let before_ms = expiry_millis().saturating_sub_unsigned(age.as_millis() as u64);
        let idle = partition.transactions_idle_since(before_ms);
        if idle.is_empty() {
            return Ok(());
        }
        let known = self.open_in(id).await;
        for (producer, since) in idle {
            if owner(&known, producer)?.is_none() {
                self.abort_hanging(id, producer, since).await?;
            }
        }
        Ok(())
    }

    /// Writes the abort marker. The transaction must have been seen open at offset `since` before
    /// the coordinators were queried, and be unknown to all of them.
    async fn abort_hanging(
        &self,
        partition: TopicPartition,
        producer: ProducerIdAndEpoch,
        since: Offset,
    ) -> Result<(), ApiError> {
        // Recheck: it may have ended normally meanwhile, and the next transaction may have the same
        // epoch.
        if self.open_since(partition, producer).await? != since {
            return Err(not_open(producer));
        }
        let marker = Marker {
            producer,
            epoch_after: producer.epoch,
            outcome: TransactionOutcome::Abort,
            coordinator_epoch: None,
            leader_epoch: None,
        };
        let shard = self.owner_of(partition);
        let written = self.write_txn_markers(shard, vec![(partition, marker)]);
        written.await.into_iter().collect::<Result<(), _>>()?;
        self.metrics().transactions_hanging_aborted.increment();
        let image = self.image();
        let topic = image.topic_by_id(partition.topic_id);
        tracing::warn!(
            partition = topic.map(|topic| topic.partition_dir_name(partition.partition)),
            "the transaction of {producer}, open since offset {since}, was hanging and is aborted"
        );
        Ok(())
    }

    async fn open_since(
        &self,
        partition: TopicPartition,
        producer: ProducerIdAndEpoch,
    ) -> Result<Offset, ApiError> {
        let described = self.describe_producers(ReadFrom::Leader, vec![Ok(partition)]);
        let producers = described.await.remove(0).result?;
        let known = producers.iter().find(|known| known.id == producer.id);
        match known.and_then(|known| Some((known.epoch, known.open_since?))) {
            Some((epoch, since)) if epoch == producer.epoch => Ok(since),
            Some((epoch, _)) => Err(ApiError::new(
                ErrorCode::InvalidProducerEpoch,
                format!(
                    "the open transaction of producer {} has epoch {epoch}, not {}",
                    producer.id, producer.epoch
                ),
            )),
            None => Err(not_open(producer)),
        }
    }
}

/// Finds the transactional id that owns the producer's open transaction. Returns `None` only if all
/// coordinators responded.
fn owner(
    known: &TransactionListing,
    producer: ProducerIdAndEpoch,
) -> Result<Option<&TransactionSummary>, ApiError> {
    let found = known.ids.iter().find(|it| match it.state {
        TransactionState::Ongoing => it.producer == producer,
        // Preparing the commit or abort may have bumped the epoch.
        _ => it.producer.id == producer.id,
    });
    match (found, &known.gap) {
        (None, Some(rejection)) => Err(rejection.clone()),
        _ => Ok(found),
    }
}

fn not_open(producer: ProducerIdAndEpoch) -> ApiError {
    ApiError::new(
        ErrorCode::InvalidTxnState,
        format!(
            "{producer} has no such transaction open in the partition: it has ended, or never \
             began"
        ),
    )
}
