//! A transaction coordinator and its partitions on a simulated machine, with power failures and a
//! full disk.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod across_brokers;
mod hanging;
mod loading;
mod roles;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::panic::catch_unwind;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_config::BrokerConfig;
use corelog_coordinator::transaction::canary::Canary;
use corelog_coordinator::transaction::{Command, Response, TransactionConfig, TransactionSummary};
use corelog_log::{KnownTopics, ShardLog, recover};
use corelog_metadata::command::ProducerIdBlock;
use corelog_metadata::{BrokerDefaults, MetadataImage, MetadataRecord, TRANSACTIONS_TOPIC};
use corelog_protocol::TransactionOutcome::{self, Abort, Commit};
use corelog_protocol::record::{BatchBuilder, ProducerStamp};
use corelog_protocol::{
    BrokerId, Compression, ErrorCode, PartitionIndex, ProducerId, Sequence, ShardId, Timestamp,
    TopicId, TransactionState,
};
use corelog_runtime::sim::{Fault, Operation};
use corelog_runtime::testing::seeds;
use corelog_runtime::{
    BufferPool, Progress, SimulatedDisk, Simulator, Storage, now, sleep, unix_millis,
};
use corelog_types::{
    ApiError, ProducerIdAndEpoch, TopicPartition, TransactionVersion, TransactionalId,
    TransactionalProducer,
};
use futures_util::future::join_all;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::coordination::coordinator_log::{Entry, append_of, replay};
use crate::testing::one_topic::{BROKER, INCARNATION, OneTopic};
use crate::testing::parts::{log_options, only_shard};
use crate::threads::serve::local_partition;
use crate::{Router, Shard, ShardParts};

const STATE: OneTopic = OneTopic {
    id: TopicId::from_bytes([7; 16]),
    name: TRANSACTIONS_TOPIC,
    partitions: 1,
    configs: &[("cleanup.policy", "compact"), ("segment.bytes", "1048576")],
};
const DATA: OneTopic = OneTopic {
    id: TopicId::from_bytes([8; 16]),
    name: "orders",
    partitions: 2,
    configs: &[("segment.bytes", "1048576")],
};
const COORDINATOR_LOG: TopicPartition = partition_of(&STATE, 0);
const BOTH: [TopicPartition; 2] = [partition_of(&DATA, 0), partition_of(&DATA, 1)];
const TIMEOUT: Duration = Duration::from_secs(30);

const fn partition_of(topic: &OneTopic, index: i32) -> TopicPartition {
    TopicPartition {
        topic_id: topic.id,
        partition: PartitionIndex::new(index),
    }
}

fn image_with(state: &MetadataImage) -> MetadataImage {
    let records = state.to_records().into_iter();
    let created = records.filter(|it| matches!(it, MetadataRecord::TopicCreated { .. }));
    DATA.image().apply(&created.collect::<Vec<_>>()).unwrap()
}

/// A broker of one shard, without a listener and without a controller.
struct Broker {
    shard: Shard,
    router: Router,
}

impl Broker {
    /// Each run gets its own block of producer ids.
    async fn start(disk: &SimulatedDisk, restarts: i64) -> Self {
        Self::start_with(disk, restarts, &STATE, TransactionConfig::default()).await
    }

    async fn start_with(
        disk: &SimulatedDisk,
        restarts: i64,
        state: &OneTopic,
        transactions: TransactionConfig,
    ) -> Self {
        let image = image_with(&state.image());
        Self::start_as(disk, restarts, BROKER, image, transactions).await
    }

    async fn start_as(
        disk: &SimulatedDisk,
        restarts: i64,
        broker_id: BrokerId,
        image: MetadataImage,
        transactions: TransactionConfig,
    ) -> Self {
        let storage = Storage::simulated(disk.clone());
        let mut known = KnownTopics::default();
        for topic in image.topics() {
            let all = topic.indexed_partitions();
            for (partition, _) in all.filter(|(_, it)| it.replicas.contains(&broker_id)) {
                let id = TopicPartition {
                    topic_id: topic.id,
                    partition,
                };
                known
                    .partitions
                    .insert(id, topic.partition_dir_name(partition));
            }
        }
        let recovered = recover(&storage, &known).await.unwrap();
        let pool = BufferPool::new(4 << 20);
        let id = ShardId::new(0);
        let log = ShardLog::start_alone(
            storage,
            pool.clone(),
            log_options(),
            id,
            recovered.generation,
        );
        let shard = Shard::new(ShardParts {
            broker_id,
            transactions,
            ..only_shard(log.await.unwrap(), pool)
        });
        shard
            .0
            .coordinators
            .producer_ids()
            .set_block(ProducerIdBlock {
                first: ProducerId::new(restarts * 1000),
                left: 1000,
            });
        let image = Arc::new(image);
        let progress = Progress::default();
        shard.open_partitions(image, &recovered, &progress).await;
        drop(shard.serve());
        let router = shard.router();
        Self { shard, router }
    }

    async fn ask(&self, id: &str, command: Command) -> Result<Response, ApiError> {
        let id = id.try_into().unwrap();
        self.router.transaction(id, command).await.result
    }

    async fn ask_for_producer(
        &self,
        id: &str,
        command: Command,
    ) -> Result<ProducerIdAndEpoch, ApiError> {
        match self.ask(id, command).await? {
            Response::Producer(producer) => Ok(producer),
            other => panic!("a producer was asked for: {other:?}"),
        }
    }

    async fn init(&self, id: &str) -> Result<ProducerIdAndEpoch, ApiError> {
        let init = Command::Init {
            current: None,
            timeout_ms: TIMEOUT.as_millis() as i32,
            accepted_at: now(),
        };
        self.ask_for_producer(id, init).await
    }

    async fn add_to_transaction(
        &self,
        id: &str,
        producer: ProducerIdAndEpoch,
    ) -> Result<Response, ApiError> {
        let add_to_transaction = Command::AddPartitions {
            producer,
            partitions: BOTH.to_vec(),
            transaction_version: TransactionVersion::V2,
            accepted_at: now(),
        };
        self.ask(id, add_to_transaction).await
    }

    /// Writes a record with that key to both partitions.
    async fn write(&self, id: &str, producer: ProducerIdAndEpoch, key: &str) {
        let produces = BOTH.map(|partition| {
            let txn_producer = TransactionalProducer {
                transactional_id: TransactionalId::try_from(id).unwrap(),
                transaction_version: TransactionVersion::V2,
                accepted_at: now(),
            };
            let command = append_of(partition, None, batch_of(key, Some(producer)));
            self.router.produce(command, Some(txn_producer))
        });
        for outcome in join_all(produces).await {
            outcome.result.unwrap();
        }
    }

    async fn end(
        &self,
        id: &str,
        producer: ProducerIdAndEpoch,
        outcome: TransactionOutcome,
    ) -> Result<ProducerIdAndEpoch, ApiError> {
        let end = Command::End {
            producer,
            outcome,
            transaction_version: TransactionVersion::V2,
            accepted_at: now(),
        };
        self.ask_for_producer(id, end).await
    }

    /// Waits until the only id is in that state.
    async fn reaches(&self, state: TransactionState) -> TransactionSummary {
        let until = now() + TIMEOUT * 2;
        loop {
            let listed = self.router.list_transactions(|_| true).await;
            match listed.map(|mut all| all.remove(0)) {
                Ok(it) if it.state == state => return it,
                other => assert!(now() < until, "not {state}: {other:?}"),
            }
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// The keys of a partition's committed records. No transaction may be open in it.
    async fn committed(&self, id: TopicPartition) -> BTreeSet<String> {
        let mut open = BTreeMap::<ProducerId, Vec<String>>::new();
        let mut committed = BTreeSet::new();
        let partition = local_partition(&self.shard.0, id).unwrap();
        let read = replay(id, &partition, |entry| {
            match entry {
                Entry::Record {
                    key, transaction, ..
                } => {
                    let keys = open.entry(transaction.unwrap().id).or_default();
                    keys.push(String::from_utf8_lossy(key).into_owned());
                }
                Entry::Marker(marker) => {
                    let keys = open.remove(&marker.producer_id).unwrap();
                    committed.extend(keys.into_iter().filter(|_| marker.outcome == Commit));
                }
            }
            Ok::<(), Infallible>(())
        });
        read.await.unwrap();
        assert_eq!(open, BTreeMap::new());
        committed
    }

    fn records_in_coordinator_log(&self) -> i64 {
        let coordinator_log = local_partition(&self.shard.0, COORDINATOR_LOG).unwrap();
        coordinator_log.offsets().high_watermark.get()
    }

    fn gauge(&self, name: &str) -> u64 {
        let gauges = self.shard.0.snapshot().gauges;
        gauges.iter().find(|(it, ..)| *it == name).unwrap().2
    }
}

fn batch_of(key: &str, producer: Option<ProducerIdAndEpoch>) -> bytes::Bytes {
    batch_at(key, producer, Sequence::ZERO)
}

fn batch_at(
    key: &str,
    producer: Option<ProducerIdAndEpoch>,
    base_sequence: Sequence,
) -> bytes::Bytes {
    let mut batch = BatchBuilder::new(Compression::None, 128);
    let timestamp = Timestamp::new(unix_millis());
    let appended = batch.append(timestamp, Some(key.as_bytes()), None, &[]);
    appended.unwrap();
    batch.finish(producer.map(|producer| ProducerStamp {
        id: producer.id,
        epoch: producer.epoch,
        base_sequence,
        transactional: true,
    }))
}

fn simulate(test: impl AsyncFnOnce(SimulatedDisk)) {
    let mut simulator = Simulator::new(1);
    let disk = simulator.disk();
    simulator.run(test(disk));
}

/// Makes creating a partition's directory fail, so that it is offline.
fn keep_closed(disk: &SimulatedDisk, directory: &'static str) {
    disk.set_fault_hook(move |operation, path| {
        let should_fail = path.starts_with(Path::new("data").join(directory));
        (should_fail && operation == Operation::CreateDirectory).then_some(Fault::NoSpace)
    });
}

/// Producers commit and abort through repeated power failures. Each transaction must end up
/// committed in both partitions or in neither, consistent with what its producer was told.
fn run_through_power_cuts(seed: u64) {
    const IDS: [&str; 3] = ["a", "b", "c"];
    let mut random = StdRng::seed_from_u64(seed);
    let mut simulator = Simulator::new(seed);
    let disk = simulator.disk();
    let acknowledged = RefCell::new(BTreeMap::new());
    for restarts in 0..4 {
        let work = async |broker: &Broker, id: &str| {
            let mut producer = broker.init(id).await.unwrap();
            for (number, outcome) in [Commit, Commit, Abort].into_iter().cycle().enumerate() {
                let key = format!("{id}-{restarts}-{number}");
                broker.write(id, producer, &key).await;
                producer = broker.end(id, producer, outcome).await.unwrap();
                acknowledged.borrow_mut().insert(key, outcome);
            }
        };
        let time = Duration::from_micros(random.random_range(1_000..150_000));
        simulator.run_until(time, async {
            let broker = Broker::start(&disk, restarts).await;
            join_all(IDS.map(|id| work(&broker, id))).await;
        });
        match random.random() {
            true => simulator.crash(),
            false => simulator.kill(),
        }
    }
    simulator.run(async {
        let broker = Broker::start(&disk, 4).await;
        for id in IDS {
            broker.init(id).await.unwrap();
        }
        let committed = broker.committed(BOTH[0]).await;
        assert_eq!(committed, broker.committed(BOTH[1]).await, "torn");
        for (key, outcome) in acknowledged.take() {
            assert_eq!(committed.contains(&key), outcome == Commit, "{key}");
        }
    });
}

#[test]
fn no_power_cut_tears_a_transaction_or_changes_its_acknowledged_outcome() {
    seeds(8).for_each(run_through_power_cuts);
}

#[test]
fn the_next_transaction_is_not_rejected_and_costs_two_records() {
    simulate(async |disk| {
        let broker = Broker::start(&disk, 0).await;
        let mut producer = broker.init("a").await.unwrap();
        // Later transactions' partitions wait for the markers together. Those of the first would
        // share a record only if the scheduler lets both ask before the coordinator runs.
        broker.add_to_transaction("a", producer).await.unwrap();
        for number in 0..10 {
            broker.write("a", producer, &number.to_string()).await;
            assert_eq!(broker.records_in_coordinator_log(), 2 + number * 2);
            assert_eq!(broker.gauge("transactions_open"), 1);
            producer = broker.end("a", producer, Commit).await.unwrap();
        }
        assert_eq!(broker.records_in_coordinator_log(), 1 + 10 * 2);
        sleep(Duration::from_secs(1)).await;
        assert_eq!(broker.records_in_coordinator_log(), 1 + 10 * 2 + 1);
        assert_eq!(broker.router.metrics().transactions_committed.get(), 10);
        assert_eq!(broker.gauge("transactions_open"), 0);
    });
}

#[test]
fn concurrent_commands_share_an_fsync() {
    simulate(async |disk| {
        let broker = Broker::start(&disk, 0).await;
        broker.init("first").await.unwrap();
        let flushes = || broker.shard.0.storage.log().stats().journal_flushes;
        let before = flushes();
        let ids: Vec<_> = (0..200).map(|number| format!("{number:03}")).collect();
        let producers = join_all(ids.iter().map(|id| broker.init(id))).await;
        let producers: BTreeSet<_> = producers.into_iter().flatten().collect();
        assert_eq!(producers.len(), 200);
        assert!(flushes() - before <= 2, "{}", flushes() - before);
        assert_eq!(broker.gauge("transactional_ids"), 201);
    });
}

#[test]
fn the_transaction_of_a_dead_producer_is_aborted_at_its_time_out() {
    simulate(async |disk| {
        let broker = Broker::start(&disk, 0).await;
        let producer = broker.init("a").await.unwrap();
        broker.write("a", producer, "never").await;
        // The coordinator gets no requests meanwhile.
        sleep(TIMEOUT + Duration::from_secs(1)).await;
        assert_eq!(broker.committed(BOTH[0]).await, BTreeSet::new());
        assert_eq!(broker.router.metrics().transactions_timed_out.get(), 1);
    });
}

#[test]
fn a_partition_that_is_not_served_holds_its_transaction_until_it_is_or_is_deleted() {
    for is_deleted in [false, true] {
        simulate(async |disk| {
            keep_closed(&disk, "orders-1");
            let broker = Broker::start(&disk, 0).await;
            let producer = broker.init("a").await.unwrap();
            broker.add_to_transaction("a", producer).await.unwrap();
            let producer = broker.end("a", producer, Commit).await.unwrap();
            let rejected = broker.add_to_transaction("a", producer).await.unwrap_err();
            assert_eq!(rejected.code, ErrorCode::ConcurrentTransactions);
            sleep(Duration::from_secs(60)).await;
            assert_eq!(broker.gauge("transaction_ending_max_seconds"), 60);
            let held = broker.reaches(TransactionState::PrepareCommit).await;
            assert_eq!(held.partitions, [BOTH[1]]);

            if is_deleted {
                let deleted = [MetadataRecord::TopicDeleted { id: DATA.id }];
                let image = broker.router.image().apply(&deleted).unwrap();
                broker.shard.0.apply(Arc::new(image), None).await;
            } else {
                disk.clear_faults();
            }
            broker.reaches(TransactionState::CompleteCommit).await;
            assert_eq!(broker.gauge("transaction_ending_max_seconds"), 0);
        });
    }
}

#[test]
fn a_decision_that_meets_a_full_disk_is_rejected_and_forgotten() {
    simulate(async |disk| {
        let broker = Broker::start(&disk, 0).await;
        let id = "long".repeat(250);
        let mut producer = broker.init(&id).await.unwrap();
        let used: u64 = disk.files().iter().map(|(_, len)| len).sum();
        disk.set_capacity(Some(used));
        let rejected = loop {
            match broker.end(&id, producer, Abort).await {
                Ok(next) => producer = next,
                Err(rejection) => break rejection,
            }
            assert!(producer.epoch.get() < 20_000, "the disk never fills up");
        };
        assert_eq!(rejected.code, ErrorCode::CoordinatorNotAvailable);
        let loaded = broker.reaches(TransactionState::CompleteAbort).await;
        assert_eq!(loaded.producer, producer);
        assert_eq!(broker.router.metrics().transaction_loads.get(), 2);
        disk.set_capacity(None);
        let next = broker.end(&id, producer, Abort).await.unwrap();
        assert_eq!(next.epoch.get(), producer.epoch.get() + 1);
    });
}

#[test]
fn ids_that_expire_on_a_full_disk_hold_up_neither_the_coordinator_nor_its_markers() {
    simulate(async |disk| {
        keep_closed(&disk, "orders-1");
        let id_expiration = Duration::from_secs(120);
        let config = TransactionConfig {
            id_expiration,
            ..TransactionConfig::default()
        };
        let broker = Broker::start_with(&disk, 0, &STATE, config).await;
        let decided = broker.init("a").await.unwrap();
        broker.add_to_transaction("a", decided).await.unwrap();
        broker.end("a", decided, Commit).await.unwrap();
        // The disk will be too full for both tombstones.
        let (idle, busy) = ("idle".repeat(250), "busy".repeat(250));
        broker.init(&idle).await.unwrap();
        let mut producer = broker.init(&busy).await.unwrap();
        let used: u64 = disk.files().iter().map(|(_, len)| len).sum();
        disk.set_capacity(Some(used));
        while let Ok(next) = broker.end(&busy, producer, Abort).await {
            producer = next;
            assert!(producer.epoch.get() < 20_000, "the disk never fills up");
        }
        sleep(id_expiration + Duration::from_secs(10)).await;
        assert_eq!(broker.router.metrics().transaction_loads.get(), 3);
        let held = broker.reaches(TransactionState::PrepareCommit).await;
        assert_eq!(held.partitions, [BOTH[1]]);
        disk.set_capacity(None);
        sleep(id_expiration).await;
        assert_eq!(broker.gauge("transactional_ids"), 1);
    });
}

#[test]
fn listings_of_one_shard_run_one_at_a_time() {
    simulate(async |disk| {
        let broker = Broker::start(&disk, 0).await;
        // Enough ids that a listing yields midway.
        let ids: Vec<_> = (0..600).map(|number| format!("{number:03}")).collect();
        join_all(ids.iter().map(|id| broker.init(id))).await;
        let latest = &Cell::new(0);
        let listings = (0..3).map(|number| {
            broker.router.list_transactions(move |it| {
                assert!(latest.replace(number) <= number, "two at a time");
                it.transactional_id.as_str() == "007"
            })
        });
        for listed in join_all(listings).await {
            assert_eq!(listed.unwrap().len(), 1);
        }
    });
}

#[test]
fn without_one_of_its_coordinators_the_broker_lists_nothing() {
    simulate(async |disk| {
        keep_closed(&disk, "__transaction_state-0");
        let broker = Broker::start(&disk, 0).await;
        let unavailable = ErrorCode::CoordinatorNotAvailable;
        let listed = broker.router.list_transactions(|_| true).await;
        assert_eq!(listed.unwrap_err().code, unavailable);
        assert_eq!(broker.init("a").await.unwrap_err().code, unavailable);
        disk.clear_faults();
        let until = now() + TIMEOUT;
        while let Err(rejection) = broker.init("a").await {
            assert!(now() < until, "{rejection:?}");
            sleep(Duration::from_millis(100)).await;
        }
        broker.reaches(TransactionState::Empty).await;
    });
}

#[test]
fn only_coordinators_write_to_their_topic() {
    simulate(async |disk| {
        let broker = Broker::start(&disk, 0).await;
        let produced = broker
            .router
            .produce(append_of(COORDINATOR_LOG, None, batch_of("a", None)), None);
        let rejected = produced.await.result.unwrap_err();
        assert_eq!(rejected.code, ErrorCode::InvalidTopicException);
    });
}

/// Earlier versions let clients make a topic of that name.
#[test]
fn a_clients_topic_of_the_same_name_is_left_to_the_client() {
    simulate(async |disk| {
        let broker = Broker::start(&disk, 0).await;
        let clients = OneTopic {
            id: TopicId::from_bytes([9; 16]),
            ..STATE
        };
        let mut records = clients.image().to_records();
        records.retain_mut(|record| match record {
            MetadataRecord::TopicCreated { internal, .. } => std::mem::take(internal),
            _ => false,
        });
        let image = DATA.image().apply(&records).unwrap();
        broker.shard.0.apply(Arc::new(image), None).await;
        broker.shard.0.replicas.removals().wait_for_all().await;
        let rejected = broker.init("a").await.unwrap_err();
        assert!(
            rejected.message.contains("delete that topic"),
            "{rejected:?}"
        );
        let produce = append_of(partition_of(&clients, 0), None, batch_of("a", None));
        broker.router.produce(produce, None).await.result.unwrap();
    });
}

#[test]
fn markers_that_leave_before_their_decision_is_durable_are_caught() {
    let run = |seed| catch_unwind(|| run_through_power_cuts(seed));
    Canary::MarkersBeforePrepareIsDurable.assert_is_caught(200, run, |_| true);
}

#[test]
fn a_long_id_needs_feature_level_6() {
    for (bytes, level, is_valid) in [
        (1024, 5, true),
        (1025, 5, false),
        (4096, 6, true),
        (4097, 6, false),
    ] {
        let id = TransactionalId::try_from("x".repeat(bytes).as_str());
        let checked = id.and_then(|id| super::check_id_length(&id, level));
        assert_eq!(checked.is_ok(), is_valid, "{bytes} bytes at level {level}");
    }
}
