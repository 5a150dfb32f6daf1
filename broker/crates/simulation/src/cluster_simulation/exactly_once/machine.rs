//! A two-shard broker with its controller but no listeners. It follows the real startup sequence.

use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_broker::broker::metadata_thread::serve_shard_requests;
use corelog_broker::broker::shard_thread::known_topics;
use corelog_config::BrokerConfig;
use corelog_controller::testing::alone;
use corelog_coordinator::group::classic::ClassicConfig;
use corelog_coordinator::group::consumer::ConsumerGroupConfig;
use corelog_coordinator::group::coordinator::CoordinatorConfig;
use corelog_coordinator::transaction::TransactionConfig;
use corelog_log::{CompactionOptions, JournalOptions, LogOptions, ShardLog, recover};
use corelog_metadata::command::{Command, NewTopic};
use corelog_metadata::{BrokerDefaults, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use corelog_protocol::{BrokerId, ProducerEpoch, ShardId};
use corelog_runtime::{BufferPool, Mesh, Progress, Storage, latest, spawn};
use corelog_shard::{OffsetsTopicOptions, Router, Shard, ShardParts, metadata_mesh_index};
use futures_util::future::join_all;

use super::member::SESSION;
use super::world::{PARTITIONS, Topic, World};

const BROKER: BrokerId = BrokerId::new(1);
const SHARDS: u16 = 2;

pub(super) struct Broker {
    shards: Vec<Shard>,
}

impl Broker {
    /// Returns `None` on a disk failure.
    pub(super) async fn start(storage: &Storage, world: &World) -> Option<Self> {
        let config = BrokerConfig::default();
        let (node, controller) = alone::start(storage, SHARDS).await?;
        let (image, incarnation) = (controller.image(), node.own().incarnation);
        let recovered = recover(storage, &known_topics(&image, BROKER)).await.ok()?;
        if let Some(suspect) = recovered.suspects.first() {
            world
                .model()
                .fail(format!("a partition is suspect: {suspect:?}"));
        }
        let mut meshes = Mesh::new(metadata_mesh_index(SHARDS) + 1, 16);
        let metadata_port = meshes.pop().unwrap();
        let meshes = (0..SHARDS).map(ShardId::new).zip(meshes);
        let (config, image, recovered) = (&config, &image, &recovered);
        let shards = meshes.map(|(id, mesh)| async move {
            let pool = BufferPool::new(8 << 20);
            let options = log_options(world);
            let log = ShardLog::start(
                storage.clone(),
                pool.clone(),
                options,
                id,
                recovered.generation,
            );
            let shard = Shard::new(ShardParts {
                id,
                shards: SHARDS,
                broker_id: BROKER,
                incarnation,
                mesh,
                log: log.await.ok()?,
                pool,
                data_dir: PathBuf::from("simulated"),
                metrics: Rc::default(),
                defaults: BrokerDefaults::default(),
                mailbox_commands: 4,
                mesh_messages: 4,
                coordinators: groups(),
                offsets_topic: OffsetsTopicOptions::from(config),
                transactions: TransactionConfig {
                    first_epoch: ProducerEpoch::new(world.first_epoch),
                    ..TransactionConfig::default()
                },
            });
            let progress = Progress::default();
            shard
                .open_partitions(Arc::clone(image), recovered, &progress)
                .await;
            Some(shard)
        });
        let shards: Vec<Shard> = join_all(shards).await.into_iter().collect::<Option<_>>()?;
        let (publisher, _) = latest::channel(Arc::clone(image));
        for shard in &shards {
            shard.serve();
            shard.follow(publisher.subscribe());
        }
        controller.publish(move |image| publisher.publish(image));
        spawn(async move { serve_shard_requests(&node, &metadata_port).await }).detach();
        Some(Self { shards })
    }

    pub(super) fn routers(&self) -> Vec<Router> {
        self.shards.iter().map(Shard::router).collect()
    }

    pub(super) fn compact(&self, backoff: Duration) {
        for shard in &self.shards {
            shard.compact_logs(backoff);
        }
    }

    /// Creates the internal topics too, to give them small, frequently compacted segments.
    pub(super) async fn create_topics(&self, world: &World) {
        let topic = |name: &str, durabilities: &[&str], is_compacted: bool| {
            let mut configs = vec![
                ("durability", world.pick(durabilities)),
                ("segment.bytes", "16384"),
                ("segment.ms", world.pick(&["8", "30", "100000"])),
                ("file.delete.delay.ms", world.pick(&["0", "10"])),
            ];
            if is_compacted {
                configs.extend([
                    ("cleanup.policy", "compact"),
                    ("min.cleanable.dirty.ratio", "0.01"),
                    ("delete.retention.ms", world.pick(&["1", "20", "100000"])),
                ]);
            }
            let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
            NewTopic {
                name: name.to_owned(),
                partitions: Some(PARTITIONS),
                replication_factor: None,
                configs: configs.into_iter().map(owned).collect(),
                id: None,
                assignment: None,
            }
        };
        let any = ["sync", "written", "memory"];
        let ours = Topic::ALL.map(|it| topic(it.name(), &any, it == Topic::Table));
        let theirs = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC].map(|name| topic(name, &["sync"], true));
        let command = Command::CreateTopics {
            topics: ours.into_iter().chain(theirs).collect(),
            validate_only: false,
        };
        let router = self.shards[0].router();
        let created = router.control(command).await;
        let image = router.image();
        assert_eq!(image.topics().count(), 5, "{created:?}");
        let ids = Topic::ALL.map(|it| image.topic(it.name()).unwrap().id);
        world.topic_ids.set(ids.into()).unwrap();
    }
}

fn groups() -> CoordinatorConfig {
    CoordinatorConfig {
        consumer: Arc::new(ConsumerGroupConfig {
            session_timeout: SESSION,
            heartbeat_interval: SESSION / 10,
            ..ConsumerGroupConfig::default()
        }),
        classic: ClassicConfig {
            min_session_timeout: Duration::ZERO,
            initial_rebalance_delay: Duration::ZERO,
            ..ClassicConfig::default()
        },
        ..CoordinatorConfig::default()
    }
}

/// Small limits, so that a few dozen transactions cause checkpoints, disk reads and full compaction
/// maps.
fn log_options(world: &World) -> LogOptions {
    LogOptions {
        journal: JournalOptions {
            file_bytes: 1 << 20,
            files: 2,
            checkpoint_bytes: 1 << world.draw(14..20),
            ..JournalOptions::default()
        },
        write_out_bytes: 8 << 10,
        cache_bytes_per_partition: world.pick(&[0, 64 << 10]),
        bypass_bytes: world.pick(&[8 << 10, 64 << 10]),
        read_bytes: 16 << 10,
        lent_bytes: 1 << 20,
        open_files: 16,
        compaction: CompactionOptions {
            map_bytes: 24 * world.pick(&[4, 100]),
            io_bytes: 16 << 10,
            ..CompactionOptions::default()
        },
        ..LogOptions::default()
    }
}
