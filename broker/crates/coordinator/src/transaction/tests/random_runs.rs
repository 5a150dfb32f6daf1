//! Seeded simulation of V1 and V2 producers and their successors. The network drops, duplicates and
//! delays requests, and the coordinator is killed or reloaded at any point.
//!
//! Invariants: no two producers share an id and epoch; all partitions and the producer see the same
//! outcome; nothing commits unless the producer requested it; every command gets a response; and
//! once faults stop, every id commits again and nothing stays open. The fixture also checks after
//! every batch that replay reproduces the state.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::catch_unwind;
use std::time::Duration;

use corelog_protocol::TransactionOutcome::{self, Commit};
use corelog_protocol::{ProducerEpoch, ProducerId};
use corelog_runtime::Instant;
use corelog_runtime::testing::seeds;
use corelog_types::{
    Marker, ProducerIdAndEpoch, TopicPartition, TransactionVersion, TransactionalId,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::fixture::{CommandResult, Fixture, Ticket};
use super::producer::{NextRequest, Producer, TIMEOUT_MS};
use crate::transaction::canary::Canary;
use crate::transaction::purgatory::MAX_DELAY;
use crate::transaction::{Command, ListFilter, Response, TransactionConfig};

const IDS: [&str; 2] = ["one", "two"];
const STEPS: usize = 1500;
const TIMEOUT: Duration = Duration::from_millis(TIMEOUT_MS as u64);

/// A producer's number, and that of its transaction.
type Transaction = (usize, usize);

#[derive(Clone)]
struct Request {
    transaction: Transaction,
    number: usize,
    next_request: NextRequest,
    command: Command,
}

struct World {
    fixture: Fixture,
    random: StdRng,
    is_fault_free: bool,
    producers: Vec<Producer>,
    /// Requests in flight. `held_up` has those delayed on abandoned connections.
    network: Vec<Request>,
    held_up: Vec<Request>,
    submitted: BTreeMap<Ticket, (Request, Instant)>,
    markers: Vec<(TransactionalId, TopicPartition, Marker)>,
    /// The open transactions of each partition, with their producer epochs and batches.
    open: BTreeMap<(TopicPartition, ProducerId), (ProducerEpoch, BTreeSet<Transaction>)>,
    owners: BTreeMap<ProducerIdAndEpoch, usize>,
    asked_to_commit: BTreeSet<Transaction>,
    outcomes: BTreeMap<Transaction, TransactionOutcome>,
}

impl World {
    fn step(&mut self) {
        self.fixture.now += Duration::from_millis(1);
        match self
            .random
            .random_range(0..if self.is_fault_free { 85 } else { 100 })
        {
            0..30 => self.send(),
            30..55 => self.deliver(),
            55..70 => self.run_iteration(),
            70..85 => self.write_marker(),
            85..90 => self.break_connection(),
            90..95 => self.deliver_late(),
            _ => self.inject_fault(),
        }
    }

    fn inject_fault(&mut self) {
        match self.random.random_range(0..10) {
            0..2 => {
                let id = IDS[self.random.random_range(0..IDS.len())];
                self.start_producer(id);
            }
            2..5 => self.replace_coordinator(),
            5 => {
                let open = self
                    .fixture
                    .machine
                    .list(ListFilter::All)
                    .into_iter()
                    .next();
                if let Some(it) = open {
                    let producer = it.producer;
                    self.fixture
                        .submit(&it.transactional_id, Command::ForceAbort { producer });
                }
            }
            6 => self.fixture.has_producer_ids = self.random.random_bool(0.7),
            7 => self.fixture.now += TIMEOUT.mul_f64(self.random.random_range(0.0..1.5)),
            _ => self.fixture.now += MAX_DELAY,
        }
    }

    fn start_producer(&mut self, id: &str) {
        let transaction_version =
            [TransactionVersion::V1, TransactionVersion::V2][self.random.random_range(0..2)];
        // A standby has connected long ago.
        let accepted_at = self.fixture.now - TIMEOUT.mul_f64(self.random.random());
        let producer = Producer::new(id.try_into().unwrap(), transaction_version, accepted_at);
        self.producers.push(producer);
    }

    fn some_producer(&mut self) -> Option<usize> {
        let all = 0..self.producers.len();
        let mut alive: Vec<_> = all
            .filter(|&it| self.producers[it].next_request != NextRequest::Nothing)
            .collect();
        take_any(&mut alive, &mut self.random)
    }

    fn send(&mut self) {
        let Some(number) = self.some_producer() else {
            return;
        };
        let producer = &mut self.producers[number];
        let Some(command) = producer.ask() else {
            return;
        };
        let transaction = (number, producer.transaction);
        if producer.next_request == NextRequest::End(Commit) {
            self.asked_to_commit.insert(transaction);
        }
        self.network.push(Request {
            transaction,
            number: producer.request,
            next_request: producer.next_request,
            command,
        });
    }

    fn deliver(&mut self) {
        if let Some(request) = take_any(&mut self.network, &mut self.random) {
            self.submit(request);
        }
    }

    fn deliver_late(&mut self) {
        if self.random.random_bool(0.3)
            && let Some(request) = take_any(&mut self.held_up, &mut self.random)
        {
            self.submit(request);
        }
    }

    fn submit(&mut self, request: Request) {
        let id = &self.producers[request.transaction.0].id;
        let ticket = self.fixture.submit(id, request.command.clone());
        self.submitted.insert(ticket, (request, self.fixture.now));
    }

    fn break_connection(&mut self) {
        let Some(number) = self.some_producer() else {
            return;
        };
        let on_its_way = self.network.extract_if(.., |it| it.transaction.0 == number);
        self.held_up.extend(on_its_way);
        self.producers[number].reconnect(self.fixture.now, &mut self.random);
    }

    /// Loses the current batch. Each pending marker is written now or never.
    fn replace_coordinator(&mut self) {
        for (_, partition, marker) in std::mem::take(&mut self.markers) {
            if self.random.random_bool(0.5) {
                self.end_in(partition, marker);
            }
        }
        let is_reload = self.random.random_bool(0.5);
        if !is_reload {
            self.network.clear();
            self.held_up.clear();
            for producer in &mut self.producers {
                producer.reconnect(self.fixture.now, &mut self.random);
            }
        }
        self.fixture.replace(is_reload);
        self.run_iteration();
    }

    fn run_iteration(&mut self) {
        self.fixture.run_iteration();
        for (ticket, result) in std::mem::take(&mut self.fixture.responses) {
            if let Some((request, _)) = self.submitted.remove(&ticket) {
                self.respond(request, result);
            }
        }
        let now = self.fixture.now;
        assert!(
            self.submitted
                .values()
                .all(|(_, since)| now - *since < MAX_DELAY)
        );
        for ending in std::mem::take(&mut self.fixture.prepared_transactions) {
            let each = ending.partitions.iter();
            self.markers
                .extend(each.map(|&it| (ending.id.clone(), it, ending.marker)));
        }
    }

    fn respond(&mut self, request: Request, result: CommandResult) {
        let number = request.transaction.0;
        let is_awaited = self.producers[number].request == request.number;
        if let Ok(Response::Producer(identity)) = result {
            let owner = *self.owners.entry(identity).or_insert(number);
            assert_eq!(owner, number, "{identity} has two owners");
        }
        match (request.next_request, request.command) {
            _ if result.is_err() => {}
            (NextRequest::End(outcome), _) if is_awaited => {
                self.decide(request.transaction, outcome)
            }
            (NextRequest::Write(partition), Command::AddPartitions { producer, .. }) => {
                self.write(partition, producer, request.transaction);
            }
            // In V1, a late batch is detected by its sequence number.
            (NextRequest::Write(partition), Command::Verify { producer, .. }) if is_awaited => {
                self.write(partition, producer, request.transaction);
            }
            _ => {}
        }
        if is_awaited {
            self.producers[number].handle_response(result, self.fixture.now, &mut self.random);
        }
    }

    fn write(
        &mut self,
        partition: TopicPartition,
        by: ProducerIdAndEpoch,
        transaction: Transaction,
    ) {
        let open = self.open.entry((partition, by.id));
        let (epoch, batches) = open.or_insert((by.epoch, BTreeSet::new()));
        assert_eq!(*epoch, by.epoch, "the transaction before is still open");
        batches.insert(transaction);
    }

    fn write_marker(&mut self) {
        if let Some((id, partition, marker)) = take_any(&mut self.markers, &mut self.random) {
            self.end_in(partition, marker);
            self.fixture.mark(&id, partition);
        }
    }

    fn end_in(&mut self, partition: TopicPartition, marker: Marker) {
        let key = (partition, marker.producer.id);
        if self
            .open
            .get(&key)
            .is_some_and(|(epoch, _)| *epoch == marker.producer.epoch)
        {
            for transaction in self.open.remove(&key).unwrap().1 {
                self.decide(transaction, marker.outcome);
            }
        }
    }

    fn decide(&mut self, transaction: Transaction, outcome: TransactionOutcome) {
        let first = *self.outcomes.entry(transaction).or_insert(outcome);
        assert_eq!(first, outcome, "{transaction:?} has two outcomes");
        let is_asked = outcome != Commit || self.asked_to_commit.contains(&transaction);
        assert!(is_asked, "{transaction:?} is committed, and nobody asked");
    }

    fn step_until(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) {
        for _ in 0..10 * STEPS {
            if is_done(self) {
                return;
            }
            self.step();
        }
        panic!("it does not happen that {what}");
    }

    /// Crashes all producers.
    fn kill_producers(&mut self) {
        for producer in &mut self.producers {
            producer.request += 1;
            producer.next_request = NextRequest::Nothing;
        }
        self.step_until("all is answered", |it| {
            it.network.is_empty() && it.submitted.is_empty()
        });
    }
}

fn take_any<T>(among: &mut Vec<T>, random: &mut StdRng) -> Option<T> {
    (!among.is_empty()).then(|| among.swap_remove(random.random_range(0..among.len())))
}

/// How many transactions were committed.
fn run(seed: u64, first_epoch: i16) -> usize {
    let mut world = World {
        fixture: Fixture::with(TransactionConfig {
            id_expiration: TIMEOUT + TIMEOUT / 4,
            first_epoch: ProducerEpoch::new(first_epoch),
            ..TransactionConfig::default()
        }),
        random: StdRng::seed_from_u64(seed),
        is_fault_free: false,
        producers: Vec::new(),
        network: Vec::new(),
        held_up: Vec::new(),
        submitted: BTreeMap::new(),
        markers: Vec::new(),
        open: BTreeMap::new(),
        owners: BTreeMap::new(),
        asked_to_commit: BTreeSet::new(),
        outcomes: BTreeMap::new(),
    };
    // Advance the clock, so that a standby can have connected in the past.
    world.fixture.now += TIMEOUT;
    IDS.iter().for_each(|id| world.start_producer(id));
    (0..STEPS).for_each(|_| world.step());

    world.is_fault_free = true;
    world.fixture.has_producer_ids = true;
    world.kill_producers();
    IDS.iter().for_each(|id| world.start_producer(id));
    world.step_until("every id commits", |it| {
        let mut newest = it.producers.iter().rev().take(IDS.len());
        newest.all(|producer| producer.commits > 0)
    });
    world.kill_producers();
    world.fixture.now += TIMEOUT;
    world.step_until("nothing is open", |it| {
        let machine = &it.fixture.machine;
        machine.open_transactions() == 0 && machine.oldest_prepare_at().is_none()
    });
    assert_eq!(world.open, BTreeMap::new(), "transactions hang");
    world.outcomes.values().filter(|&&it| it == Commit).count()
}

#[test]
fn every_transaction_has_one_outcome_and_every_epoch_one_owner() {
    let runs = seeds(50);
    let count = runs.len();
    let commits: usize = runs.map(|seed| run(seed, 0)).sum();
    assert!(commits > count * IDS.len(), "none commits in the trouble");
}

#[test]
fn the_same_holds_where_the_epochs_end() {
    for seed in seeds(50) {
        run(seed, 32_764);
    }
}

#[test]
fn planted_bugs_are_caught() {
    for canary in [Canary::StaleEndTxnAccepted, Canary::EpochNotRaised] {
        canary.assert_is_caught(200, |seed| catch_unwind(|| run(seed, 0)), |_| true);
    }
}
