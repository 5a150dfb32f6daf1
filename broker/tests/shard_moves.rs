//! Partitions move between the shards of running brokers, and no produce fails.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::SeqCst};
use std::time::Duration;

use corelog_client::{
    Admin, ClientConfig, ConfigChange, Consumer, ErrorCode, Offset, PartitionIndex, Producer,
    ProducerRecord, ShardId, ShardMove, Timestamp, TopicId, TopicPartition,
};
use futures_util::future::try_join_all;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use crate::harness::{Cluster, NewTopicBuilder, batch_of, eventually, found, until, values_in};
use crate::kafka::{KafkaClient, fetch_of};

const MOVES: u16 = 12;
/// The produces that a client sends without waiting.
const PIPELINED: i64 = 16;
/// How far a producer may run ahead of its consumer.
const LEAD_MAX: i64 = 256;
const LAST_VALUE: &str = "last";

/// On a busy machine too, no leader changes.
const FIXED_LEADERS: &str = "broker.session.timeout.ms = 30000\n\
                             broker.outlier.detection.enable = false\n\
                             auto.balance.enable = false\n";

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_moves_partitions_under_load_and_keeps_every_record_in_order() {
    move_under_load(&[3]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn brokers_of_unequal_shard_counts_move_partitions_under_load() {
    move_under_load(&[3, 2, 4]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topics_counters_do_not_fall_when_a_partition_moves() {
    let cluster = Cluster::start(1, FIXED_LEADERS);
    let admin = Admin::new(&config(&cluster)).await.unwrap();
    let topic = NewTopicBuilder::new("orders", 2).build();
    assert!(admin.create_topics(&[topic]).await.unwrap()[0].is_ok());
    let producer = Producer::new(&config(&cluster)).await.unwrap();
    let partitions = [0, 1].map(PartitionIndex::new);
    let produced = || {
        let metrics = cluster.broker(1).metrics();
        metrics.sum("corelog_topic_produce_records_total", "topic=\"orders\"")
    };
    for round in 1..=3 {
        let shard = ShardId::new(round % 2);
        move_and_wait(&admin, &[ShardMove::new("orders", partitions[0], shard)]).await;
        assert_eq!(produced(), f64::from(2 * (round - 1)));
        for partition in partitions {
            let record = ProducerRecord::to("orders").partition(partition);
            producer
                .send(record.value("x"))
                .await
                .unwrap()
                .await
                .unwrap();
        }
        assert_eq!(produced(), f64::from(2 * round));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_balancer_spreads_a_crowded_shard_unless_it_is_paused() {
    let settings =
        "balance.interval.ms = 10\nbalance.stable.after.ms = 0\nbalance.backoff.ms = 0\n";
    let cluster = Cluster::start(1, settings);
    let admin = Admin::new(&config(&cluster)).await.unwrap();
    pause_until(&admin, Some(Timestamp::now().get() + 3_600_000)).await;
    let topic = NewTopicBuilder::new("busy", 4).config("durability", "memory");
    let created = admin.create_topics(&[topic.build()]).await.unwrap();
    assert!(created[0].is_ok(), "{created:?}");
    let partitions = [0, 1, 2, 3].map(PartitionIndex::new);
    move_and_wait(
        &admin,
        &partitions.map(|it| ShardMove::new("busy", it, ShardId::new(0))),
    )
    .await;

    let producer = Producer::new(&config(&cluster)).await.unwrap();
    let value = vec![b'x'; 128 << 10];
    let produce_to_all = async || {
        let mut deliveries = Vec::new();
        for partition in partitions {
            let record = ProducerRecord::to("busy").partition(partition);
            deliveries.push(producer.send(record.value(&value)).await.unwrap());
        }
        try_join_all(deliveries).await.unwrap();
    };
    let status = async || admin.automation_plan().await.unwrap().unwrap();
    let planned = async || status().await.plan.map(|it| it.actions);
    let on_shard_0 = async || {
        let replicas = admin.describe_replica_logs(Some(&["busy"])).await.unwrap();
        let shards = Option::<Vec<_>>::from_iter(replicas.shards.values().map(|it| it.shard))?;
        Some(shards.iter().filter(|it| it.get() == 0).count())
    };

    // The checks are at least a round apart.
    let mut rounds = 0;
    eventually("moves wait for the end of the pause", async || {
        produce_to_all().await;
        assert_eq!(on_shard_0().await, Some(4));
        let mut actions = planned().await.into_iter().flatten();
        rounds +=
            usize::from(actions.any(|it| it.what.contains("shard") && it.waits_for.is_some()));
        rounds == 10
    })
    .await;

    pause_until(&admin, None).await;
    eventually("the shards are even, and nothing is planned", async || {
        produce_to_all().await;
        on_shard_0().await == Some(2) && planned().await.is_some_and(|it| it.is_empty())
    })
    .await;
    let actions = admin.automation_actions().await.unwrap().unwrap().actions;
    assert!(
        actions
            .iter()
            .any(|it| it.what.contains("from shard 0 to shard 1")),
        "{actions:?}"
    );
    let metrics = cluster.broker(1).metrics();
    assert!(metrics.sum("corelog_balance_moves_total", "rule=\"shards\"") >= 2.0);
}

async fn pause_until(admin: &Admin, until_ms: Option<i64>) {
    let change = ConfigChange {
        name: "automation.paused.until.ms".to_owned(),
        value: until_ms.map(|it| it.to_string()),
    };
    admin.alter_broker_configs(None, &[change]).await.unwrap();
}

fn config(cluster: &Cluster) -> ClientConfig {
    ClientConfig::new().set("bootstrap.servers", cluster.bootstrap())
}

/// Starts a broker for each of `shard_counts`. Each protocol has a topic for each `acks`.
async fn move_under_load(shard_counts: &[u16]) {
    let ids = Vec::from_iter((1..).take(shard_counts.len()));
    let mut cluster = Cluster::with_settings(&ids, FIXED_LEADERS.to_owned());
    for (&id, &shards) in ids.iter().zip(shard_counts) {
        cluster.set_cores(id, shards.into());
    }
    cluster.run(&ids);
    let admin = Admin::new(&config(&cluster)).await.unwrap();
    let producer = Producer::new(&config(&cluster)).await.unwrap();
    let (mut loads, mut clients) = (Vec::new(), JoinSet::new());
    for (protocol, acks) in ["kafka", "native"]
        .into_iter()
        .flat_map(|it| [0, 1, -1].map(|acks| (it, acks)))
    {
        let topic = format!("{protocol}-acks-{acks}");
        let leader = create(&admin, &producer, &topic, ids.len()).await;
        let load = Arc::new(Load {
            topic,
            acks,
            leader_shards: shard_counts[usize::try_from(leader - 1).unwrap()],
            read: AtomicI64::new(0),
            sent: AtomicI64::new(1),
            is_stopping: AtomicBool::new(false),
        });
        let (writer, reader) = (Arc::clone(&load), Arc::clone(&load));
        if protocol == "kafka" {
            let address = cluster.broker(leader).kafka();
            clients.spawn_blocking(move || writer.produce_with_kafka(address));
            clients.spawn_blocking(move || reader.consume_with_kafka(address));
        } else {
            // Its future is not `Send`.
            let (runtime, settings) = (Handle::current(), config(&cluster));
            clients.spawn_blocking(move || runtime.block_on(writer.produce(settings)));
            clients.spawn(reader.consume(config(&cluster)));
        }
        loads.push(load);
    }

    for round in 0..MOVES {
        let ends = Vec::from_iter(loads.iter().map(|it| it.sent.load(SeqCst)));
        eventually("every load has gone on", async || {
            if let Some(ended) = clients.try_join_next() {
                panic!("a client has ended: {ended:?}");
            }
            loads
                .iter()
                .zip(&ends)
                .all(|(it, end)| it.read.load(SeqCst) > *end)
        })
        .await;
        let moves = loads.iter().map(|it| {
            let shard = ShardId::new(round % it.leader_shards);
            ShardMove::new(&it.topic, PartitionIndex::ZERO, shard)
        });
        move_and_wait(&admin, &Vec::from_iter(moves)).await;
    }
    for load in &loads {
        load.is_stopping.store(true, SeqCst);
    }
    tokio::time::timeout(Duration::from_secs(90), clients.join_all())
        .await
        .unwrap();
    for topic in admin.describe_replicas(None).await.unwrap().topics {
        let is_first_epoch = topic.partitions[0].leader_epoch.get() == 0;
        assert!(topic.internal || is_first_epoch, "{topic:?}");
    }
}

/// Creates a topic with the record 0, which shows that its leader is ready. Returns that broker.
async fn create(admin: &Admin, producer: &Producer, topic: &str, replicas: usize) -> i32 {
    let mut new = NewTopicBuilder::new(topic, 1).build();
    new.replication_factor = Some(replicas.try_into().unwrap());
    let created = admin.create_topics(&[new]).await.unwrap();
    assert!(created[0].is_ok(), "{created:?}");
    let first = ProducerRecord::to(topic).value("0");
    producer.send(first).await.unwrap().await.unwrap();
    let leader = async || producer.partitions_for(topic).await.ok()?.first()?.leader;
    found("a leader", leader).await.get()
}

/// Waits until every replica is open on the shard of its partition's new slot.
async fn move_and_wait(admin: &Admin, moves: &[ShardMove]) {
    for result in admin.move_to_shards(moves).await.unwrap() {
        result.unwrap();
    }
    eventually("the replicas have moved", async || {
        let replicas = admin.describe_replica_logs(None).await.unwrap();
        let has_moved = |wanted: &ShardMove| {
            let topic = replicas.topics.iter().find(|it| it.name == wanted.topic)?;
            let state = topic
                .partitions
                .iter()
                .find(|it| it.index == wanted.partition)?;
            let on = |broker| replicas.shards.get(&(topic.id, state.index, broker));
            let leader = on(state.leader?).filter(|it| it.shard == Some(wanted.shard))?;
            let all = state.replicas.iter().map(|it| on(*it));
            Option::<Vec<_>>::from_iter(all)?
                .iter()
                .all(|it| it.slot == leader.slot && it.shard == Some(it.assigned_shard))
                .then_some(())
        };
        moves.iter().all(|it| has_moved(it).is_some())
    })
    .await;
}

/// A producer and a consumer of one partition. Each value but the last is its record's offset.
struct Load {
    topic: String,
    acks: i16,
    leader_shards: u16,
    sent: AtomicI64,
    read: AtomicI64,
    is_stopping: AtomicBool,
}

impl Load {
    fn has_room(&self) -> bool {
        self.sent.load(SeqCst) < self.read.load(SeqCst) + LEAD_MAX
    }

    /// The next offsets and their values, and whether they are the last.
    fn next_values(&self) -> (Vec<(i64, String)>, bool) {
        let is_last = self.is_stopping.load(SeqCst);
        let first = self.sent.fetch_add(PIPELINED, SeqCst);
        let mut values = Vec::from_iter((first..first + PIPELINED).map(|it| (it, it.to_string())));
        if is_last {
            LAST_VALUE.clone_into(&mut values.last_mut().unwrap().1);
        }
        (values, is_last)
    }

    /// Returns whether it is the last record.
    fn check(&self, offset: Offset, value: &[u8]) -> bool {
        let (next, value) = (
            self.read.fetch_add(1, SeqCst),
            String::from_utf8_lossy(value),
        );
        assert_eq!(offset.get(), next, "{}", self.topic);
        match value == LAST_VALUE {
            true => assert_eq!(next + 1, self.sent.load(SeqCst), "{}", self.topic),
            false => assert_eq!(value, next.to_string(), "{}", self.topic),
        }
        value == LAST_VALUE
    }

    fn produce_with_kafka(&self, leader: SocketAddr) {
        let mut client = KafkaClient::connect(leader);
        loop {
            until(|| self.has_room());
            let (values, is_last) = self.next_values();
            let asked = Vec::from_iter(values.iter().map(|(offset, value)| {
                (
                    *offset,
                    client.send_produce(self.acks, &self.topic, &batch_of([&**value])),
                )
            }));
            for (offset, asked) in asked.into_iter().filter(|_| self.acks != 0) {
                let produced = client.produced(asked);
                let outcome = (produced.error, produced.base_offset);
                assert_eq!(
                    outcome,
                    (ErrorCode::None, offset),
                    "{}: {produced:?}",
                    self.topic
                );
            }
            if is_last {
                return until(|| self.read.load(SeqCst) == self.sent.load(SeqCst));
            }
        }
    }

    fn consume_with_kafka(&self, leader: SocketAddr) {
        let mut client = KafkaClient::connect(leader);
        loop {
            let mut request = fetch_of(&self.topic, TopicId::ZERO, self.read.load(SeqCst));
            request.max_wait_ms = 500;
            let (error, batches) = client.fetch_in(12, &request);
            // A move ends a read from the disk that is under way.
            if error == ErrorCode::NotLeaderOrFollower {
                continue;
            }
            assert_eq!(error, ErrorCode::None, "{}", self.topic);
            let values = values_in(&batches);
            if values
                .iter()
                .any(|(offset, value)| self.check(*offset, value.as_bytes()))
            {
                return;
            }
        }
    }

    /// Without idempotence, which would hide a retry. At acks=0, only metadata tells the new shard.
    async fn produce(self: Arc<Self>, config: ClientConfig) {
        let config = config
            .set("acks", self.acks)
            .set("enable.idempotence", false)
            .set("linger.ms", 0)
            .set(
                "metadata.max.age.ms",
                if self.acks == 0 { 100 } else { 300_000 },
            );
        let producer = Producer::new(&config).await.unwrap();
        loop {
            eventually("the consumer keeps up", async || self.has_room()).await;
            let ((values, is_last), mut deliveries) = (self.next_values(), Vec::new());
            for (_, value) in &values {
                let record = ProducerRecord::to(&self.topic).value(value);
                deliveries.push(producer.send(record).await.unwrap());
                // Lets the record leave in a request of its own.
                tokio::task::yield_now().await;
            }
            try_join_all(deliveries).await.unwrap();
            if is_last {
                let is_read = async || self.read.load(SeqCst) == self.sent.load(SeqCst);
                return eventually("all is read", is_read).await;
            }
        }
    }

    async fn consume(self: Arc<Self>, config: ClientConfig) {
        let config = config.set("auto.offset.reset", "earliest").set(
            "fetch.mode",
            if self.acks == 1 { "fetch" } else { "subscribe" },
        );
        let mut consumer = Consumer::new(&config).await.unwrap();
        let partition = TopicPartition::new(&*self.topic, PartitionIndex::ZERO);
        consumer.assign(&[partition]).await.unwrap();
        loop {
            for record in consumer.poll(Duration::from_secs(1)).await.unwrap() {
                if self.check(record.offset, record.value.as_deref().unwrap()) {
                    return;
                }
            }
        }
    }
}
