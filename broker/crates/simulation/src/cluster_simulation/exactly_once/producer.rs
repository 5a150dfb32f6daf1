//! A transactional producer of either protocol, which behaves as Kafka's do.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use corelog_coordinator::group::coordinator::{self, Commit, MemberIdentity};
use corelog_coordinator::transaction::{Command, Response};
use corelog_protocol::record::{BatchBuilder, ProducerStamp};
use corelog_protocol::{Acks, Compression, ErrorCode, Sequence, Timestamp, TransactionOutcome};
use corelog_replica::partition::ProduceCommand;
use corelog_runtime::{Instant, now, unix_millis};
use corelog_types::{
    ApiError, GroupId, ProducerIdAndEpoch, Protocol, Sender, TopicPartition, TransactionalId,
};
use futures_util::future::join_all;

use super::connection::{ClientConnection, GAVE_UP};
use super::model::{Input, TransactionNumber, Value};
use super::world::{PartitionId, Topic, World};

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
pub(super) async fn run(world: &Rc<World>, number: u32) {
    loop {
        if number == 3 {
            world.pause(5_000..60_000).await;
        }
        let Ok(mut producer) = Producer::new(world, &format!("producer-{}", number % 3)).await
        else {
            continue;
        };
        loop {
            let transaction = world.model().begin();
            let written = write_some(world, &producer, transaction).await;
            if producer.end(transaction, written).await.is_err() {
                break;
            }
            world.pause(1..1_000).await;
        }
        world.pause(100..10_000).await;
    }
}

/// Always includes `input`, where compaction cannot hide the transaction's outcome.
async fn write_some(
    world: &World,
    producer: &Producer,
    transaction: TransactionNumber,
) -> Result<(), ApiError> {
    let inputs = Topic::Input.partition_ids().collect::<Vec<_>>();
    let first = world.pick(&inputs);
    for round in 0..world.draw(1..3) {
        let partition_ids = Topic::Input
            .partition_ids()
            .chain(Topic::Table.partition_ids());
        let partition_ids = partition_ids
            .filter(|partition_id| (round == 0 && *partition_id == first) || world.chance(1, 2));
        let writes =
            partition_ids.map(|partition_id| (partition_id, vec![None; world.draw(1..3) as usize]));
        producer.write(transaction, writes.collect()).await?;
        if world.should_inject_fault(15) {
            // Let the transaction span several segments, or time out.
            world.pause(5_000..60_000).await;
        }
    }
    Ok(())
}

/// Writes non-transactional records to `output`. They may be lost as the topic's durability allows.
pub(super) async fn run_without_transactions(world: &Rc<World>) {
    let connection = ClientConnection::new(world);
    let partition_ids = Topic::Output.partition_ids().collect::<Vec<_>>();
    loop {
        let mut batch = BatchBuilder::new(Compression::None, 128);
        batch
            .append(Timestamp::new(unix_millis()), None, None, &[])
            .unwrap();
        let (id, batch) = (world.id(world.pick(&partition_ids)), batch.finish(None));
        let sent = connection.ask(|router, _| {
            let command = produce(id, batch.clone());
            async move { router.produce(command, None).await.result }
        });
        let _ = sent.await;
        world.pause(1_000..10_000).await;
    }
}

pub(super) struct Producer {
    world: Rc<World>,
    connection: ClientConnection,
    id: TransactionalId,
    protocol: Protocol,
    timeout_ms: i32,
    identity: ProducerIdAndEpoch,
    sequences: RefCell<BTreeMap<PartitionId, Sequence>>,
}

impl Producer {
    /// Initialises the transactional id, which fences its previous owner.
    pub(super) async fn new(world: &Rc<World>, id: &str) -> Result<Self, ApiError> {
        let (connection, id) = (
            ClientConnection::with_late_requests(world),
            TransactionalId::try_from(id)?,
        );
        let timeout_ms = if world.should_inject_fault(2) {
            30
        } else {
            500
        };
        let init = |connected| Command::Init {
            current: None,
            timeout_ms,
            connected,
        };
        let answer = ask(world, &connection, &id, init).await?;
        Ok(Self {
            world: Rc::clone(world),
            connection,
            id,
            protocol: world.pick(&[Protocol::V1, Protocol::V2]),
            timeout_ms,
            identity: identity(answer),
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
            .map(|(partition_id, _)| self.world.id(*partition_id));
        self.enlist(partitions.collect()).await?;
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
        let world = &self.world;
        let mut batch = BatchBuilder::new(Compression::None, 256);
        let mut values: Vec<Value> = Vec::new();
        for input in inputs {
            let key = world.draw(0..6) as u8;
            let value = world.model().write(transaction, partition_id, key, input);
            let padding = world.pick(&[0, 0, 0, 0, 100, 1_000, 1_000, 9_000]);
            let time = Timestamp::new(unix_millis());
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
        let sent = self.connection.ask(|router, connected| {
            let (command, sender) = (
                produce(world.id(partition_id), batch.clone()),
                self.sender(connected),
            );
            async move { router.produce(command, Some(sender)).await.result }
        });
        let produced = expected(world, "a produce", sent.await)?;
        for (value, offset) in values.into_iter().zip(produced.base_offset.get()..) {
            world.model().acknowledged(value, offset);
        }
        Ok(())
    }

    pub(super) async fn commit_offsets(
        &self,
        group: &GroupId,
        by: MemberIdentity,
        commits: Vec<Commit>,
    ) -> Result<(), ApiError> {
        let partition_id = self.world.router().coordinator(group).await?;
        self.enlist(vec![partition_id.partition]).await?;
        let sent = self.connection.ask(|router, connected| {
            let command = coordinator::Command::CommitInTransaction {
                by: by.clone(),
                commits: commits.clone(),
                producer: self.identity,
                sender: self.sender(connected),
            };
            let group = group.clone();
            async move { router.group(group, command, Duration::ZERO).await.result }
        });
        expected(&self.world, "a commit of offsets", sent.await).map(drop)
    }

    /// Usually commits if `written` is `Ok`, and otherwise aborts. Returns whether it committed.
    /// After an error, discard the producer.
    pub(super) async fn end(
        &mut self,
        transaction: TransactionNumber,
        written: Result<(), ApiError>,
    ) -> Result<bool, ApiError> {
        let world = Rc::clone(&self.world);
        if let Err(refusal) = &written
            && world.should_inject_fault(3)
        {
            return Err(refusal.clone());
        }
        world.notify_transaction_end();
        let mut is_sound = written.is_ok();
        if is_sound && !world.should_inject_fault(4) {
            world.model().commit_sent(transaction);
            match self.send_end(TransactionOutcome::Commit).await {
                Ok(()) => {
                    world
                        .model()
                        .end_acknowledged(transaction, TransactionOutcome::Commit);
                    return Ok(true);
                }
                Err(refusal) if refusal.code == ErrorCode::TransactionAbortable => is_sound = false,
                Err(refusal) => return Err(refusal),
            }
        }
        if is_sound || self.protocol == Protocol::V2 {
            self.send_end(TransactionOutcome::Abort).await?;
        } else {
            // The sequences may have gaps, so bump the epoch, which also aborts (KIP-360).
            let init = |connected| Command::Init {
                current: Some(self.identity),
                timeout_ms: self.timeout_ms,
                connected,
            };
            let answer = ask(&world, &self.connection, &self.id, init).await?;
            self.continue_as(identity(answer));
        }
        world
            .model()
            .end_acknowledged(transaction, TransactionOutcome::Abort);
        Ok(false)
    }

    async fn send_end(&mut self, outcome: TransactionOutcome) -> Result<(), ApiError> {
        let end = |connected| Command::End {
            producer: self.identity,
            outcome,
            protocol: self.protocol,
            connected,
        };
        let answer = ask(&self.world, &self.connection, &self.id, end).await?;
        if self.protocol == Protocol::V2 {
            self.continue_as(identity(answer));
        }
        Ok(())
    }

    fn continue_as(&mut self, identity: ProducerIdAndEpoch) {
        self.world.model().counts.new_ids += u64::from(identity.id != self.identity.id);
        self.identity = identity;
        self.sequences.take();
    }

    /// AddPartitionsToTxn, which only V1 producers send.
    async fn enlist(&self, partitions: Vec<TopicPartition>) -> Result<(), ApiError> {
        if self.protocol == Protocol::V2 || partitions.is_empty() {
            return Ok(());
        }
        let enlist = |connected| Command::AddPartitions {
            producer: self.identity,
            partitions: partitions.clone(),
            protocol: Protocol::V1,
            connected,
        };
        ask(&self.world, &self.connection, &self.id, enlist)
            .await
            .map(drop)
    }

    fn sender(&self, connected: Instant) -> Sender {
        Sender {
            transactional_id: self.id.clone(),
            protocol: self.protocol,
            connected,
        }
    }
}

async fn ask(
    world: &World,
    connection: &ClientConnection,
    id: &TransactionalId,
    command: impl Fn(Instant) -> Command,
) -> Result<Response, ApiError> {
    let answer = connection.ask(|router, connected| {
        let (id, command) = (id.clone(), command(connected));
        async move { router.transaction(id, command).await.result }
    });
    expected(world, "a command", answer.await)
}

fn expected<T>(world: &World, what: &str, answer: Result<T, ApiError>) -> Result<T, ApiError> {
    match &answer {
        Err(refusal) if !EXPECTED.contains(&refusal.code) => {
            world.model().fail(format!(
                "{what} that keeps the rules is refused: {refusal:?}"
            ));
        }
        Err(refusal) => world.model().counts.note(refusal.code),
        Ok(_) => {}
    }
    answer
}

fn identity(answer: Response) -> ProducerIdAndEpoch {
    match answer {
        Response::Producer(identity) => identity,
        other => panic!("a producer was asked for, and it says {other:?}"),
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
