//! Transactional offset commits and markers in the group coordinator.
//!
//! They are processed last in each iteration and appended after its main batch, each as its own
//! batch. The records of a key thus reach the log in processing order, and all producers share one
//! fsync. A marker takes effect once it is committed. A rejected marker has changed nothing, unless
//! the error is NOT_ENOUGH_REPLICAS_AFTER_APPEND.

use std::collections::BTreeSet;
use std::future::Future;

use bytes::Bytes;
use corelog_coordinator::group::coordinator::{Coordinator, Response};
use corelog_protocol::kafka::GroupRecord;
use corelog_protocol::record::coordinator_batch;
use corelog_protocol::{ErrorCode, ProducerId, TransactionOutcome};
use corelog_replica::partition::SubmittedProduce;
use corelog_runtime::now;
use corelog_types::{
    ApiError, Marker, ProducerIdAndEpoch, TransactionVersion, TransactionalProducer,
};

use super::CoordinatorContext;
use super::request::Reply;
use crate::coordination::coordinator_log::{Batch, append_of, encode_error, not_recorded};

/// The current iteration's transactional offsets and markers, in order.
pub(super) struct TransactionAppends {
    batch: Batch,
    steps: Vec<TransactionAppend>,
    /// The producers that have a marker in `steps`.
    ending: BTreeSet<ProducerId>,
}

enum TransactionAppend {
    Offsets(Bytes, Reply<Response>),
    Marker(Marker, Reply<()>),
}

/// An iteration's submitted transactional appends.
pub(super) struct InFlightAppends(Vec<(TransactionAppend, SubmittedProduce)>);

impl TransactionAppends {
    pub(super) fn new() -> Self {
        Self {
            batch: Batch::new(),
            steps: Vec::new(),
            ending: BTreeSet::new(),
        }
    }

    /// Checks that offsets may join the producer's transaction. It was verified before the request
    /// was queued, but a marker may have been processed since.
    pub(super) fn admit(
        &self,
        producer: ProducerIdAndEpoch,
        txn_producer: &TransactionalProducer,
        context: &CoordinatorContext,
    ) -> Result<(), ApiError> {
        if self.ending.contains(&producer.id) || !context.partition.is_verified(producer) {
            // The retry is verified again, and gets the transaction coordinator's result.
            return Err(ApiError::new(
                ErrorCode::CoordinatorLoadInProgress,
                format!("a transaction of {producer} has just ended: try again"),
            ));
        }
        match txn_producer.transaction_version {
            TransactionVersion::V1 => {
                let mut connections = context.connections.borrow_mut();
                connections.admit(producer, txn_producer.accepted_at, now())
            }
            TransactionVersion::V2 => Ok(()),
        }
    }

    /// Adds one commit's records, of which there must be at least one. After an error the state
    /// machine is ahead of the log.
    pub(super) fn add_offsets(
        &mut self,
        producer: ProducerIdAndEpoch,
        records: &[GroupRecord],
        reply: Reply<Response>,
    ) -> Result<(), ApiError> {
        assert!(!records.is_empty(), "a commit has at least one record");
        for record in records {
            let (key, value) = record.encode().map_err(encode_error)?;
            self.batch.add(&key, value.as_deref())?;
        }
        let batch = self.batch.take().expect("there was a record");
        let batch = coordinator_batch(&batch, producer.id, producer.epoch);
        self.steps.push(TransactionAppend::Offsets(batch, reply));
        Ok(())
    }

    pub(super) fn add_marker(
        &mut self,
        marker: Marker,
        reply: Reply<()>,
        machine: &Coordinator,
        context: &CoordinatorContext,
    ) {
        // The transaction's offsets may still be in flight, and the next one has the same epoch.
        if marker.outcome == TransactionOutcome::Abort
            && marker.epoch_after == marker.producer.epoch
            && !machine.has_offsets_of(marker.producer)
        {
            let mut connections = context.connections.borrow_mut();
            connections.fence_older_connections(marker.producer, now());
        }
        self.ending.insert(marker.producer.id);
        self.steps.push(TransactionAppend::Marker(marker, reply));
    }

    /// Submits the appends to the partition, in order.
    pub(super) fn submit(&mut self, context: &CoordinatorContext) -> InFlightAppends {
        self.ending.clear();
        let partition = &context.partition;
        let steps = self.steps.drain(..).map(|step| {
            let append = match &step {
                TransactionAppend::Offsets(batch, _) => {
                    let append = append_of(context.id, Some(context.epoch), batch.clone());
                    partition.produce_as_coordinator(append)
                }
                TransactionAppend::Marker(marker, _) => partition.end_transaction(*marker),
            };
            (step, append)
        });
        InFlightAppends(steps.collect())
    }

    /// Fails the requests that were not submitted.
    pub(super) fn reject(self, rejection: &ApiError) {
        for step in self.steps {
            match step {
                TransactionAppend::Offsets(_, reply) => drop(reply.send(Err(rejection.clone()))),
                TransactionAppend::Marker(_, reply) => drop(reply.send(Err(rejection.clone()))),
            }
        }
    }
}

impl InFlightAppends {
    /// Waits for the main batch, then for each append, and responds to it. Nothing is in flight
    /// afterwards, even on error. An error means that the state machine no longer matches the log.
    pub(super) async fn finish(
        self,
        batch: impl Future<Output = Result<(), ApiError>>,
        machine: &mut Coordinator,
    ) -> Result<(), ApiError> {
        let mut recorded = batch.await;
        for (step, append) in self.0 {
            let appended = append.await.result.map(drop);
            match step {
                TransactionAppend::Offsets(_, reply) => {
                    recorded = recorded.and(appended);
                    let response = recorded.as_ref().map(|()| Response::OffsetsCommitted);
                    let _ = reply.send(response.map_err(not_recorded));
                }
                TransactionAppend::Marker(marker, reply) => {
                    match &appended {
                        Ok(()) => machine.end_transaction(&marker),
                        Err(it) if it.code == ErrorCode::NotEnoughReplicasAfterAppend => {
                            recorded = recorded.and(Err(it.clone()));
                        }
                        Err(_) => {}
                    }
                    let _ = reply.send(appended);
                }
            }
        }
        recorded
    }
}
