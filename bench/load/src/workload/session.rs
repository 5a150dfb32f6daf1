//! The cluster under test: its topics, and clients with the run's settings.

mod openmessaging;
mod settings;

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use corelog_client::{ClientConfig, GroupConsumer, TopicPartition};
use corelog_protocol::{Acks, Compression, Durability, PartitionIndex};
use corelog_testbed::cores::CoreLayout;
use corelog_testbed::replication::Replication;
use corelog_testbed::shards::{BusiestShard, ShardCounts};
use corelog_testbed::{interrupt, leftovers, machine};
use futures_util::future::join_all;

use super::clients;
use super::consume::OffsetRange;
#[cfg(feature = "kafka")]
use crate::client::kafka::{KafkaAdmin, KafkaReceiver, Levels};
use crate::client::native::{self, MAX_POLL_RECORDS, NativeAdmin, NativeReceiver};
#[cfg(feature = "nats")]
use crate::client::nats::NatsReceiver;
#[cfg(feature = "redis")]
use crate::client::redis::{RedisAdmin, RedisReceiver};
use crate::client::settings::{ClientSettings, Properties, Role, describe};
use crate::client::{Admin, ClientDescription, Receiver, Sender, TopicOptions, native_config};
use crate::servers::Servers;
use crate::watchdog;

/// The auto-commit interval. Shorter than Kafka's five seconds, so that a slice has several
/// commits.
const COMMIT_INTERVAL: Duration = Duration::from_millis(200);

/// What a batch may need beyond the values of its records.
const BATCH_OVERHEAD: usize = 4 << 10;

/// How long brokers may take to respond the first call.
const FIRST_CONTACT: Duration = Duration::from_secs(3);

/// How long they may take to create or delete a topic.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// Timeout for sent records to appear in the end offsets. `SHOWN` applies to acknowledged ones.
const ARRIVAL: Duration = Duration::from_secs(30);
const SHOWN: Duration = Duration::from_secs(5);

/// Topics that are created or deleted concurrently.
const TOPICS_AT_ONCE: usize = 32;

/// Between checks of the ends.
const ARRIVAL_STEP: Duration = Duration::from_millis(5);

pub struct Session {
    pub(crate) options: SessionOptions,
    servers: Servers,
    /// Numbers the topics created.
    topics: AtomicU32,
    groups: AtomicU32,
    /// The topics that the run has created and not deleted.
    created: Mutex<Vec<String>>,
    /// Keeps the topics and groups of two runs on one cluster apart.
    run: u32,
    retention_bytes: Option<usize>,
    replication: OnceLock<Option<Replication>>,
    /// Of the topic that `--topic` names, if it exists.
    existing_partitions: OnceLock<i32>,
    described: Mutex<ClientDescription>,
}

/// The settings of a run's topics and clients.
#[derive(Debug)]
pub struct SessionOptions {
    /// Whether the broker runs in this process.
    pub is_embedded: bool,
    /// The topic that `--topic` names.
    pub topic: Option<String>,
    /// `None`: the brokers' default.
    pub replication_factor: Option<i16>,
    pub partitions: i32,
    pub record_size: usize,
    /// Bytes of the largest batch that a topic must take.
    pub largest_batch: usize,
    pub producers: usize,
    pub consumers: usize,
    /// `None`: the default of each load.
    pub linger_ms: Option<u32>,
    pub acks: Acks,
    pub compression: Compression,
    /// Whether each record has a key of its own.
    pub has_keys: bool,
    pub settings: ClientSettings,
    pub cores: CoreLayout,
}

/// The durabilities at which brokers can be measured.
#[derive(Debug)]
pub enum Durabilities {
    Any,
    /// A topic can have these, and `why` says why it can have no other.
    Only {
        supported: Vec<Durability>,
        why: &'static str,
    },
    /// The server's settings decide for all topics, as the `note` explains.
    Fixed {
        durability: Durability,
        note: String,
    },
}

/// A topic to send to.
#[derive(Clone, Debug)]
pub struct Topic {
    pub name: String,
    pub partitions: i32,
    /// Whether the topic predates the run, and so is kept.
    existing: bool,
}

impl Topic {
    fn partitions_of(name: &str, count: i32) -> Vec<TopicPartition> {
        let indexes = (0..count).map(PartitionIndex::new);
        indexes.map(|it| TopicPartition::new(name, it)).collect()
    }
}

impl Session {
    pub fn new(options: SessionOptions, servers: Servers) -> Self {
        Self {
            options,
            servers,
            topics: AtomicU32::new(0),
            groups: AtomicU32::new(0),
            created: Mutex::default(),
            run: rand::random(),
            retention_bytes: None,
            replication: OnceLock::new(),
            existing_partitions: OnceLock::new(),
            described: Mutex::default(),
        }
    }

    /// From now on clients get these settings, for the same brokers.
    pub fn switch_to(&mut self, options: SessionOptions) {
        self.options = options;
    }

    /// From now on each partition of a new topic keeps this much.
    pub fn set_retention(&mut self, bytes: Option<usize>) {
        self.retention_bytes = bytes;
    }

    pub fn servers(&self) -> &Servers {
        &self.servers
    }

    /// Raises the limit of open files for this many clients, and fails if the hard limit is too low.
    /// In Corelog's protocol, each client connects to as many `shards`.
    pub fn ensure_open_files(
        &self,
        clients: usize,
        shards: usize,
        what: &str,
        remedy: &str,
    ) -> Result<()> {
        /// For everything but the clients.
        const OTHER_FILES: u64 = 256;
        let limit = machine::raise_open_files_limit();
        let limit = limit.context("cannot raise the limit of open files")?;
        // A client may keep its bootstrap connection, and librdkafka has pipes for its threads.
        let native = 1 + shards.max(1) as u64;
        let of_client = match self.servers.plain_streams() {
            Some(_) => 1,
            None if self.servers.are_native() => native,
            None => 7,
        };
        let of_broker = if self.options.is_embedded { native } else { 0 };
        let needed = (clients as u64)
            .saturating_mul(of_client + of_broker)
            .saturating_add(OTHER_FILES);
        ensure!(
            needed <= limit,
            "{clients} {what} need about {needed} open files, and the limit is {limit}: raise it with \
             `ulimit -n {needed}`, or {remedy}"
        );
        Ok(())
    }

    /// This may be the first request, so its timeout is short.
    pub fn shard_counts(&self) -> Result<ShardCounts> {
        self.block_on(async || {
            if !self.servers.are_native() {
                return Ok(ShardCounts::default());
            }
            NativeAdmin::new(self.config(), FIRST_CONTACT)
                .await?
                .shard_counts()
                .await
        })
    }

    /// `written` has all partitions of the topic, in order. A failure does not end the run.
    pub fn busiest_shard(&self, topic: &Topic, written: &[OffsetRange]) -> Option<BusiestShard> {
        if !self.servers.are_native() || interrupt::requested() {
            return None;
        }
        let records = Vec::from_iter(written.iter().map(OffsetRange::length));
        let busiest = self.block_on(async || {
            let admin = NativeAdmin::new(self.config(), FIRST_CONTACT).await?;
            admin.busiest_shard(&topic.name, &records).await
        });
        busiest
            .inspect_err(|error| tracing::warn!("{error:#}"))
            .ok()?
    }

    /// Of the run's first topic.
    pub fn replication(&self) -> Option<Replication> {
        *self.replication.get()?
    }

    /// A failure does not end the run: the broker asked may not know a new topic yet.
    async fn observe_replication(&self, admin: &Admin, topic: &str) {
        if self.replication.get().is_none() {
            match admin.replication(topic).await {
                Ok(found) => _ = self.replication.set(found),
                Err(error) => tracing::warn!("{error:#}"),
            }
        }
    }

    /// `progress` counts the bytes of records acknowledged.
    pub async fn sender<'p>(
        &self,
        batch_size: usize,
        linger_ms: u32,
        progress: Option<&'p AtomicU64>,
    ) -> Result<Sender<'p>> {
        let options = self.sender_options(batch_size, linger_ms)?;
        Sender::connect(&self.servers, &options, progress).await
    }

    pub async fn receiver(&self) -> Result<Receiver> {
        let settings = self.settings(Role::Consumer, &[])?;
        self.receiver_with(&settings).await
    }

    /// A consumer that only asks for offsets, and that the report does not describe.
    async fn offset_reader(&self) -> Result<Receiver> {
        self.receiver_with(&Properties::new()).await
    }

    async fn receiver_with(&self, settings: &Properties) -> Result<Receiver> {
        Ok(match &self.servers {
            Servers::Native(_) => {
                Receiver::Native(NativeReceiver::new(native::with(self.config(), settings)).await?)
            }
            #[cfg(feature = "kafka")]
            Servers::Kafka(servers) => Receiver::Kafka(KafkaReceiver::new(servers, settings)?),
            #[cfg(feature = "nats")]
            Servers::Nats(servers) => {
                Receiver::Nats(NatsReceiver::new(servers, self.options.record_size).await?)
            }
            #[cfg(feature = "redis")]
            Servers::Redis(server) => {
                Receiver::Redis(RedisReceiver::new(server, self.options.record_size).await?)
            }
        })
    }

    /// The name of a group that nobody has used.
    pub fn new_group(&self) -> String {
        let number = self.groups.fetch_add(1, Ordering::Relaxed);
        format!("corelog-bench-{:08x}-{number}", self.run)
    }

    /// A member of the group that reads as [`Session::receiver`] does, and
    /// commits by itself.
    pub(crate) async fn group_consumer(&self, group: &str) -> Result<GroupConsumer> {
        let settings = self.settings(
            Role::GroupMember,
            &[
                ("group.remote.assignor", &"uniform"),
                ("max.poll.records", &MAX_POLL_RECORDS),
                ("auto.commit.interval.ms", &COMMIT_INTERVAL.as_millis()),
            ],
        )?;
        native::group_consumer(native::with(self.config(), &settings), group).await
    }

    /// Deletes a group that all members have left. Members that were interrupted may not have left:
    /// then the group stays until its offsets expire.
    pub fn delete_group(&self, group: &str) -> Result<()> {
        if interrupt::requested() {
            return Ok(());
        }
        self.block_on(async || {
            let admin = NativeAdmin::new(self.config(), RESPONSE_TIMEOUT).await?;
            admin.delete_group(group).await
        })
    }

    /// The `--topic` topic and its durability, if it exists. This is the first request, so its
    /// timeout is short.
    pub async fn existing_topic(&self) -> Result<Option<(Topic, Option<Durability>)>> {
        let admin = self.admin(FIRST_CONTACT).await?;
        let (Some(name), false) = (&self.options.topic, self.options.is_embedded) else {
            return Ok(None);
        };
        let standing = admin.topic(name).await?;
        if standing.is_some() {
            ensure!(
                self.options.settings.topic.is_empty(),
                "topic {name} exists, and keeps its settings: leave out the topic settings, or name another topic"
            );
            self.observe_replication(&admin, name).await;
        }
        if let Some((asked, found)) = self.options.replication_factor.zip(self.replication()) {
            ensure!(
                usize::try_from(asked) == Ok(found.factor),
                "topic {name} exists with replication factor {}: leave out --replication-factor, or name another topic",
                found.factor
            );
        }
        Ok(standing.map(|standing| {
            let existing = Topic {
                name: name.clone(),
                partitions: i32::try_from(standing.partitions).unwrap_or(i32::MAX),
                existing: true,
            };
            self.existing_partitions.get_or_init(|| existing.partitions);
            (existing, standing.durability)
        }))
    }

    /// Fails if the brokers do not support the options. `standing` is the durability of an existing
    /// topic, which needs no further check.
    pub async fn durabilities(&self, standing: Option<Durability>) -> Result<Durabilities> {
        if let Some(name) = self.servers.plain_streams() {
            let SessionOptions {
                acks, compression, ..
            } = &self.options;
            ensure!(
                *acks == Acks::All,
                "--acks {acks} does not apply to {name}, which acknowledges every record: leave \
                 it out"
            );
            ensure!(
                *compression == Compression::None,
                "--compression {compression} does not apply to {name}, which takes records as \
                 they are: leave it out"
            );
        }
        if standing.is_some() {
            return Ok(Durabilities::Any);
        }
        match &self.servers {
            Servers::Native(_) => Ok(Durabilities::Any),
            #[cfg(feature = "kafka")]
            Servers::Kafka(servers) => {
                let levels = KafkaAdmin::new(servers, RESPONSE_TIMEOUT)?.levels().await?;
                let mut supported = vec![Durability::Memory, Durability::Written, Durability::Sync];
                supported.retain(|it| levels.have(*it));
                let why = levels.why();
                Ok(Durabilities::Only { supported, why })
            }
            #[cfg(feature = "nats")]
            Servers::Nats(_) => {
                let why = "NATS JetStream has no figures at `sync`: when it flushes is a setting of the server \
                           (sync_interval), which clients cannot see";
                let supported = vec![Durability::Memory, Durability::Written];
                Ok(Durabilities::Only { supported, why })
            }
            #[cfg(feature = "redis")]
            Servers::Redis(server) => {
                let admin = RedisAdmin::new(server, RESPONSE_TIMEOUT).await?;
                let durability = admin.durability().await?;
                let note = format!(
                    "Redis has figures at `{durability}` alone, which its settings appendonly and appendfsync make \
                     of every acknowledgement."
                );
                Ok(Durabilities::Fixed { durability, note })
            }
        }
    }

    pub fn create_topic(&self, durability: Durability, partitions: i32) -> Result<Topic> {
        self.block_on(async || {
            let number = self.topics.fetch_add(1, Ordering::Relaxed);
            let name = match &self.options.topic {
                Some(name) => format!("{name}-{number}"),
                None => format!("corelog-bench-{:08x}-{number}", self.run),
            };
            let admin = self.admin(RESPONSE_TIMEOUT).await?;
            self.create_named(&admin, &name, Some(durability), partitions)
                .await?;
            Ok(Topic {
                name,
                partitions,
                existing: false,
            })
        })
    }

    async fn create_named(
        &self,
        admin: &Admin,
        name: &str,
        durability: Option<Durability>,
        partitions: i32,
    ) -> Result<()> {
        let largest = self.options.largest_batch.max(self.options.record_size) + BATCH_OVERHEAD;
        let created = admin.create_topic(TopicOptions {
            name,
            partitions,
            replication_factor: self.options.replication_factor,
            durability,
            settings: &self.options.settings.topic,
            largest,
            retention_bytes: self.retention_bytes,
        });
        // A creation that fails may leave the topic. A name that the user chose may be taken.
        if self.options.topic.is_none() {
            self.remember(name);
        }
        let settings = created.await?;
        describe(&mut self.described().topic, &settings);
        if self.options.topic.is_some() {
            self.remember(name);
        }
        self.observe_replication(admin, name).await;
        Ok(())
    }

    fn remember(&self, topic: &str) {
        self.created().push(topic.to_owned());
        if !self.options.is_embedded {
            leftovers::add(self.servers.list(), topic);
        }
    }

    fn created(&self) -> MutexGuard<'_, Vec<String>> {
        self.created.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Deletes every topic that this run has created and not deleted. True if there were some, and
    /// all are gone.
    pub async fn delete_leftover_topics(&self) -> bool {
        let names = std::mem::take(&mut *self.created());
        !names.is_empty() && self.delete_topics(&names).await
    }

    /// Tries all of them, and warns if some are left.
    pub async fn delete_topics(&self, names: &[String]) -> bool {
        let delete_all = async {
            // Fails early if the brokers are gone.
            self.admin(FIRST_CONTACT).await?;
            let admin = &self.admin(RESPONSE_TIMEOUT).await?;
            let delete = |name| async move {
                match admin.delete_topic(name).await {
                    // Its creation may have failed.
                    Err(_) if admin.topic(name).await?.is_none() => {}
                    deleted => deleted?,
                }
                leftovers::remove(self.servers.list(), name);
                anyhow::Ok(())
            };
            let mut outcome = anyhow::Ok(());
            for names in names.chunks(TOPICS_AT_ONCE) {
                let deleted = join_all(names.iter().map(|it| delete(it.as_str()))).await;
                outcome = deleted.into_iter().fold(outcome, Result::and);
            }
            outcome
        };
        let deleted = delete_all.await;
        if let Err(error) = &deleted {
            tracing::warn!("cannot delete the run's topics: {error:#}");
        }
        deleted.is_ok()
    }

    /// What the brokers can store together until the fullest has only its reserve left, if all get
    /// equal parts. `None` if they do not tell.
    pub fn free_disk_bytes(&self) -> Result<Option<u64>> {
        self.block_on(async || {
            let admin = self.admin(RESPONSE_TIMEOUT).await?;
            let free = admin.free_disk_bytes().await.unwrap_or_default();
            let room = free
                .values()
                .flatten()
                .map(|it| it.saturating_sub(watchdog::reserve(*it)));
            Ok(room.min().map(|it| it.saturating_mul(free.len() as u64)))
        })
    }

    /// The default of this kind of broker, whose rows the short report shows first.
    pub async fn unconfigured_durability(&self) -> Result<Durability> {
        #[cfg(feature = "kafka")]
        if let Servers::Kafka(servers) = &self.servers {
            let levels = KafkaAdmin::new(servers, RESPONSE_TIMEOUT)?.levels().await?;
            if !matches!(levels, Levels::All) {
                return Ok(Durability::Written);
            }
        }
        Ok(Durability::Sync)
    }

    /// Deletes a topic that this run created.
    pub fn delete_topic(&self, topic: &Topic) -> Result<()> {
        self.block_on(async || {
            if topic.existing {
                return Ok(());
            }
            let admin = self.admin(RESPONSE_TIMEOUT).await?;
            admin.delete_topic(&topic.name).await?;
            self.created().retain(|it| *it != topic.name);
            leftovers::remove(self.servers.list(), &topic.name);
            Ok(())
        })
    }

    /// Each partition's end offset, as an empty range.
    pub fn ends(&self, topic: &Topic) -> Result<Vec<OffsetRange>> {
        self.block_on(async || {
            let partitions = Topic::partitions_of(&topic.name, topic.partitions);
            ends_of(&self.offset_reader().await?, partitions).await
        })
    }

    /// The ranges appended since `before`. Waits for `sent` records, since acks=0 records may still
    /// be in flight. On timeout it returns fewer, and the read-back reports which are missing.
    pub fn written_since(&self, before: &[OffsetRange], sent: u64) -> Result<Vec<OffsetRange>> {
        self.block_on(async || {
            let receiver = self.offset_reader().await?;
            let partitions: Vec<TopicPartition> = before
                .iter()
                .map(|stretch| stretch.partition.clone())
                .collect();
            let timeout = match self.options.acks {
                Acks::None => ARRIVAL,
                Acks::Leader | Acks::All => SHOWN,
            };
            let deadline = Instant::now() + timeout;
            loop {
                let ends = ends_of(&receiver, partitions.clone()).await?;
                let written = between(before, ends);
                let arrived: u64 = written.iter().map(OffsetRange::length).sum();
                if arrived >= sent || interrupt::requested() || Instant::now() >= deadline {
                    return Ok(written);
                }
                tokio::time::sleep(ARRIVAL_STEP).await;
            }
        })
    }

    /// Makes requests that are not timed, on a client core.
    fn block_on<T: Send>(&self, requests: impl AsyncFn() -> Result<T> + Sync) -> Result<T> {
        clients::run_one(&self.options.cores, || requests())
    }

    async fn admin(&self, timeout: Duration) -> Result<Admin> {
        // The brokers may be dead.
        let timeout = interrupt::failure().map_or(timeout, |_| FIRST_CONTACT);
        Admin::connect(&self.servers, self.config(), timeout).await
    }

    /// The native client's configuration.
    fn config(&self) -> ClientConfig {
        native_config(&self.servers)
    }
}

async fn ends_of(receiver: &Receiver, partitions: Vec<TopicPartition>) -> Result<Vec<OffsetRange>> {
    let ends = receiver.ends(&partitions).await?;
    let stretches = partitions.into_iter().zip(ends);
    Ok(stretches
        .map(|(partition, end)| OffsetRange {
            partition,
            start: end,
            end,
        })
        .collect())
}

/// From the ends of `before` to those of `after`.
fn between(before: &[OffsetRange], mut after: Vec<OffsetRange>) -> Vec<OffsetRange> {
    for (after, before) in after.iter_mut().zip(before) {
        after.start = before.end;
    }
    after
}
