//! The cluster under test: its topics, and clients with the run's settings.

mod openmessaging;

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use corelog_client::{ClientConfig, GroupConsumer, TopicPartition};
use corelog_protocol::{Acks, Compression, Durability, PartitionIndex};
use corelog_testbed::replication::Replication;
use corelog_testbed::security::client_config;
use corelog_testbed::{embedded, interrupt};
use futures_util::future::join_all;

use super::consume::OffsetRange;
use crate::plan::{Part, Plan};
#[cfg(feature = "kafka")]
use crate::run::client::kafka::{KafkaAdmin, KafkaReceiver, KafkaSender, Levels};
use crate::run::client::native::{MAX_POLL_RECORDS, NativeAdmin, NativeReceiver, NativeSender};
#[cfg(feature = "nats")]
use crate::run::client::nats::{NatsAdmin, NatsReceiver, NatsSender};
#[cfg(feature = "redis")]
use crate::run::client::redis::{RedisAdmin, RedisReceiver, RedisSender};
use crate::run::client::{Admin, Receiver, Sender, SenderOptions, TopicOptions};
use crate::servers::Servers;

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

pub(crate) struct Session<'a> {
    plan: &'a Plan,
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
}

/// A topic to send to.
#[derive(Clone, Debug)]
pub(crate) struct Topic {
    pub(crate) name: String,
    pub(crate) partitions: i32,
    /// Whether the topic predates the run, and so is kept.
    existing: bool,
}

impl Topic {
    fn partitions_of(name: &str, count: i32) -> Vec<TopicPartition> {
        let indexes = (0..count).map(PartitionIndex::new);
        indexes.map(|it| TopicPartition::new(name, it)).collect()
    }
}

impl<'a> Session<'a> {
    pub(crate) fn new(plan: &'a Plan, servers: Servers) -> Self {
        Self {
            plan,
            servers,
            topics: AtomicU32::new(0),
            groups: AtomicU32::new(0),
            created: Mutex::default(),
            run: rand::random(),
            retention_bytes: None,
            replication: OnceLock::new(),
        }
    }

    /// From now on clients get the settings of this plan, for the same brokers.
    pub(crate) fn switch_to(&mut self, plan: &'a Plan) {
        self.plan = plan;
    }

    /// From now on each partition of a new topic keeps this much.
    pub(crate) fn set_retention(&mut self, bytes: Option<usize>) {
        self.retention_bytes = bytes;
    }

    pub(crate) fn servers(&self) -> &Servers {
        &self.servers
    }

    /// Raises the limit of open files for this many clients, and fails if the hard limit is too low.
    pub(crate) fn ensure_open_files(&self, clients: usize, what: &str, remedy: &str) -> Result<()> {
        /// For everything but the clients.
        const OTHER_FILES: u64 = 256;
        let limit = embedded::raise_open_files_limit();
        let limit = limit.context("cannot raise the limit of open files")?;
        // A client may keep its bootstrap connection, and librdkafka has pipes for its threads.
        let of_client: u64 = match self.servers.plain_streams() {
            Some(_) => 1,
            None if self.servers.are_native() => 2,
            None => 7,
        };
        let of_broker = if self.plan.brokers.is_none() { 2 } else { 0 };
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

    /// Of the run's first topic.
    pub(crate) fn replication(&self) -> Option<Replication> {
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
    pub(crate) async fn sender<'p>(
        &self,
        batch_size: usize,
        linger_ms: u32,
        progress: &'p AtomicU64,
    ) -> Result<Sender<'p>> {
        let options = self.sender_options(batch_size, linger_ms);
        Ok(match &self.servers {
            Servers::Native(_) => {
                let sender = NativeSender::new(self.config(), &options, progress);
                Sender::Native(sender.await?)
            }
            #[cfg(feature = "kafka")]
            Servers::Kafka(servers) => {
                Sender::Kafka(KafkaSender::new(servers, &options, progress)?)
            }
            #[cfg(feature = "nats")]
            Servers::Nats(servers) => {
                Sender::Nats(NatsSender::new(servers, &options, progress).await?)
            }
            #[cfg(feature = "redis")]
            Servers::Redis(server) => {
                Sender::Redis(RedisSender::new(server, &options, progress).await?)
            }
        })
    }

    fn sender_options(&self, batch_size: usize, linger_ms: u32) -> SenderOptions {
        SenderOptions {
            acks: self.plan.acks,
            compression: self.plan.compression,
            batch_size,
            largest: batch_size.max(self.plan.record_size) + BATCH_OVERHEAD,
            linger_ms,
            record_size: self.plan.record_size,
            has_keys: self.plan.has_keys,
            #[cfg(feature = "kafka")]
            producers: self.plan.producers,
            #[cfg(feature = "redis")]
            retention_bytes: self.retention_bytes,
        }
    }

    pub(crate) async fn receiver(&self) -> Result<Receiver> {
        Ok(match &self.servers {
            Servers::Native(_) => Receiver::Native(NativeReceiver::new(self.config()).await?),
            #[cfg(feature = "kafka")]
            Servers::Kafka(servers) => Receiver::Kafka(KafkaReceiver::new(servers)?),
            #[cfg(feature = "nats")]
            Servers::Nats(servers) => {
                Receiver::Nats(NatsReceiver::new(servers, self.plan.record_size).await?)
            }
            #[cfg(feature = "redis")]
            Servers::Redis(server) => {
                Receiver::Redis(RedisReceiver::new(server, self.plan.record_size).await?)
            }
        })
    }

    /// The name of a group that nobody has used.
    pub(crate) fn new_group(&self) -> String {
        let number = self.groups.fetch_add(1, Ordering::Relaxed);
        format!("corelog-bench-{:08x}-{number}", self.run)
    }

    /// A member of the group that reads as [`Session::receiver`] does, and
    /// commits by itself.
    pub(crate) async fn group_consumer(&self, group: &str) -> Result<GroupConsumer> {
        let config = self
            .config()
            .set("group.id", group)
            .set("group.remote.assignor", "uniform")
            .set("max.poll.records", MAX_POLL_RECORDS)
            .set("enable.auto.commit", true)
            .set("auto.commit.interval.ms", COMMIT_INTERVAL.as_millis())
            .set("auto.offset.reset", "earliest");
        GroupConsumer::new(&config)
            .await
            .context("cannot start a member of a group")
    }

    /// Deletes a group that all members have left.
    pub(crate) async fn delete_group(&self, group: &str) -> Result<()> {
        let admin = NativeAdmin::new(self.config(), RESPONSE_TIMEOUT).await?;
        admin.delete_group(group).await
    }

    /// The `--topic` topic and its durability, if it exists. This is the first request, so its
    /// timeout is short.
    pub(crate) async fn existing_topic(&self) -> Result<Option<(Topic, Option<Durability>)>> {
        let admin = self.admin(FIRST_CONTACT).await?;
        let (Some(name), Some(_)) = (&self.plan.topic, &self.plan.brokers) else {
            return Ok(None);
        };
        let standing = admin.topic(name).await?;
        if standing.is_some() {
            self.observe_replication(&admin, name).await;
        }
        if let Some((asked, found)) = self.plan.replication_factor.zip(self.replication()) {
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
            (existing, standing.durability)
        }))
    }

    /// The planned parts that the target supports, and a note explaining any omitted ones.
    pub(crate) async fn possible(
        &self,
        standing: Option<Durability>,
    ) -> Result<(Vec<Part>, Option<String>)> {
        if let Some(name) = self.servers.plain_streams() {
            let Plan {
                acks, compression, ..
            } = self.plan;
            ensure!(
                *acks == Acks::All,
                "--acks {acks} is nothing to {name}, which acknowledges every record: leave it out"
            );
            ensure!(
                *compression == Compression::None,
                "--compression {compression} is nothing to {name}, which takes records as they are: leave it out"
            );
        }
        match &self.servers {
            Servers::Native(_) => Ok((self.plan.parts_at(standing), None)),
            #[cfg(feature = "kafka")]
            Servers::Kafka(_) if standing.is_some() => Ok((self.plan.parts_at(standing), None)),
            #[cfg(feature = "kafka")]
            Servers::Kafka(servers) => {
                let levels = KafkaAdmin::new(servers, RESPONSE_TIMEOUT)?.levels().await?;
                let has = |durability| levels.have(durability);
                some_of(self.plan.parts_at(standing), has, levels.why())
            }
            #[cfg(feature = "nats")]
            Servers::Nats(_) => {
                let why = "NATS JetStream has no figures at `sync`: when it flushes is a setting of the server \
                           (sync_interval), which clients cannot see";
                let has = |durability| durability != Durability::Sync;
                some_of(self.plan.parts_at(standing), has, why)
            }
            #[cfg(feature = "redis")]
            Servers::Redis(server) => {
                let admin = RedisAdmin::new(server, RESPONSE_TIMEOUT).await?;
                let durability = admin.durability().await?;
                let note = format!(
                    "Redis has figures at `{durability}` alone, which its settings appendonly and appendfsync make \
                     of every acknowledgement."
                );
                Ok((self.plan.parts_at(Some(durability)), Some(note)))
            }
        }
    }

    pub(crate) async fn create_topic(
        &self,
        durability: Durability,
        partitions: i32,
    ) -> Result<Topic> {
        let number = self.topics.fetch_add(1, Ordering::Relaxed);
        let name = match &self.plan.topic {
            Some(name) => format!("{name}-{number}"),
            None => format!("corelog-bench-{:08x}-{number}", self.run),
        };
        let admin = self.admin(RESPONSE_TIMEOUT).await?;
        self.create_named(&admin, &name, durability, partitions)
            .await?;
        Ok(Topic {
            name,
            partitions,
            existing: false,
        })
    }

    async fn create_named(
        &self,
        admin: &Admin,
        name: &str,
        durability: Durability,
        partitions: i32,
    ) -> Result<()> {
        let largest = self.plan.largest_batch().max(self.plan.record_size) + BATCH_OVERHEAD;
        let created = admin.create_topic(TopicOptions {
            name,
            partitions,
            replication_factor: self.plan.replication_factor,
            durability,
            largest,
            retention_bytes: self.retention_bytes,
        });
        // A creation that fails may leave the topic. A name that the user chose may be taken.
        if self.plan.topic.is_none() {
            self.created().push(name.to_owned());
        }
        created.await?;
        if self.plan.topic.is_some() {
            self.created().push(name.to_owned());
        }
        self.observe_replication(admin, name).await;
        Ok(())
    }

    fn created(&self) -> MutexGuard<'_, Vec<String>> {
        self.created.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Deletes every topic that this run has created and not deleted. True if there were some, and
    /// all are gone.
    pub(crate) async fn delete_leftover_topics(&self) -> bool {
        let names = std::mem::take(&mut *self.created());
        !names.is_empty() && self.delete_topics(&names).await
    }

    /// Tries all of them, and warns if some are left.
    pub(crate) async fn delete_topics(&self, names: &[String]) -> bool {
        let delete_all = async {
            // Fails early if the brokers are gone.
            self.admin(FIRST_CONTACT).await?;
            let admin = &self.admin(RESPONSE_TIMEOUT).await?;
            let delete = |name| async move {
                match admin.delete_topic(name).await {
                    // Its creation may have failed.
                    Err(_) if admin.topic(name).await?.is_none() => Ok(()),
                    deleted => deleted,
                }
            };
            let mut outcome = anyhow::Ok(());
            for names in names.chunks(TOPICS_AT_ONCE) {
                let deleted = join_all(names.iter().map(|it| delete(it.as_str()))).await;
                outcome = deleted.into_iter().fold(outcome, Result::and);
            }
            outcome
        };
        let deleted = delete_all.await;
        if let (Err(error), Some(first)) = (&deleted, names.first()) {
            tracing::warn!("topics of this run, such as {first}, may be left: {error:#}");
        }
        deleted.is_ok()
    }

    /// Of all brokers together; `None` if they do not tell.
    pub(crate) async fn free_disk_bytes(&self) -> Result<Option<u64>> {
        Ok(self.admin(RESPONSE_TIMEOUT).await?.free_disk_bytes().await)
    }

    /// What an acknowledgement promises on these brokers unless a topic says otherwise.
    pub(crate) async fn default_durability(&self) -> Result<Durability> {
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
    pub(crate) async fn delete_topic(&self, topic: &Topic) -> Result<()> {
        if topic.existing {
            return Ok(());
        }
        let admin = self.admin(RESPONSE_TIMEOUT).await?;
        admin.delete_topic(&topic.name).await?;
        self.created().retain(|it| *it != topic.name);
        Ok(())
    }

    /// Each partition's end offset, as an empty range.
    pub(crate) async fn ends(&self, topic: &Topic) -> Result<Vec<OffsetRange>> {
        let partitions = Topic::partitions_of(&topic.name, topic.partitions);
        ends_of(&self.receiver().await?, partitions).await
    }

    /// The ranges appended since `before`. Waits for `sent` records, since acks=0 records may still
    /// be in flight. On timeout it returns fewer, and the read-back reports which are missing.
    pub(crate) async fn written_since(
        &self,
        before: &[OffsetRange],
        sent: u64,
    ) -> Result<Vec<OffsetRange>> {
        let receiver = self.receiver().await?;
        let partitions: Vec<TopicPartition> = before
            .iter()
            .map(|stretch| stretch.partition.clone())
            .collect();
        let timeout = match self.plan.acks {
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
    }

    async fn admin(&self, timeout: Duration) -> Result<Admin> {
        Ok(match &self.servers {
            Servers::Native(_) => Admin::Native(NativeAdmin::new(self.config(), timeout).await?),
            #[cfg(feature = "kafka")]
            Servers::Kafka(servers) => Admin::Kafka(KafkaAdmin::new(servers, timeout)?),
            #[cfg(feature = "nats")]
            Servers::Nats(servers) => Admin::Nats(NatsAdmin::new(servers, timeout).await?),
            #[cfg(feature = "redis")]
            Servers::Redis(server) => Admin::Redis(RedisAdmin::new(server, timeout).await?),
        })
    }

    /// The native client's configuration.
    fn config(&self) -> ClientConfig {
        client_config(self.servers.list()).set("client.id", "corelog-bench")
    }
}

/// The parts at durabilities that the target has, and `why` there are no others if some were
/// planned.
#[cfg(any(feature = "kafka", feature = "nats"))]
fn some_of(
    mut parts: Vec<Part>,
    has: impl Fn(Durability) -> bool,
    why: &str,
) -> Result<(Vec<Part>, Option<String>)> {
    let planned = parts.len();
    parts.retain(|part| has(part.durability));
    ensure!(!parts.is_empty(), "{why}; --durability written");
    let is_less = parts.len() < planned;
    Ok((parts, is_less.then(|| format!("{why}."))))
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
