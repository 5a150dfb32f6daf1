//! Bounds on the allocations and task polls of a request at `durability=written`, on a real
//! executor.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod clients;

use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;

use corelog_config::BrokerConfig;
use corelog_log::{LogOptions, ShardLog, recover};
use corelog_protocol::{ShardId, TopicId};
use corelog_runtime::testing::{allocations, launch_for_test, task_polls};
use corelog_runtime::{BufferPool, Listener, Progress, Storage, beside, spawn};
use corelog_shard::testing::one_topic::{BROKER, OneTopic};
use corelog_shard::testing::parts::only_shard;
use corelog_shard::{Shard, ShardParts};

use crate::admin::NoAdmin;
use crate::kafka::{KafkaListener, Nodes};
use crate::native::NativeListener;
use crate::{Acceptor, ListenerOptions, ReceiveBudget};
use clients::{Client, KafkaClient, NativeClient};

const PARTITIONS: i32 = 100;
const TOPIC: OneTopic = OneTopic {
    id: TopicId::from_bytes([7; 16]),
    name: "topic",
    partitions: PARTITIONS,
    configs: &[("durability", "written")],
};
/// A busy machine adds background work to a round, and a slow one sends appends through the journal.
/// Neither ever lowers a count, so one round within the bounds is enough.
const ROUNDS: usize = 30;

#[derive(Clone, Copy)]
struct Ports {
    kafka: SocketAddr,
    native: SocketAddr,
}

#[derive(Clone, Copy, Debug)]
struct Costs {
    allocations: f64,
    polls: f64,
}

/// Runs the load that `connect` returns, which makes `requests` in each round, on another thread.
fn assert_within<L: FnMut() + Send + 'static>(
    budget: Costs,
    requests: u32,
    connect: impl FnOnce(Ports) -> L + Send + 'static,
) {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().to_owned();
    let rounds = with_broker(root, async move |ports| {
        let (mut load, mut rounds) = (beside(move || connect(ports)).await.unwrap(), Vec::new());
        let is_within =
            |it: &Costs| it.allocations <= budget.allocations && it.polls <= budget.polls;
        while rounds.len() < ROUNDS {
            let before = (allocations(), task_polls());
            let round = beside(move || {
                load();
                load
            });
            load = round.await.unwrap();
            let costs = Costs {
                allocations: (allocations() - before.0) as f64 / f64::from(requests),
                polls: (task_polls() - before.1) as f64 / f64::from(requests),
            };
            if is_within(&costs) {
                return Ok(());
            }
            rounds.push(costs);
        }
        Err(rounds)
    });
    rounds.unwrap_or_else(|rounds| panic!("no round is within {budget:?}: {rounds:.2?}"));
}

fn with_broker<T: Send + 'static>(
    root: std::path::PathBuf,
    test: impl AsyncFnOnce(Ports) -> T + Send + 'static,
) -> T {
    let broker = launch_for_test(move || async move {
        let storage = Storage::real(root).await.unwrap();
        let recovered = recover(&storage, &TOPIC.known()).await.unwrap();
        let (pool, mut options) = (BufferPool::new(64 << 20), LogOptions::default());
        options.journal.file_bytes = 8 << 20;
        let log = ShardLog::start_alone(
            storage,
            pool.clone(),
            options,
            ShardId::new(0),
            recovered.generation,
        );
        let log = log.await.unwrap();
        log.use_cache_ring();
        let shard = Shard::new(ShardParts {
            mailbox_capacity: 256,
            ..only_shard(log, pool)
        });
        shard
            .open_partitions(Arc::new(TOPIC.image()), &recovered, &Progress::default())
            .await;

        let (options, config) = (
            ListenerOptions::default(),
            Arc::new(BrokerConfig::default()),
        );
        let budget =
            ReceiveBudget::new(options.receive_budget, Rc::clone(shard.router().metrics()));
        let [kafka_socket, native_socket] =
            [(); 2].map(|()| Listener::bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap());
        let ports = Ports {
            kafka: kafka_socket.local_addr(),
            native: native_socket.local_addr(),
        };
        let peers = corelog_peer::peer_acceptor(1).0;
        let acceptor = Acceptor::open([native_socket], peers, &options, Progress::default());
        let native = NativeListener::start(
            shard.router(),
            options.clone(),
            config.clone(),
            budget.clone(),
            Rc::new(NoAdmin),
        );
        native.admit(&acceptor, Rc::default());
        let nodes = Arc::new(Nodes::new(BROKER, None));
        let kafka = KafkaListener::start(
            shard.router(),
            options,
            config,
            budget,
            nodes,
            Rc::new(NoAdmin),
        );
        let _accepting = spawn(async move { kafka.accept(0, kafka_socket, Rc::default()).await });
        test(ports).await
    });
    broker.join().unwrap()
}

const LONE: Costs = Costs {
    allocations: 1.0,
    polls: 2.0,
};
const MANY_CONNECTIONS: Costs = Costs {
    allocations: 0.5,
    polls: 1.2,
};
const WITH_FETCH: Costs = Costs {
    allocations: 2.0,
    polls: 4.0,
};
const EACH_PARTITION: Costs = Costs {
    allocations: 0.1,
    polls: 0.1,
};

/// Makes a test of each load for each protocol.
macro_rules! through_both_protocols {
    ($($load:ident),*) => {$(
        mod $load {
            #[test]
            fn kafka() {
                super::$load::<super::KafkaClient>();
            }

            #[test]
            fn native() {
                super::$load::<super::NativeClient>();
            }
        }
    )*};
}

through_both_protocols!(
    a_lone_produce,
    produces_on_64_connections,
    a_produce_with_its_woken_fetch,
    silent_partitions_add_nothing_to_a_fetch,
    each_of_100_partitions_that_are_produced_and_fetched,
    a_produce_overtakes_the_flood_of_another_connection
);

fn a_lone_produce<C: Client>() {
    assert_within(LONE, 300, |ports| {
        let mut producer = C::connect(ports);
        move || {
            for _ in 0..300 {
                producer.produce(0..1);
                producer.acknowledged();
            }
        }
    });
}

fn produces_on_64_connections<C: Client>() {
    assert_within(MANY_CONNECTIONS, 640, |ports| {
        let mut producers = [(); 64].map(|()| C::connect(ports));
        move || {
            for _ in 0..10 {
                (0..)
                    .zip(&mut producers)
                    .for_each(|(at, it)| it.produce(at % 16..at % 16 + 1));
                for producer in &mut producers {
                    producer.acknowledged();
                }
            }
        }
    });
}

/// Produces to the first `produced` partitions, for a consumer that waits on the first `fetched`.
fn produce_and_fetch<C: Client>(
    ports: Ports,
    requests: u32,
    produced: i32,
    fetched: i32,
) -> impl FnMut() {
    let [mut producer, mut consumer] = [(); 2].map(|()| C::connect(ports));
    let mut offset = 0;
    move || {
        for _ in 0..requests {
            consumer.fetch((0..fetched).map(|at| (at, if at < produced { offset } else { 0 })));
            producer.produce(0..produced);
            producer.acknowledged();
            assert!((1..=produced as usize).contains(&consumer.partitions_with_records()));
            offset += 1;
        }
    }
}

fn a_produce_with_its_woken_fetch<C: Client>() {
    assert_within(WITH_FETCH, 300, |ports| {
        produce_and_fetch::<C>(ports, 300, 1, 1)
    });
}

fn silent_partitions_add_nothing_to_a_fetch<C: Client>() {
    assert_within(WITH_FETCH, 100, |ports| {
        produce_and_fetch::<C>(ports, 100, 1, PARTITIONS)
    });
}

fn each_of_100_partitions_that_are_produced_and_fetched<C: Client>() {
    assert_within(EACH_PARTITION, 20 * 100, |ports| {
        produce_and_fetch::<C>(ports, 20, PARTITIONS, PARTITIONS)
    });
}

fn a_produce_overtakes_the_flood_of_another_connection<C: Client>() {
    let directory = tempfile::tempdir().unwrap();
    let offset = with_broker(directory.path().to_owned(), async |ports| {
        let connected = beside(move || {
            [(); 2].map(|()| {
                let mut producer = C::connect(ports);
                producer.produce(1..2);
                producer.acknowledged();
                producer
            })
        });
        let [mut flooding, mut other] = connected.await.unwrap();
        // On the shard's thread, so that it finds all these requests at once.
        (0..200).for_each(|_| flooding.produce(0..1));
        other.produce(0..1);
        beside(move || other.acknowledged()).await.unwrap()
    });
    assert!(offset <= 128, "{offset} requests of the flood came first");
}

/// Produces to the first `produced` partitions, for a subscription to all.
fn produce_and_push(ports: Ports, requests: u32, produced: i32) -> impl FnMut() {
    let [mut producer, mut consumer] = [(); 2].map(|()| NativeClient::connect(ports));
    consumer.subscribe(0..PARTITIONS);
    move || {
        for _ in 0..requests {
            producer.produce(0..produced);
            producer.acknowledged();
            for _ in 0..produced {
                assert_eq!(consumer.partitions_with_records(), 1);
            }
        }
    }
}

#[test]
fn a_produce_with_its_push() {
    assert_within(WITH_FETCH, 300, |ports| produce_and_push(ports, 300, 1));
}

#[test]
fn each_of_100_partitions_that_are_produced_and_pushed() {
    assert_within(EACH_PARTITION, 20 * 100, |ports| {
        produce_and_push(ports, 20, PARTITIONS)
    });
}
