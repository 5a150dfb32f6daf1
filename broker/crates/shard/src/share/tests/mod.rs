//! Share sessions on a simulated broker of two shards, without a listener.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod costs;
mod dead_letters;
mod extracts;
mod faults;
mod fetching;
mod memory;
mod subscribing;

use std::sync::Arc;
use std::time::Duration;

use corelog_config::BrokerConfig;
use corelog_coordinator::group::coordinator::{Command, CoordinatorConfig};
use corelog_coordinator::group::share::{NewStartOffset, ShareCommand};
use corelog_coordinator::share::Acknowledgement;
use corelog_log::{KnownTopics, LogOptions, ShardLog, recover};
use corelog_metadata::{
    MetadataRecord, OFFSETS_TOPIC, PartitionChange, SHARE_GROUPS_LEVEL, SettingsOwner, shard_of,
};
use corelog_protocol::record::BatchBuilder;
use corelog_protocol::{
    Compression, ErrorCode, Offset, PartitionIndex, ShardId, Timestamp, TopicId,
};
use corelog_runtime::{
    BufferPool, Mesh, MeshPort, Progress, SimulatedDisk, Simulator, Storage, now, sleep, spawn,
    unix_millis,
};
use corelog_types::{GroupId, TopicPartition};
use futures_util::future::{join, join_all};

use super::{ShareFetchParams, ShareOutcome, ShareSession};
use crate::coordination::coordinator_log::append_of;
use crate::testing::one_topic::{BROKER, OneTopic};
use crate::testing::parts::{log_options, only_shard};
use crate::{Router, Shard, ShardMessage, ShardParts};

const SHARDS: u16 = 2;
const GROUP: &str = "workers";
const MAX_SESSIONS: u32 = 70;
const OFFSETS: OneTopic = OneTopic {
    id: TopicId::from_bytes([7; 16]),
    name: OFFSETS_TOPIC,
    partitions: 1,
    configs: &[("cleanup.policy", "compact")],
};
const JOBS: OneTopic = OneTopic {
    id: TopicId::from_bytes([8; 16]),
    name: "jobs",
    partitions: 4,
    configs: &[],
};
const DEAD_LETTERS: OneTopic = OneTopic {
    id: TopicId::from_bytes([9; 16]),
    name: "dlq.jobs",
    partitions: 1,
    configs: &[
        ("errors.deadletterqueue.group.enable", "true"),
        ("max.message.bytes", "2000"),
    ],
};
const FIRST: TopicPartition = partition_of(&JOBS, 0);
const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

const fn partition_of(topic: &OneTopic, index: i32) -> TopicPartition {
    TopicPartition {
        topic_id: topic.id,
        partition: PartitionIndex::new(index),
    }
}

fn all_jobs() -> [TopicPartition; 4] {
    [0, 1, 2, 3].map(|index| partition_of(&JOBS, index))
}

fn owner_of(id: TopicPartition) -> usize {
    shard_of(id.topic_id, id.partition, None, SHARDS)
        .get()
        .into()
}

struct Broker {
    shards: Vec<Shard>,
    /// One for each shard.
    disks: Vec<SimulatedDisk>,
}

/// The group exists, and starts at offset 0 in all partitions.
fn simulate(test: impl AsyncFnOnce(&Broker)) {
    Simulator::new(1).run(async {
        let broker = Broker::start().await;
        broker.reset(0).await;
        test(&broker).await;
        broker.shards.iter().for_each(Shard::end);
    });
}

impl Broker {
    async fn start() -> Self {
        let (mut shards, mut disks) = (Vec::new(), Vec::new());
        let config = BrokerConfig {
            group_share_max_share_sessions: MAX_SESSIONS,
            ..BrokerConfig::default()
        };
        let (config, counts) = (Arc::new(config), Arc::default());
        for (id, mesh) in (0..SHARDS).zip(Mesh::new(SHARDS.into(), 256)) {
            let disk = SimulatedDisk::new(id.into());
            let shard = start_shard(ShardId::new(id), mesh, &disk).await;
            shard.configure_share_groups(Arc::clone(&config), Arc::clone(&counts));
            drop(shard.serve());
            shards.push(shard);
            disks.push(disk);
        }
        Self { shards, disks }
    }

    /// On the shard that does not own [`FIRST`].
    fn router(&self) -> Router {
        self.shards[1 - owner_of(FIRST)].router()
    }

    fn member(&self, partitions: &[TopicPartition]) -> Member {
        let router = self.router();
        let mut session = router.open_share_session(GroupId::new(GROUP)).unwrap();
        for id in partitions {
            session.add(&router, *id).unwrap();
        }
        Member { router, session }
    }

    async fn apply(&self, record: MetadataRecord) {
        let image = Arc::new(self.router().image().apply(&[record]).unwrap());
        for shard in &self.shards {
            shard.0.apply(Arc::clone(&image), None).await;
        }
    }

    async fn configure(&self, settings: &[(&str, &str)]) {
        let owner = SettingsOwner::Group(GROUP.to_owned());
        let settings = settings
            .iter()
            .map(|it| (it.0.into(), it.1.into()))
            .collect();
        self.apply(MetadataRecord::SettingsChanged { owner, settings })
            .await;
    }

    async fn set_led(&self, id: TopicPartition, is_led: bool) {
        let changes = vec![PartitionChange {
            leader: Some(is_led.then_some(BROKER)),
            ..PartitionChange::of(id.partition)
        }];
        let id = id.topic_id;
        self.apply(MetadataRecord::PartitionsChanged { id, changes })
            .await;
    }

    async fn reset(&self, offset: i64) {
        self.reset_group(GROUP, offset).await.unwrap();
    }

    async fn reset_group(&self, group: &str, offset: i64) -> Result<(), ErrorCode> {
        let offsets = all_jobs().map(|partition| NewStartOffset {
            partition,
            offset: Offset::new(offset),
            leader_epoch: None,
        });
        let command = Command::Share(ShareCommand::AlterOffsets(offsets.into()));
        let router = self.router();
        let outcome = router.group(GroupId::new(group), command, Duration::ZERO);
        outcome.await.result.map(drop).map_err(|it| it.code)
    }

    /// Appends one batch, on the owning shard.
    async fn produce_values(&self, id: TopicPartition, values: &[&[u8]]) {
        self.produce_with(Compression::None, id, values).await;
    }

    async fn produce_with(&self, codec: Compression, id: TopicPartition, values: &[&[u8]]) {
        let mut batch = BatchBuilder::new(codec, 0);
        for value in values {
            batch
                .append(Timestamp::new(unix_millis()), None, Some(value), &[])
                .unwrap();
        }
        let router = self.shards[owner_of(id)].router();
        let produced = router.produce(append_of(id, None, batch.finish(None)), None);
        produced.await.result.unwrap();
    }

    async fn produce(&self, id: TopicPartition, records: usize) {
        self.produce_values(id, &vec![&b"job"[..]; records]).await;
    }

    /// The sum of a counter or a gauge.
    fn metric(&self, name: &str) -> u64 {
        let snapshots = self.shards.iter().map(|it| it.router().snapshot());
        let all = snapshots.flat_map(|it| it.counters.into_iter().chain(it.gauges));
        all.filter(|it| it.0 == name)
            .map(|it| it.2)
            .reduce(u64::wrapping_add)
            .unwrap()
    }

    async fn wait_for_metric(&self, name: &str, value: u64) {
        let began = now();
        while self.metric(name) != value {
            assert!(
                began.elapsed() < 10 * SECOND,
                "{name} is {}",
                self.metric(name)
            );
            sleep(SECOND / 20).await;
        }
    }
}

async fn start_shard(id: ShardId, mesh: MeshPort<ShardMessage>, disk: &SimulatedDisk) -> Shard {
    let mut records = vec![MetadataRecord::FeatureLevelRaised {
        level: SHARE_GROUPS_LEVEL,
    }];
    for topic in [JOBS, DEAD_LETTERS] {
        let all = topic.image().to_records().into_iter();
        records.extend(all.filter(|it| matches!(it, MetadataRecord::TopicCreated { .. })));
    }
    let known = [OFFSETS, JOBS, DEAD_LETTERS].map(|it| it.known().partitions);
    let known = KnownTopics {
        partitions: known.into_iter().flatten().collect(),
        ..KnownTopics::default()
    };
    let (storage, pool) = (Storage::simulated(disk.clone()), BufferPool::new(16 << 20));
    let recovered = recover(&storage, &known).await.unwrap();
    let options = LogOptions {
        journal: log_options().journal,
        lent_bytes: 4 << 20,
        ..LogOptions::default()
    };
    let log = ShardLog::start_alone(storage, pool.clone(), options, id, recovered.generation);
    let shard = Shard::new(ShardParts {
        id,
        shards: SHARDS,
        mesh,
        mesh_messages: 64,
        coordinators: CoordinatorConfig {
            share_memory_bytes: 128 << 10,
            ..CoordinatorConfig::default()
        },
        ..only_shard(log.await.unwrap(), pool)
    });
    let image = Arc::new(OFFSETS.image().apply(&records).unwrap());
    shard
        .open_partitions(image, &recovered, &Progress::default())
        .await;
    shard
}

struct Member {
    router: Router,
    session: ShareSession,
}

fn up_to(max_records: u32, max_wait: Duration) -> ShareFetchParams {
    ShareFetchParams {
        max_wait,
        min_bytes: 1,
        max_bytes: 1 << 20,
        max_records,
        batch_size: max_records,
        is_record_limit: true,
    }
}

/// The first offset, last offset and delivery count of each range.
fn ranges(outcomes: &[ShareOutcome]) -> Vec<(i64, i64, i16)> {
    assert!(
        outcomes.iter().all(|it| it.fetch_error.is_none()),
        "{outcomes:?}"
    );
    let acquired = outcomes.iter().flat_map(|it| &it.acquired);
    acquired
        .map(|it| {
            (
                it.first_offset.get(),
                it.last_offset.get(),
                it.delivery_count,
            )
        })
        .collect()
}

impl Member {
    async fn fetch_with(&mut self, params: ShareFetchParams) -> Vec<ShareOutcome> {
        let response = (self.router).share_request(
            &mut self.session,
            Vec::new(),
            false,
            Some(params),
            &|_| Ok(()),
        );
        response.await.partitions
    }

    async fn fetch(&mut self, max_records: u32, max_wait: Duration) -> Vec<(i64, i64, i16)> {
        ranges(&self.fetch_with(up_to(max_records, max_wait)).await)
    }

    async fn fetch_error(&mut self) -> ErrorCode {
        let outcome = self.fetch_with(up_to(1, MINUTE)).await.remove(0);
        outcome.fetch_error.unwrap().code
    }

    async fn acknowledge(&mut self, first: i64, last: i64, kind: i8) -> Result<(), ErrorCode> {
        let batch = Acknowledgement {
            first_offset: first,
            last_offset: last,
            types: vec![kind],
        };
        let batches = vec![(FIRST, vec![batch])];
        let is_renew = kind == Acknowledgement::RENEW;
        let response =
            (self.router).share_request(&mut self.session, batches, is_renew, None, &|_| Ok(()));
        let error = response
            .await
            .partitions
            .into_iter()
            .find_map(|it| it.acknowledge_error);
        error.map_or(Ok(()), |it| Err(it.code))
    }

    async fn accept(&mut self, first: i64, last: i64) -> Result<(), ErrorCode> {
        self.acknowledge(first, last, Acknowledgement::ACCEPT).await
    }
}
