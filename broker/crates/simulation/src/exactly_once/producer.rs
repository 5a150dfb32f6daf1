//! A transactional producer of either protocol, which behaves as Kafka's do.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use corelog_coordinator::group::coordinator::{self, Claim, Commit};
use corelog_coordinator::transaction::{Answer, Command};
use corelog_protocol::record::{BatchBuilder, ProducerStamp};
use corelog_protocol::{Acks, Compression, ErrorCode, Sequence, Timestamp, TransactionOutcome};
use corelog_replica::partition::ProduceCommand;
use corelog_runtime::{Instant, now, unix_millis};
use corelog_types::{
    GroupId, Identity, Protocol, Refusal, Sender, TopicPartition, TransactionalId,
};
use futures_util::future::join_all;

use super::model::{Input, Number, Value};
use super::wire::{GAVE_UP, Wire};
use super::world::{Place, Topic, World};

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
    transaction: Number,
) -> Result<(), Refusal> {
    let inputs = Topic::Input.places().collect::<Vec<_>>();
    let first = world.pick(&inputs);
    for round in 0..world.draw(1..3) {
        let places = Topic::Input.places().chain(Topic::Table.places());
        let places = places.filter(|place| (round == 0 && *place == first) || world.chance(1, 2));
        let writes = places.map(|place| (place, vec![None; world.draw(1..3) as usize]));
        producer.write(transaction, writes.collect()).await?;
        if world.mishap(15) {
            // Let the transaction span several segments, or time out.
            world.pause(5_000..60_000).await;
        }
    }
    Ok(())
}

/// Writes non-transactional records to `output`. They may be lost as the topic's durability allows.
pub(super) async fn run_without_transactions(world: &Rc<World>) {
    let wire = Wire::new(world);
    let places = Topic::Output.places().collect::<Vec<_>>();
    loop {
        let mut batch = BatchBuilder::new(Compression::None, 128);
        batch
            .append(Timestamp::new(unix_millis()), None, None, &[])
            .unwrap();
        let (id, batch) = (world.id(world.pick(&places)), batch.finish(None));
        let sent = wire.ask(|router, _| {
            let command = produce(id, batch.clone());
            async move { router.produce(command, None).await.result }
        });
        let _ = sent.await;
        world.pause(1_000..10_000).await;
    }
}

pub(super) struct Producer {
    world: Rc<World>,
    wire: Wire,
    id: TransactionalId,
    protocol: Protocol,
    timeout_ms: i32,
    identity: Identity,
    sequences: RefCell<BTreeMap<Place, Sequence>>,
}

impl Producer {
    /// Initialises the transactional id, which fences its previous owner.
    pub(super) async fn new(world: &Rc<World>, id: &str) -> Result<Self, Refusal> {
        let (wire, id) = (
            Wire::with_late_requests(world),
            TransactionalId::try_from(id)?,
        );
        let timeout_ms = if world.mishap(2) { 30 } else { 500 };
        let init = |connected| Command::Init {
            current: None,
            timeout_ms,
            connected,
        };
        let answer = ask(world, &wire, &id, init).await?;
        Ok(Self {
            world: Rc::clone(world),
            wire,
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
        transaction: Number,
        writes: Vec<(Place, Vec<Option<Input>>)>,
    ) -> Result<(), Refusal> {
        let partitions = writes.iter().map(|(place, _)| self.world.id(*place));
        self.enlist(partitions.collect()).await?;
        let batches = writes.into_iter();
        let batches = batches.map(|(place, inputs)| self.write_batch(transaction, place, inputs));
        join_all(batches).await.into_iter().collect()
    }

    async fn write_batch(
        &self,
        transaction: Number,
        place: Place,
        inputs: Vec<Option<Input>>,
    ) -> Result<(), Refusal> {
        let world = &self.world;
        let mut batch = BatchBuilder::new(Compression::None, 256);
        let mut values: Vec<Value> = Vec::new();
        for input in inputs {
            let key = world.draw(0..6) as u8;
            let value = world.model().write(transaction, place, key, input);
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
            let next = sequences.entry(place).or_insert(Sequence::ZERO);
            std::mem::replace(next, next.advance(values.len() as i32))
        };
        let batch = batch.finish(Some(ProducerStamp {
            id: self.identity.id,
            epoch: self.identity.epoch,
            base_sequence,
            transactional: true,
        }));
        let sent = self.wire.ask(|router, connected| {
            let (command, sender) = (
                produce(world.id(place), batch.clone()),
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
        by: Claim,
        commits: Vec<Commit>,
    ) -> Result<(), Refusal> {
        let place = self.world.router().coordinator(group).await?;
        self.enlist(vec![place.partition]).await?;
        let sent = self.wire.ask(|router, connected| {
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
        transaction: Number,
        written: Result<(), Refusal>,
    ) -> Result<bool, Refusal> {
        let world = Rc::clone(&self.world);
        if let Err(refusal) = &written
            && world.mishap(3)
        {
            return Err(refusal.clone());
        }
        world.note_an_end();
        let mut is_sound = written.is_ok();
        if is_sound && !world.mishap(4) {
            world.model().commit_sent(transaction);
            match self.send_end(TransactionOutcome::Commit).await {
                Ok(()) => {
                    world.model().told(transaction, TransactionOutcome::Commit);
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
            let answer = ask(&world, &self.wire, &self.id, init).await?;
            self.go_on_as(identity(answer));
        }
        world.model().told(transaction, TransactionOutcome::Abort);
        Ok(false)
    }

    async fn send_end(&mut self, outcome: TransactionOutcome) -> Result<(), Refusal> {
        let end = |connected| Command::End {
            producer: self.identity,
            outcome,
            protocol: self.protocol,
            connected,
        };
        let answer = ask(&self.world, &self.wire, &self.id, end).await?;
        if self.protocol == Protocol::V2 {
            self.go_on_as(identity(answer));
        }
        Ok(())
    }

    fn go_on_as(&mut self, identity: Identity) {
        self.world.model().counts.new_ids += u64::from(identity.id != self.identity.id);
        self.identity = identity;
        self.sequences.take();
    }

    /// AddPartitionsToTxn, which only V1 producers send.
    async fn enlist(&self, partitions: Vec<TopicPartition>) -> Result<(), Refusal> {
        if self.protocol == Protocol::V2 || partitions.is_empty() {
            return Ok(());
        }
        let enlist = |connected| Command::Enlist {
            producer: self.identity,
            partitions: partitions.clone(),
            protocol: Protocol::V1,
            connected,
        };
        ask(&self.world, &self.wire, &self.id, enlist)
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
    wire: &Wire,
    id: &TransactionalId,
    command: impl Fn(Instant) -> Command,
) -> Result<Answer, Refusal> {
    let answer = wire.ask(|router, connected| {
        let (id, command) = (id.clone(), command(connected));
        async move { router.transaction(id, command).await.result }
    });
    expected(world, "a command", answer.await)
}

fn expected<T>(world: &World, what: &str, answer: Result<T, Refusal>) -> Result<T, Refusal> {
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

fn identity(answer: Answer) -> Identity {
    match answer {
        Answer::Producer(identity) => identity,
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
