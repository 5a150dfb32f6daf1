//! Test fixture: a coordinator, its log and a manual clock. Checks after every batch that replay
//! reproduces the state.

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_metadata::{BrokerDefaults, MetadataImage, MetadataRecord, PartitionImage};
use corelog_protocol::kafka::{TransactionRecord, TransactionValue};
use corelog_protocol::{
    ErrorCode, LeaderEpoch, PartitionIndex, ProducerEpoch, ProducerId, TopicId, TransactionOutcome,
    TransactionState,
};
use corelog_runtime::{Instant, now};
use corelog_types::{ProducerIdAndEpoch, TopicPartition, TransactionVersion, TransactionalId};

use crate::transaction::{
    Command, Coordinator, LoadedState, PreparedTransaction, RequestContext, Response,
    TransactionConfig, TransactionSummary,
};

pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
pub(super) const COORDINATOR_EPOCH: LeaderEpoch = LeaderEpoch::new(5);
pub(super) const A0: TopicPartition = partition(1, 0);
pub(super) const A1: TopicPartition = partition(1, 1);
pub(super) const B0: TopicPartition = partition(2, 0);

/// Matches a response to its command.
pub(super) type Ticket = usize;
pub(super) type CommandResult = Result<Response, ErrorCode>;

pub(super) struct Fixture {
    pub machine: Coordinator<Ticket>,
    pub config: TransactionConfig,
    pub image: MetadataImage,
    pub now: Instant,
    began: Instant,
    /// The last record of each id.
    pub log: BTreeMap<TransactionalId, TransactionValue>,
    pub records: usize,
    pub responses: BTreeMap<Ticket, CommandResult>,
    /// Transactions whose markers are not written yet.
    pub prepared_transactions: Vec<PreparedTransaction>,
    /// When the connection was accepted over which commands come.
    pub accepted_at: Instant,
    pub has_producer_ids: bool,
    next_producer_id: i64,
    tickets: Ticket,
}

pub(super) const fn partition(topic: u8, index: i32) -> TopicPartition {
    TopicPartition {
        topic_id: TopicId::from_bytes([topic; 16]),
        partition: PartitionIndex::new(index),
    }
}

pub(super) fn identity(id: i64, epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch {
        id: ProducerId::new(id),
        epoch: ProducerEpoch::new(epoch),
    }
}

/// The id of tests that need only one.
pub(super) fn the_id() -> TransactionalId {
    "the-id".try_into().unwrap()
}

/// Of each topic: the byte of its id, its name and its partitions.
pub(super) fn image_of(topics: &[(u8, &str, usize)]) -> MetadataImage {
    let partition = PartitionImage {
        leader: None,
        leader_epoch: LeaderEpoch::ZERO,
        replicas: smallvec::SmallVec::new(),
        in_sync_replicas: smallvec::SmallVec::new(),
        partition_epoch: 0,
        ..PartitionImage::with_replicas(&[])
    };
    let created = topics.iter();
    let created = created.map(|&(id, name, partitions)| MetadataRecord::TopicCreated {
        id: TopicId::from_bytes([id; 16]),
        name: name.to_owned(),
        internal: false,
        configs: BTreeMap::new(),
        partitions: vec![partition.clone(); partitions],
    });
    let empty = MetadataImage::empty(BrokerDefaults::default());
    empty.apply(&created.collect::<Vec<_>>()).unwrap()
}

impl Fixture {
    pub(super) fn new() -> Self {
        Self::with(TransactionConfig::default())
    }

    pub(super) fn with(config: TransactionConfig) -> Self {
        let (now, image) = (now(), image_of(&[(1, "a", 2), (2, "b", 1)]));
        let load = LoadedState {
            config: config.clone(),
            epoch: COORDINATOR_EPOCH,
            values: BTreeMap::new(),
            is_reload: false,
            available_since: now,
        };
        Self {
            machine: Coordinator::new(load, context(now, now, &image)),
            config,
            image,
            now,
            began: now,
            log: BTreeMap::new(),
            records: 0,
            responses: BTreeMap::new(),
            prepared_transactions: Vec::new(),
            accepted_at: now,
            has_producer_ids: true,
            next_producer_id: 100,
            tickets: 0,
        }
    }

    /// A fixture whose producer has added [`A0`] to its transaction.
    pub(super) fn ongoing(transaction_version: TransactionVersion) -> (Self, ProducerIdAndEpoch) {
        let mut fixture = Self::new();
        let producer = fixture.init(None).unwrap();
        fixture
            .add_partitions(producer, &[A0], transaction_version)
            .unwrap();
        (fixture, producer)
    }

    /// Submits a command to the current batch.
    pub(super) fn submit(&mut self, id: &TransactionalId, command: Command) -> Ticket {
        self.tickets += 1;
        let context = context(self.now, self.began, &self.image);
        self.machine
            .handle(id.clone(), command, self.tickets, context);
        self.tickets
    }

    pub(super) fn mark(&mut self, id: &TransactionalId, partition: TopicPartition) {
        let context = context(self.now, self.began, &self.image);
        self.machine.marker_written(id, partition, context);
    }

    /// Ends the batch: persists its records, and releases its responses and markers.
    pub(super) fn run_iteration(&mut self) {
        let context = context(self.now, self.began, &self.image);
        self.machine.tick(context);
        while self.has_producer_ids && self.machine.wants_producer_id() {
            let id = ProducerId::new(self.next_producer_id);
            self.machine.supply_producer_id(id, context);
            self.next_producer_id += 1;
        }
        let records = self.machine.take_records(self.now);
        for record in &records {
            let (key, value) = record.encode().unwrap();
            let read = TransactionRecord::decode(&key, value.as_deref());
            let read = read.unwrap().unwrap();
            let id = read.transactional_id.as_str().try_into().unwrap();
            match read.value {
                Some(value) => self.log.insert(id, value),
                None => self.log.remove(&id),
            };
        }
        self.records += records.len();
        for (ticket, result) in self.machine.take_responses() {
            let result = result.map_err(|error| error.code());
            assert_eq!(
                self.responses.insert(ticket, result),
                None,
                "answered twice"
            );
        }
        self.prepared_transactions
            .extend(self.machine.take_prepared_transactions());
        self.assert_the_log_brings_it_back();
    }

    /// Asserts that a coordinator loaded from the log equals this one, given the same written
    /// markers.
    fn assert_the_log_brings_it_back(&self) {
        let mut loaded = self.load(false, self.now);
        let context = context(self.now, self.began, &self.image);
        for PreparedTransaction { id, partitions, .. } in loaded.take_prepared_transactions() {
            let lacking = &self.machine.entries[&id].partitions;
            for marker_written in partitions.into_iter().filter(|&it| !lacking.contains(it)) {
                loaded.marker_written(&id, marker_written, context);
            }
        }
        let durable = |machine: &Coordinator<Ticket>| {
            let mut entries = machine.entries.clone();
            for entry in entries.values_mut() {
                entry.deadline = self.now;
                entry.updated_ms = 0;
                entry.newest_connection = None;
            }
            (entries, machine.open_transactions())
        };
        assert_eq!(durable(&loaded), durable(&self.machine));
    }

    fn load(&self, is_reload: bool, available_since: Instant) -> Coordinator<Ticket> {
        let load = LoadedState {
            config: self.config.clone(),
            epoch: COORDINATOR_EPOCH,
            values: self.log.clone(),
            is_reload,
            available_since,
        };
        Coordinator::new(load, context(self.now, self.began, &self.image))
    }

    /// Discards the coordinator and its current batch, and reloads it from the log.
    pub(super) fn replace(&mut self, is_reload: bool) {
        self.replace_with(self.load(is_reload, self.now));
    }

    /// The coordinator moves to a broker that has run all the time.
    pub(super) fn change_leader(&mut self) {
        self.replace_with(self.load(true, self.began));
    }

    fn replace_with(&mut self, loaded: Coordinator<Ticket>) {
        for ticket in std::mem::replace(&mut self.machine, loaded).into_replies() {
            let unavailable = Err(ErrorCode::CoordinatorNotAvailable);
            self.responses.insert(ticket, unavailable);
        }
        self.prepared_transactions.clear();
        self.run_iteration();
    }

    pub(super) fn restart(&mut self) {
        self.replace(false);
    }

    pub(super) fn pass(&mut self, time: Duration) {
        self.now += time;
        self.run_iteration();
    }

    /// Switches to a new connection. Returns the old one's accept time.
    pub(super) fn reconnect(&mut self) -> Instant {
        self.now += Duration::from_millis(1);
        std::mem::replace(&mut self.accepted_at, self.now)
    }

    pub(super) fn write_markers(&mut self) -> Vec<PreparedTransaction> {
        let prepared_transactions = std::mem::take(&mut self.prepared_transactions);
        for ending in &prepared_transactions {
            for &partition in &ending.partitions {
                self.mark(&ending.id, partition);
            }
        }
        self.run_iteration();
        prepared_transactions
    }

    /// Runs a command in its own batch, and asserts that it is delayed.
    #[track_caller]
    pub(super) fn waits(&mut self, command: Command) -> Ticket {
        let ticket = self.submit(&the_id(), command);
        self.run_iteration();
        assert_eq!(self.responses.get(&ticket), None);
        ticket
    }

    /// Runs a command in its own batch, and returns the response.
    #[track_caller]
    pub(super) fn ask(&mut self, command: Command) -> CommandResult {
        let ticket = self.submit(&the_id(), command);
        self.run_iteration();
        self.responses.remove(&ticket).expect("it does not wait")
    }

    pub(super) fn init_of(&self, current: Option<ProducerIdAndEpoch>) -> Command {
        Command::Init {
            current,
            timeout_ms: TIMEOUT.as_millis() as i32,
            accepted_at: self.accepted_at,
        }
    }

    pub(super) fn add_partitions_of(
        &self,
        producer: ProducerIdAndEpoch,
        partitions: &[TopicPartition],
        transaction_version: TransactionVersion,
    ) -> Command {
        Command::AddPartitions {
            producer,
            partitions: partitions.to_vec(),
            transaction_version,
            accepted_at: self.accepted_at,
        }
    }

    pub(super) fn end_of(
        &self,
        producer: ProducerIdAndEpoch,
        outcome: TransactionOutcome,
        transaction_version: TransactionVersion,
    ) -> Command {
        Command::End {
            producer,
            outcome,
            transaction_version,
            accepted_at: self.accepted_at,
        }
    }

    #[track_caller]
    pub(super) fn init(
        &mut self,
        current: Option<ProducerIdAndEpoch>,
    ) -> Result<ProducerIdAndEpoch, ErrorCode> {
        self.ask(self.init_of(current)).map(producer_of)
    }

    #[track_caller]
    pub(super) fn add_partitions(
        &mut self,
        producer: ProducerIdAndEpoch,
        partitions: &[TopicPartition],
        transaction_version: TransactionVersion,
    ) -> Result<(), ErrorCode> {
        let result = self.ask(self.add_partitions_of(producer, partitions, transaction_version));
        result.map(|response| assert_eq!(response, Response::Done))
    }

    #[track_caller]
    pub(super) fn verify(
        &mut self,
        producer: ProducerIdAndEpoch,
        partition: TopicPartition,
    ) -> Result<(), ErrorCode> {
        let result = self.ask(Command::Verify {
            producer,
            partition,
        });
        result.map(|response| assert_eq!(response, Response::Done))
    }

    #[track_caller]
    pub(super) fn end(
        &mut self,
        producer: ProducerIdAndEpoch,
        outcome: TransactionOutcome,
        transaction_version: TransactionVersion,
    ) -> Result<ProducerIdAndEpoch, ErrorCode> {
        let result = self.ask(self.end_of(producer, outcome, transaction_version));
        result.map(producer_of)
    }

    pub(super) fn describe(&mut self) -> TransactionSummary {
        match self.ask(Command::Describe) {
            Ok(Response::Described(description)) => description,
            other => panic!("a description was asked for: {other:?}"),
        }
    }

    pub(super) fn state(&mut self) -> TransactionState {
        self.describe().state
    }
}

fn producer_of(response: Response) -> ProducerIdAndEpoch {
    match response {
        Response::Producer(producer) => producer,
        other => panic!("a producer was asked for: {other:?}"),
    }
}

fn context(now: Instant, began: Instant, image: &MetadataImage) -> RequestContext<'_> {
    let unix_millis = 1_700_000_000_000 + (now - began).as_millis() as i64;
    RequestContext {
        now,
        unix_millis,
        expiry_millis: unix_millis,
        image,
    }
}
