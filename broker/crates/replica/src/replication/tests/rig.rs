use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use corelog_config::BrokerConfig;
use corelog_log::{
    JournalOptions, KnownTopics, LogConfig, LogOptions, PartitionLog, ShardLog, recover,
};
use corelog_metadata::{
    BrokerDefaults, BrokerRegistration, MetadataImage, MetadataRecord, PartitionImage,
    REPLICATION_LEVEL, SettingsOwner,
};
use corelog_peer::{Peers, Request};
use corelog_protocol::record::BatchBuilder;
use corelog_protocol::{
    Acks, BrokerId, Compression, LeaderEpoch, Offset, PartitionIndex, RouteHint, ShardId,
    Timestamp, TopicId,
};
use corelog_runtime::sim::{Machine, World};
use corelog_runtime::{BufferPool, Listener, Storage, now, sleep, spawn, unix_millis};
use corelog_telemetry::metrics::ShardMetrics;
use corelog_types::TopicPartition;

use crate::partition::{
    Assignment, IsrChange, Leader, Partition, ProduceCommand, SubmittedProduce,
};
use crate::replication::{Damaged, Replication, ReplicationParts, ReplicationRole};

pub(super) const ONE: BrokerId = BrokerId::new(1);
pub(super) const TWO: BrokerId = BrokerId::new(2);
pub(super) const BOTH: &[BrokerId] = &[ONE, TWO];
pub(super) const LAG_MAX: Duration = Duration::from_secs(2);
pub(super) const SECOND: Duration = Duration::from_secs(1);
const TOPIC: TopicId = TopicId::from_bytes([7; 16]);

/// The leader, epochs and ISR, the same for all partitions.
#[derive(Clone, Copy)]
pub(super) struct Roles {
    pub(super) leader: BrokerId,
    pub(super) leader_epoch: i32,
    pub(super) partition_epoch: i32,
    pub(super) in_sync: &'static [BrokerId],
}

impl Roles {
    pub(super) const FIRST: Self = Self {
        leader: ONE,
        leader_epoch: 0,
        partition_epoch: 0,
        in_sync: BOTH,
    };
    pub(super) const WITHOUT_FOLLOWER: Self = Self {
        in_sync: &[ONE],
        ..Self::FIRST
    };
    pub(super) const SECOND_LEADS: Self = Self {
        leader: TWO,
        leader_epoch: 1,
        partition_epoch: 1,
        in_sync: BOTH,
    };
}

pub(super) struct Node {
    pub(super) machine: Machine,
    pub(super) shard: Rc<Shard>,
}

pub(super) struct Shard {
    broker: BrokerId,
    image: RefCell<Arc<MetadataImage>>,
    pub(super) replication: Replication,
    pub(super) log: ShardLog,
    pub(super) logs: Vec<Rc<PartitionLog>>,
    pub(super) partitions: Vec<Rc<Partition>>,
    pub(super) metrics: Rc<ShardMetrics>,
    pub(super) damaged: Rc<Damaged>,
    pub(super) streams: Cell<usize>,
}

pub(super) fn id(index: usize) -> TopicPartition {
    TopicPartition {
        topic_id: TOPIC,
        partition: PartitionIndex::new(index as i32),
    }
}

/// Starts both brokers with one topic of `partitions` and `settings`. No roles are assigned yet.
pub(super) async fn start(
    world: &World,
    partitions: usize,
    settings: &[(&str, &str)],
) -> (Node, Node) {
    let registered = BOTH.iter().map(|&id| {
        MetadataRecord::BrokerRegistered(BrokerRegistration::new(
            id,
            &format!("10.0.0.{id}"),
            9190,
            1,
        ))
    });
    let level = MetadataRecord::FeatureLevelRaised {
        level: REPLICATION_LEVEL,
    };
    let topic = MetadataRecord::TopicCreated {
        id: TOPIC,
        name: "topic".to_owned(),
        internal: false,
        configs: owned(settings),
        partitions: vec![PartitionImage::with_replicas(BOTH); partitions],
    };
    let records: Vec<_> = registered.chain([level, topic]).collect();
    let image = MetadataImage::empty(BrokerDefaults::default()).apply(&records);
    let image = Arc::new(image.unwrap());
    let start = async |broker| {
        let machine = world.add_machine();
        let storage = Storage::simulated(machine.disk());
        let shard = machine.run(Shard::start(broker, storage, Arc::clone(&image)));
        let shard = shard.await.unwrap();
        Node { machine, shard }
    };
    (start(ONE).await, start(TWO).await)
}

fn owned(settings: &[(&str, &str)]) -> BTreeMap<String, String> {
    let settings = settings.iter();
    settings
        .map(|&(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// Waits for a condition, and returns the simulated time that it took.
pub(super) async fn until(what: &str, mut has_come: impl FnMut() -> bool) -> Duration {
    let began = now();
    while !has_come() {
        assert!(began.elapsed() < 120 * SECOND, "it never came: {what}");
        sleep(Duration::from_millis(1)).await;
    }
    began.elapsed()
}

/// Waits until the follower has all of the leader's logs, and compares them.
pub(super) async fn assert_equal(one: &Node, other: &Node) {
    until("equal log ends", || one.ends() == other.ends()).await;
    let bytes = async |it: &Shard| it.bytes().await;
    assert!(
        one.run(bytes).await == other.run(bytes).await,
        "the logs differ"
    );
}

impl Node {
    pub(super) async fn run<T: 'static>(&self, work: impl AsyncFnOnce(&Shard) -> T + 'static) -> T {
        let shard = Rc::clone(&self.shard);
        let work = self.machine.run(async move { work(&shard).await });
        work.await.unwrap()
    }

    pub(super) async fn assign(&self, roles: Roles) {
        self.run(async move |it| it.assign(roles)).await;
    }

    /// Replaces the cluster-wide broker settings.
    pub(super) async fn set(&self, settings: &[(&str, &str)]) {
        let record = MetadataRecord::SettingsChanged {
            owner: SettingsOwner::AllBrokers,
            settings: owned(settings),
        };
        let set = async move |it: &Shard| {
            let image = Arc::new(it.image.borrow().apply([&record]).unwrap());
            it.replication.set_image(&image);
            it.image.replace(image);
        };
        self.run(set).await;
    }

    /// Produces `count` single-record batches, waiting for each acknowledgement.
    pub(super) async fn produce(&self, index: usize, acks: Acks, count: usize, bytes: usize) {
        let produce = async move |it: &Shard| {
            for _ in 0..count {
                it.submit(index, acks, bytes).await.result.unwrap();
            }
        };
        self.run(produce).await;
    }

    pub(super) async fn next_proposal(&self) -> IsrChange {
        let next = async |it: &Shard| it.replication.proposals(1).await;
        let next = corelog_runtime::timeout(120 * SECOND, self.run(next)).await;
        next.unwrap().unwrap().remove(0).1
    }

    pub(super) fn ends(&self) -> Vec<Offset> {
        self.shard
            .logs
            .iter()
            .map(|it| it.log_end_offset())
            .collect()
    }

    pub(super) fn high_watermark(&self, index: usize) -> i64 {
        self.shard.partitions[index].offsets().high_watermark.get()
    }
}

impl Shard {
    async fn start(broker: BrokerId, storage: Storage, image: Arc<MetadataImage>) -> Rc<Self> {
        let recovered = recover(&storage, &KnownTopics::default()).await.unwrap();
        let options = LogOptions {
            journal: JournalOptions {
                file_bytes: 4 << 20,
                files: 2,
                ..JournalOptions::default()
            },
            cache_bytes_per_partition: 512 << 10,
            write_out_bytes: 256 << 10,
            ..LogOptions::default()
        };
        let (pool, shard) = (BufferPool::new(32 << 20), ShardId::new(0));
        let log = ShardLog::start_alone(storage, pool, options, shard, recovered.generation);
        let (log, metrics) = (log.await.unwrap(), Rc::<ShardMetrics>::default());
        let topic = image.topic_by_id(TOPIC).unwrap();
        let (mut logs, mut partitions) = (Vec::new(), Vec::new());
        for index in 0..topic.partitions.len() {
            let (dir, config) = (format!("topic-{index}"), LogConfig::from(&*topic.config));
            let opened = log.load_log(id(index), &dir, config, None);
            logs.push(opened.await.unwrap());
            partitions.push(Rc::new(Partition::open(
                &assignment(broker, Leader::Nobody, Roles::FIRST),
                &topic.config,
                Rc::clone(&logs[index]),
                log.clone(),
                Rc::clone(&metrics),
                64,
            )));
        }
        let shard = Rc::new(Self {
            broker,
            image: RefCell::new(image),
            replication: Replication::default(),
            log,
            logs,
            partitions,
            metrics,
            damaged: Rc::default(),
            streams: Cell::new(0),
        });
        Rc::clone(&shard).replicate();
        shard
    }

    fn replicate(self: Rc<Self>) {
        let peers = Peers::new(&BrokerConfig {
            broker_id: self.broker,
            cluster_nodes: "1@10.0.0.1:9190,2@10.0.0.2:9190".parse().unwrap(),
            ..BrokerConfig::default()
        });
        let parts = ReplicationParts {
            other_owner: Box::new(|_| None),
            broker: self.broker,
            peers: Rc::clone(&peers),
            log: self.log.clone(),
            metrics: Rc::clone(&self.metrics),
            damaged: Rc::clone(&self.damaged),
            throttles: Arc::default(),
            lag_max: LAG_MAX,
            receive_budget: 32 << 20,
        };
        self.replication.start(parts, self.image.borrow().clone());
        let (peer_acceptor, mut endpoints) = corelog_peer::peer_acceptor(1);
        let address = SocketAddr::from(([10, 0, 0, self.broker.get() as u8], 9190));
        spawn(corelog_peer::accept(
            Listener::bind(address).unwrap(),
            peer_acceptor,
        ))
        .detach();
        let accept_task = async move {
            while let Some(incoming) = endpoints.shards[0].next().await {
                let shard = Rc::clone(&self);
                let feed = async move |stream| {
                    shard.streams.update(|count| count + 1);
                    shard.replication.feed(stream).await;
                };
                let no_calls = async |request: Request| request.unknown();
                spawn(corelog_peer::serve_with_streams(
                    Rc::clone(&peers),
                    incoming,
                    no_calls,
                    feed,
                ))
                .detach();
            }
        };
        spawn(accept_task).detach();
    }

    pub(super) fn assign(&self, roles: Roles) {
        let epoch = LeaderEpoch::new(roles.leader_epoch);
        let route = RouteHint {
            broker: roles.leader,
            shard: ShardId::new(0),
        };
        let (leader, replication_role) = match roles.leader == self.broker {
            true => (Leader::This, ReplicationRole::Lead(epoch)),
            false => (Leader::Other(route), ReplicationRole::Follow(route, epoch)),
        };
        let image = self.image.borrow();
        self.replication.set_image(&image);
        let config = &image.topic_by_id(TOPIC).unwrap().config;
        for (index, partition) in self.partitions.iter().enumerate() {
            partition.assign(&assignment(self.broker, leader, roles), config);
            self.replication
                .assign(id(index), partition, Some(replication_role));
        }
    }

    pub(super) fn submit(&self, index: usize, acks: Acks, bytes: usize) -> SubmittedProduce {
        self.partitions[index].produce(ProduceCommand {
            topic_partition: id(index),
            leader_epoch: None,
            acks,
            batches: batch(bytes),
            deadline: now() + 60 * SECOND,
        })
    }

    async fn bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for log in &self.logs {
            let (mut from, end) = (log.log_start_offset(), log.log_end_offset());
            while from < end {
                let read = log.read(from, end, 1 << 20).await.unwrap();
                bytes.extend_from_slice(&read.to_bytes());
                from = read.next_offset;
            }
        }
        bytes
    }
}

fn assignment(broker: BrokerId, leader: Leader, roles: Roles) -> Assignment<'static> {
    Assignment {
        broker,
        leader,
        leader_epoch: LeaderEpoch::new(roles.leader_epoch),
        partition_epoch: roles.partition_epoch,
        replicas: BOTH,
        min_in_sync: 1,
        in_sync_replicas: roles.in_sync,
        is_recovering: false,
        mirror: None,
        reversed_end: None,
    }
}

fn batch(value_bytes: usize) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None, value_bytes + 100);
    let value = vec![corelog_runtime::random_u64() as u8; value_bytes];
    let timestamp = Timestamp::new(unix_millis());
    builder.append(timestamp, None, Some(&value), &[]).unwrap();
    builder.finish(None)
}
