//! Plain, idempotent and transactional producers, and a client that deletes records. Their view of
//! the leader may be stale.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use corelog_protocol::record::{BatchBuilder, Header, ProducerStamp};
use corelog_protocol::{
    Acks, Compression, DeleteUntil, ErrorCode, Offset, ProducerEpoch, ProducerId, Sequence,
    Timestamp, TransactionOutcome,
};
use corelog_replica::partition::{
    Batches, DeleteRecordsCommand, Origin, ProduceCommand, ProduceOutcome, ProduceProtocol,
    TransactionContext,
};
use corelog_runtime::{now, unix_millis};
use corelog_types::{Marker, ProducerIdAndEpoch, TransactionVersion, TransactionalProducer};

use super::broker::BrokerProcess;
use super::model::{Coverage, Record};
use super::{Cluster, draw, one_in, pick, wait_up_to};
use crate::following::ID;

/// Produces without retries, at a random `acks`.
pub(super) async fn produce_plainly(cluster: &Cluster) {
    while !cluster.is_healing.get() {
        let records = cluster.generate_records(Kind::Plain);
        let acks = pick(&[Acks::None, Acks::Leader, Acks::Leader, Acks::All]);
        let outcome = attempt(cluster, batch_of(&records, None), acks, false).await;
        if let (Some(outcome), Acks::All) = (outcome, acks) {
            cluster.record_response(&records, &outcome);
        }
        wait_up_to(12).await;
    }
}

pub(super) async fn produce_idempotently(cluster: &Cluster) {
    let mut stamp = first_stamp(1, false);
    while !cluster.is_healing.get() {
        if !deliver(cluster, Kind::Idempotent, &mut stamp).await {
            stamp = first_stamp(stamp.id.get() + 1, false);
        }
        wait_up_to(12).await;
    }
}

/// Each transaction has a producer of its own, and is its own coordinator.
pub(super) async fn produce_in_transactions(cluster: &Cluster) {
    for id in (1000..).take_while(|_| !cluster.is_healing.get()) {
        let outcome = pick(&[TransactionOutcome::Commit, TransactionOutcome::Abort]);
        let mut stamp = first_stamp(id, true);
        for _ in 0..draw(1..3) {
            deliver(cluster, Kind::Transactional(outcome), &mut stamp).await;
        }
        let marker = Marker {
            producer: ProducerIdAndEpoch {
                id: stamp.id,
                epoch: stamp.epoch,
            },
            epoch_after: stamp.epoch,
            outcome,
            coordinator_epoch: None,
            leader_epoch: None,
        };
        let end = move |process: Rc<BrokerProcess>| process.partition.end_transaction(marker);
        while call(cluster, end).await.is_none_or(|it| it.result.is_err()) && !cluster.has_failed()
        {
            wait_up_to(10).await;
        }
        wait_up_to(30).await;
    }
}

pub(super) async fn delete_records(cluster: &Cluster) {
    while cluster.plan.deletes && !cluster.is_healing.get() {
        let delete = async |process: Rc<BrokerProcess>| {
            let end = process.partition.offsets().high_watermark.get();
            let below = Offset::new((end - draw(0..30) as i64).max(0));
            let command = DeleteRecordsCommand {
                topic_partition: ID,
                leader_epoch: None,
                until: DeleteUntil::Offset(below),
                deadline: now() + Duration::from_millis(30),
            };
            let outcome = process.partition.delete_records(command).await;
            outcome.result.ok().map(|()| below)
        };
        if let Some(below) = call(cluster, delete).await.flatten() {
            cluster.deleted(below);
        }
        wait_up_to(200).await;
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Plain,
    Idempotent,
    Transactional(TransactionOutcome),
}

/// Sends a batch until it is acknowledged. False if the leader has lost the one before, as it may after an
/// unclean election.
async fn deliver(cluster: &Cluster, kind: Kind, stamp: &mut ProducerStamp) -> bool {
    let records = cluster.generate_records(kind);
    let batch = batch_of(&records, Some(*stamp));
    let mut has_timed_out = false;
    while !cluster.has_failed() {
        if let Some(outcome) = attempt(cluster, batch.clone(), Acks::All, stamp.transactional).await
        {
            cluster.record_response(&records, &outcome);
            let leader_epoch = cluster.metadata.borrow().leader_epoch;
            let is_deposed = outcome
                .marks
                .is_some_and(|it| it.leader_epoch < leader_epoch);
            match outcome.error_code() {
                ErrorCode::None => break,
                ErrorCode::OutOfOrderSequenceNumber if cluster.plan.is_unclean => return false,
                // A stale leader lacks the batches that its successor accepted.
                ErrorCode::OutOfOrderSequenceNumber if is_deposed => {}
                ErrorCode::RequestTimedOut => has_timed_out = true,
                ErrorCode::NotLeaderOrFollower
                | ErrorCode::NotEnoughReplicas
                | ErrorCode::NotEnoughReplicasAfterAppend => {}
                _ => cluster.fail(format!("a producer received {:?}", outcome.result)),
            }
        }
        wait_up_to(10).await;
    }
    if has_timed_out {
        cluster.saw(Coverage::Retry);
    }
    stamp.base_sequence = stamp.base_sequence.advance(records.len() as i32);
    true
}

async fn attempt(
    cluster: &Cluster,
    batches: Bytes,
    acks: Acks,
    is_transactional: bool,
) -> Option<ProduceOutcome> {
    let produce = move |process: Rc<BrokerProcess>| {
        let command = ProduceCommand {
            topic_partition: ID,
            leader_epoch: None,
            acks,
            batches: Batches::from(batches),
            deadline: now() + Duration::from_millis(pick(&[10, 200])),
        };
        let txn_producer = TransactionalProducer {
            transactional_id: "id".try_into().unwrap(),
            transaction_version: TransactionVersion::V1,
            accepted_at: now(),
        };
        let verification_queue = Rc::clone(&process.verification_queue);
        let origin = match is_transactional {
            true => Origin::Transaction(Box::new(TransactionContext {
                txn_producer,
                verification_queue,
            })),
            false => Origin::Client,
        };
        process
            .partition
            .produce_batches(command, origin, ProduceProtocol::Native)
    };
    call(cluster, produce).await
}

/// Runs a request on the leader, a stale leader or a random broker. `None` if that broker is or
/// goes down.
async fn call<F: Future<Output: 'static> + 'static>(
    cluster: &Cluster,
    request: impl FnOnce(Rc<BrokerProcess>) -> F + 'static,
) -> Option<F::Output> {
    let (any, leader) = (cluster.any_broker(), cluster.metadata.borrow().leader);
    let claims_to_lead = cluster
        .process(any)
        .is_some_and(|it| it.partition.epoch_if_leader().is_some());
    let target = leader
        .filter(|_| !claims_to_lead && !one_in(20))
        .unwrap_or(any);
    let process = cluster.process(target)?;
    let machine = &cluster.broker(target).machine;
    machine.run(async move { request(process).await }).await
}

impl Cluster {
    /// Generates new records. Each key is reused for a while, so that compaction has work, and then
    /// retired, so that its tombstone can be dropped.
    fn generate_records(&self, kind: Kind) -> Vec<Record> {
        let record = |_| {
            let number = self.model.borrow_mut().next_number();
            Record {
                key: match kind {
                    Kind::Transactional(_) => format!("transaction {number}"),
                    _ => format!("key {}", number / 4 + draw(0..8)),
                },
                number,
                is_tombstone: self.plan.compacts && kind == Kind::Plain && one_in(3),
                is_idempotent: kind != Kind::Plain,
                is_aborted: kind == Kind::Transactional(TransactionOutcome::Abort),
            }
        };
        let records: Vec<Record> = (0..draw(1..4)).map(record).collect();
        self.model.borrow_mut().sent(&records);
        records
    }
}

fn first_stamp(id: i64, transactional: bool) -> ProducerStamp {
    ProducerStamp {
        id: ProducerId::new(id),
        epoch: ProducerEpoch::ZERO,
        base_sequence: Sequence::ZERO,
        transactional,
    }
}

/// A record's number is in a header, which a tombstone has too.
fn batch_of(records: &[Record], stamp: Option<ProducerStamp>) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None, 1024);
    for record in records {
        let value = vec![b'x'; if one_in(40) { 4000 } else { 30 }];
        let value = (!record.is_tombstone).then_some(value.as_slice());
        let number = record.number.to_le_bytes();
        let headers = [Header {
            key: "number",
            value: Some(&number),
        }];
        let timestamp = Timestamp::new(unix_millis());
        builder
            .append(timestamp, Some(record.key.as_bytes()), value, &headers)
            .unwrap();
    }
    builder.finish(stamp)
}
