//! What a turn does for transactions: their offsets and their markers.
//!
//! These are decided last in a turn, and go to the log behind the turn's batch, each in a batch of its own. So
//! the log has the records of one key in the order in which they were decided, and however many producers there
//! are, they wait for one flush. A marker takes effect when it is committed. One that is refused has changed
//! nothing, unless replicas went missing after its append.

use std::collections::BTreeSet;
use std::future::Future;

use bytes::Bytes;
use corelog_coordinator::group::coordinator::{Answer, Coordinator};
use corelog_protocol::kafka::GroupRecord;
use corelog_protocol::record::coordinator_batch;
use corelog_protocol::{ErrorCode, ProducerId, TransactionOutcome};
use corelog_replica::partition::SubmittedProduce;
use corelog_runtime::now;
use corelog_types::{Identity, Marker, Protocol, Refusal, Sender};

use super::Environment;
use super::request::Reply;
use crate::ledger::{Batch, append_of, not_recorded, unwritable};

/// The offsets and markers of the present turn, in order.
pub(super) struct Transactions {
    batch: Batch,
    steps: Vec<Step>,
    /// Those whose markers are among them.
    ending: BTreeSet<ProducerId>,
}

enum Step {
    Offsets(Bytes, Reply<Answer>),
    Marker(Marker, Reply<()>),
}

/// The steps of a turn, on their way to the disk.
pub(super) struct UnderWay(Vec<(Step, SubmittedProduce)>);

impl Transactions {
    pub(super) fn new() -> Self {
        Self {
            batch: Batch::new(),
            steps: Vec::new(),
            ending: BTreeSet::new(),
        }
    }

    /// Whether offsets may become a part of the producer's transaction. The partition was enlisted when they
    /// were put in line, but a marker may have been before them.
    pub(super) fn admit(
        &self,
        producer: Identity,
        sender: &Sender,
        environment: &Environment,
    ) -> Result<(), Refusal> {
        if self.ending.contains(&producer.id) || !environment.partition.is_enlisted(producer) {
            // The next try hears from the transaction's coordinator what has happened.
            return Err(Refusal::new(
                ErrorCode::CoordinatorLoadInProgress,
                format!("a transaction of {producer} has just ended: try again"),
            ));
        }
        match sender.protocol {
            Protocol::V1 => {
                let mut connections = environment.connections.borrow_mut();
                connections.admit(producer, sender.connected, now())
            }
            Protocol::V2 => Ok(()),
        }
    }

    /// Takes the records of one decision, at least one. After an error the machine knows more than the log.
    pub(super) fn add_offsets(
        &mut self,
        producer: Identity,
        records: &[GroupRecord],
        reply: Reply<Answer>,
    ) -> Result<(), Refusal> {
        for record in records {
            let (key, value) = record.encode().map_err(unwritable)?;
            self.batch.add(&key, value.as_deref())?;
        }
        let batch = self.batch.take().expect("there was a record");
        let batch = coordinator_batch(&batch, producer.id, producer.epoch);
        self.steps.push(Step::Offsets(batch, reply));
        Ok(())
    }

    pub(super) fn add_marker(
        &mut self,
        marker: Marker,
        reply: Reply<()>,
        machine: &Coordinator,
        environment: &Environment,
    ) {
        // Its offsets may still be on their way, and the next transaction has the same epoch.
        if marker.outcome == TransactionOutcome::Abort
            && marker.epoch_after == marker.producer.epoch
            && !machine.has_offsets_of(marker.producer)
        {
            let mut connections = environment.connections.borrow_mut();
            connections.outdate(marker.producer, now());
        }
        self.ending.insert(marker.producer.id);
        self.steps.push(Step::Marker(marker, reply));
    }

    /// Puts them in the partition's line.
    pub(super) fn submit(&mut self, environment: &Environment) -> UnderWay {
        self.ending.clear();
        let partition = &environment.partition;
        let steps = self.steps.drain(..).map(|step| {
            let append = match &step {
                Step::Offsets(batch, _) => {
                    let append = append_of(environment.id, Some(environment.epoch), batch.clone());
                    partition.produce_as_coordinator(append)
                }
                Step::Marker(marker, _) => partition.end_transaction(*marker),
            };
            (step, append)
        });
        UnderWay(steps.collect())
    }

    /// Sends away those whose steps were not submitted.
    pub(super) fn refuse(self, refusal: &Refusal) {
        for step in self.steps {
            match step {
                Step::Offsets(_, reply) => drop(reply.send(Err(refusal.clone()))),
                Step::Marker(_, reply) => drop(reply.send(Err(refusal.clone()))),
            }
        }
    }
}

impl UnderWay {
    /// Waits for the turn's batch, then for each step, and answers it. Nothing is under way afterwards, also
    /// after an error, which says that the machine knows more than the log.
    pub(super) async fn finish(
        self,
        batch: impl Future<Output = Result<(), Refusal>>,
        machine: &mut Coordinator,
    ) -> Result<(), Refusal> {
        let mut recorded = batch.await;
        for (step, append) in self.0 {
            let appended = append.await.result.map(drop);
            match step {
                Step::Offsets(_, reply) => {
                    recorded = recorded.and(appended);
                    let answer = recorded.as_ref().map(|()| Answer::OffsetsCommitted);
                    let _ = reply.send(answer.map_err(not_recorded));
                }
                Step::Marker(marker, reply) => {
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
