//! A transactional producer of either protocol, which behaves as Kafka's do.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use corelog_coordinator::group::coordinator::{self, Commit, MemberIdentity};
use corelog_coordinator::transaction::{Command, Response};
use corelog_protocol::record::{BatchBuilder, ProducerStamp};
use corelog_protocol::{Acks, Compression, ErrorCode, Sequence, TransactionOutcome};
use corelog_replica::partition::ProduceCommand;
use corelog_runtime::{Instant, now};
use corelog_types::{
    ApiError, GroupId, ProducerIdAndEpoch, TopicPartition, TransactionVersion, TransactionalId,
    TransactionalProducer,
};
use futures_util::future::join_all;

use super::super::clients::direct::{DirectConnection, GAVE_UP};
use super::super::random::{draw, once_in, pause_micros, pick};
use super::model::{Input, TransactionNumber, Value};
use super::workload::{PartitionId, Topic, Workload};

/// The errors that a well-behaved producer may receive.
const EXPECTED: &[ErrorCode] = &[
    GAVE_UP,
    ErrorCode::ProducerFenced,
    ErrorCode::InvalidProducerEpoch,
    ErrorCode::InvalidProducerIdMapping,
    ErrorCode::TransactionAbortable,
    ErrorCode::IllegalGeneration,
    ErrorCode::StaleMemberEpoch,
    ErrorCode::UnknownMemberId,
    ErrorCode::GroupIdNotFound,
];

/// Writes transactions to `input` and `table`, for ever. Producer 3 is a standby of producer 0.
pub(super) async fn run(workload: &Rc<Workload>, number: u32) {
    loop {
        if number == 3 {
            pause_micros(5_000..60_000).await;
        }
        let Ok(mut producer) = Producer::new(workload, &format!("producer-{}", number % 3)).await
        else {
            continue;
        };
        loop {
            let transaction = workload.model().begin();
            let written = write_some(workload, &producer, transaction).await;
            if producer.end(transaction, written).await.is_err() {
                break;
            }
            pause_micros(1..1_000).await;
        }
        pause_micros(100..10_000).await;
    }
}

/// Always includes `input`, where compaction cannot hide the transaction's outcome.
async fn write_some(
    workload: &Workload,
    producer: &Producer,
    transaction: TransactionNumber,
) -> Result<(), ApiError> {
    let inputs = Topic::Input.partition_ids().collect::<Vec<_>>();
    let first = pick(&inputs);
    for round in 0..draw(1..3) {
        let partition_ids = Topic::Input
            .partition_ids()
            .chain(Topic::Table.partition_ids());
        let partition_ids = partition_ids
            .filter(|partition_id| (round == 0 && *partition_id == first) || once_in(2));
        let writes =
            partition_ids.map(|partition_id| (partition_id, vec![None; draw(1..3) as usize]));
        producer.write(transaction, writes.collect()).await?;
        if workload.cluster.should_inject_fault(15) {
            // Let the transaction span several segments, or time out.
            pause_micros(5_000..60_000).await;
        }
    }
    Ok(())
}

/// Writes non-transactional records to `output`. They may be lost as the topic's durability allows.
pub(super) async fn run_without_transactions(workload: &Rc<Workload>) {
    let connection = workload.connect();
    let partition_ids = Topic::Output.partition_ids().collect::<Vec<_>>();
    loop {
        let mut batch = BatchBuilder::new(Compression::None, 128);
        batch.append(workload.timestamp(), None, None, &[]).unwrap();
        let (id, batch) = (workload.id(pick(&partition_ids)), batch.finish(None));
        let sent = connection.call(|router, _| {
            let command = produce(id, batch.clone());
            async move { router.produce(command, None).await.result }
        });
        let _ = sent.await;
        pause_micros(1_000..10_000).await;
    }
}

pub(super) struct Producer {
    workload: Rc<Workload>,
    connection: DirectConnection,
    id: TransactionalId,
    transaction_version: TransactionVersion,
    timeout_ms: i32,
    identity: ProducerIdAndEpoch,
    sequences: RefCell<BTreeMap<PartitionId, Sequence>>,
}

impl Producer {
    /// Initialises the transactional id, which fences its previous owner.
    pub(super) async fn new(workload: &Rc<Workload>, id: &str) -> Result<Self, ApiError> {
        let (connection, id) = (
            workload.connect().with_late_requests(),
            TransactionalId::try_from(id)?,
        );
        let timeout_ms = if workload.cluster.should_inject_fault(2) {
            30
        } else {
            500
        };
        let init = |accepted_at| Command::Init {
            current: None,
            timeout_ms,
            accepted_at,
        };
        let response = call_coordinator(workload, &connection, &id, &init).await?;
        Ok(Self {
            workload: Rc::clone(workload),
            connection,
            id,
            transaction_version: pick(&[TransactionVersion::V1, TransactionVersion::V2]),
            timeout_ms,
            identity: identity(response),
            sequences: RefCell::default(),
        })
    }

    /// Writes one batch to each partition concurrently, with one record per list entry.
    pub(super) async fn write(
        &self,
        transaction: TransactionNumber,
        writes: Vec<(PartitionId, Vec<Option<Input>>)>,
    ) -> Result<(), ApiError> {
        let partitions = writes
            .iter()
            .map(|(partition_id, _)| self.workload.id(*partition_id));
        self.add_partitions(partitions.collect()).await?;
        let batches = writes.into_iter();
        let batches = batches
            .map(|(partition_id, inputs)| self.write_batch(transaction, partition_id, inputs));
        join_all(batches).await.into_iter().collect()
    }

    async fn write_batch(
        &self,
        transaction: TransactionNumber,
        partition_id: PartitionId,
        inputs: Vec<Option<Input>>,
    ) -> Result<(), ApiError> {
        let workload = &self.workload;
        let mut batch = BatchBuilder::new(Compression::None, 256);
        let mut values: Vec<Value> = Vec::new();
        for input in inputs {
            let key = draw(0..6) as u8;
            let value = workload
                .model()
                .write(transaction, partition_id, key, input);
            let padding = pick(&[0, 0, 0, 0, 100, 1_000, 1_000, 9_000]);
            let time = workload.timestamp();
            let padding = padding / (values.len() + 1).pow(2);
            batch
                .append(time, Some(&[key]), Some(&value.encode(padding)), &[])
                .unwrap();
            values.push(value);
        }
        let base_sequence = {
            let mut sequences = self.sequences.borrow_mut();
            let next = sequences.entry(partition_id).or_insert(Sequence::ZERO);
            std::mem::replace(next, next.advance(values.len() as i32))
        };
        let batch = batch.finish(Some(ProducerStamp {
            id: self.identity.id,
            epoch: self.identity.epoch,
            base_sequence,
            transactional: true,
        }));
        let sent = self.connection.call(|router, accepted_at| {
            let (command, txn_producer) = (
                produce(workload.id(partition_id), batch.clone()),
                self.txn_producer(accepted_at),
            );
            async move { router.produce(command, Some(txn_producer)).await.result }
        });
        let produced = expected(workload, "a produce", sent.await)?;
        for (value, offset) in values.into_iter().zip(produced.base_offset.get()..) {
            workload.model().acknowledged(value, offset);
        }
        Ok(())
    }

    pub(super) async fn commit_offsets(
        &self,
        group: &GroupId,
        by: MemberIdentity,
        commits: Vec<Commit>,
    ) -> Result<(), ApiError> {
        self.add_partitions(vec![self.workload.offsets_partition])
            .await?;
        let sent = self.connection.call(|router, accepted_at| {
            let command = coordinator::Command::CommitInTransaction {
                by: by.clone(),
                commits: commits.clone(),
                producer: self.identity,
                txn_producer: self.txn_producer(accepted_at),
            };
            let group = group.clone();
            async move { router.group(group, command, Duration::ZERO).await.result }
        });
        expected(&self.workload, "a commit of offsets", sent.await).map(drop)
    }

    /// Usually commits if `written` is `Ok`, and otherwise aborts. Returns whether it committed.
    /// After an error, discard the producer.
    pub(super) async fn end(
        &mut self,
        transaction: TransactionNumber,
        written: Result<(), ApiError>,
    ) -> Result<bool, ApiError> {
        let workload = Rc::clone(&self.workload);
        if let Err(error) = &written
            && workload.cluster.should_inject_fault(3)
        {
            return Err(error.clone());
        }
        workload.notify_transaction_end();
        let mut is_intact = written.is_ok();
        if is_intact && !workload.cluster.should_inject_fault(4) {
            workload.model().commit_sent(transaction);
            match self.send_end(TransactionOutcome::Commit).await {
                Ok(()) => {
                    workload
                        .model()
                        .end_acknowledged(transaction, TransactionOutcome::Commit);
                    return Ok(true);
                }
                Err(error) if error.code == ErrorCode::TransactionAbortable => is_intact = false,
                Err(error) => return Err(error),
            }
        }
        if is_intact || self.transaction_version == TransactionVersion::V2 {
            self.send_end(TransactionOutcome::Abort).await?;
        } else {
            // The sequences may have gaps, so bump the epoch, which also aborts (KIP-360).
            let init = |accepted_at| Command::Init {
                current: Some(self.identity),
                timeout_ms: self.timeout_ms,
                accepted_at,
            };
            let response = call_coordinator(&workload, &self.connection, &self.id, &init).await?;
            self.continue_as(identity(response));
        }
        workload
            .model()
            .end_acknowledged(transaction, TransactionOutcome::Abort);
        Ok(false)
    }

    async fn send_end(&mut self, outcome: TransactionOutcome) -> Result<(), ApiError> {
        let end = |accepted_at| Command::End {
            producer: self.identity,
            outcome,
            transaction_version: self.transaction_version,
            accepted_at,
        };
        let response = call_coordinator(&self.workload, &self.connection, &self.id, &end).await?;
        if self.transaction_version == TransactionVersion::V2 {
            self.continue_as(identity(response));
        }
        Ok(())
    }

    fn continue_as(&mut self, identity: ProducerIdAndEpoch) {
        if identity.id != self.identity.id {
            self.workload.cluster.model().count("exhausted epochs");
        }
        self.identity = identity;
        self.sequences.take();
    }

    /// AddPartitionsToTxn, which only V1 producers send.
    async fn add_partitions(&self, partitions: Vec<TopicPartition>) -> Result<(), ApiError> {
        if self.transaction_version == TransactionVersion::V2 || partitions.is_empty() {
            return Ok(());
        }
        let add_partitions = |accepted_at| Command::AddPartitions {
            producer: self.identity,
            partitions: partitions.clone(),
            transaction_version: TransactionVersion::V1,
            accepted_at,
        };
        call_coordinator(&self.workload, &self.connection, &self.id, &add_partitions)
            .await
            .map(drop)
    }

    fn txn_producer(&self, accepted_at: Instant) -> TransactionalProducer {
        TransactionalProducer {
            transactional_id: self.id.clone(),
            transaction_version: self.transaction_version,
            accepted_at,
        }
    }
}

async fn call_coordinator(
    workload: &Workload,
    connection: &DirectConnection,
    id: &TransactionalId,
    command: &dyn Fn(Instant) -> Command,
) -> Result<Response, ApiError> {
    let response = connection.call(|router, accepted_at| {
        let (id, command) = (id.clone(), command(accepted_at));
        async move { router.transaction(id, command).await.result }
    });
    expected(workload, "a command", response.await)
}

fn expected<T>(
    workload: &Workload,
    what: &str,
    response: Result<T, ApiError>,
) -> Result<T, ApiError> {
    match &response {
        Err(error) if !EXPECTED.contains(&error.code) => {
            workload
                .model()
                .fail(format!("{what} is valid but rejected: {error:?}"));
        }
        Err(error) => workload.cluster.model().count(event_of(error.code)),
        Ok(_) => {}
    }
    response
}

/// The coverage event that an expected error counts as.
fn event_of(error: ErrorCode) -> &'static str {
    match error {
        ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch => "fenced producers",
        ErrorCode::TransactionAbortable => "transactions timed out",
        ErrorCode::IllegalGeneration | ErrorCode::StaleMemberEpoch | ErrorCode::UnknownMemberId => {
            "stale members"
        }
        _ => "other errors",
    }
}

fn identity(response: Response) -> ProducerIdAndEpoch {
    match response {
        Response::Producer(identity) => identity,
        other => panic!("expected a producer id, got {other:?}"),
    }
}

fn produce(topic_partition: TopicPartition, batches: Bytes) -> ProduceCommand {
    ProduceCommand {
        topic_partition,
        leader_epoch: None,
        acks: Acks::All,
        batches,
        deadline: now() + Duration::from_millis(40),
    }
}
