//! A common interface to the clients of all targets: send records with ordered acknowledgements,
//! and read from given offsets.

#![allow(
    irrefutable_let_patterns,
    unreachable_patterns,
    reason = "the other clients are features"
)]

mod ack_tracker;
pub(crate) mod group_member;
#[cfg(feature = "kafka")]
pub(crate) mod kafka;
pub(crate) mod native;
#[cfg(feature = "nats")]
pub(crate) mod nats;
mod pauses;
#[cfg(feature = "redis")]
pub(crate) mod redis;
pub mod settings;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use corelog_client::{ClientConfig, Offset, PartitionIndex, TopicPartition};
use corelog_protocol::Durability;
use corelog_testbed::payload::KEY;
use corelog_testbed::replication::Replication;
use corelog_testbed::security::client_config;
use futures_util::future::join;

use crate::servers::Servers;
use ack_tracker::AckTracker;
pub(crate) use pauses::Pauses;
pub use settings::ClientDescription;
use settings::Properties;

/// How reports name Corelog's client.
pub(crate) const NATIVE_NAME: &str = concat!("corelog-client ", env!("CARGO_PKG_VERSION"));

/// The free disk space of each broker, by its id. `None` if it does not tell.
pub(crate) type FreeBytes = BTreeMap<i32, Option<u64>>;

/// Gives librdkafka's clients of these `servers` the TLS and SASL settings of `connections`.
#[cfg_attr(
    not(feature = "kafka"),
    expect(unused_variables, reason = "only librdkafka needs them")
)]
pub fn init_kafka_security(servers: &[Servers], connections: &ClientConfig) -> Result<()> {
    #[cfg(feature = "kafka")]
    kafka::security::init(servers, connections)?;
    Ok(())
}

/// The base of every native client's configuration.
pub(crate) fn native_config(servers: &Servers) -> ClientConfig {
    client_config(servers.list()).set("client.id", "corelog-bench")
}

/// How a sender is to send.
#[derive(Clone, Debug)]
pub(crate) struct SenderOptions {
    /// For Corelog's client or librdkafka, by that client's names.
    pub(crate) settings: Properties,
    #[cfg(any(feature = "nats", feature = "redis"))]
    pub(crate) batch_size: usize,
    #[cfg(feature = "redis")]
    pub(crate) linger_ms: u32,
    /// Bytes of each record's value.
    pub(crate) record_size: usize,
    /// Whether a record's key is the start of its value. NATS and Redis have no keys.
    pub(crate) has_keys: bool,
    /// How many producers run at a time.
    #[cfg(feature = "kafka")]
    pub(crate) producers: usize,
    /// As [`TopicOptions::retention_bytes`], because in Redis the producer trims the stream.
    #[cfg(feature = "redis")]
    pub(crate) retention_bytes: Option<usize>,
}

/// Bytes of the largest batch of a topic, at least: Kafka's default.
const LEAST_MESSAGE: usize = 1_048_588;

/// A topic that is to be created.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TopicOptions<'a> {
    pub(crate) name: &'a str,
    pub(crate) partitions: i32,
    /// `None`: the brokers' default.
    pub(crate) replication_factor: Option<i16>,
    /// Other brokers use their closest equivalent. `None`: the brokers' default.
    pub(crate) durability: Option<Durability>,
    /// The user's.
    pub(crate) settings: &'a Properties,
    /// Bytes of the largest batch.
    pub(crate) largest: usize,
    /// What each partition keeps. `None` leaves that to the broker.
    pub(crate) retention_bytes: Option<usize>,
}

impl TopicOptions<'_> {
    /// The topic settings that Corelog and Kafka have in common.
    fn configs(&self) -> Properties {
        let mut configs = Properties::from_iter(self.retention_configs());
        let largest = self.largest.max(LEAST_MESSAGE);
        configs.insert("max.message.bytes".to_owned(), largest.to_string());
        configs.extend(self.settings.clone());
        configs
    }

    fn retention_configs(&self) -> Vec<(String, String)> {
        /// With smaller segments, a load on many partitions would mostly measure rolling.
        const LEAST_SEGMENT: usize = 16 << 20;
        const MOST_SEGMENT: usize = 1 << 30;
        let Some(bytes) = self.retention_bytes else {
            return Vec::new();
        };
        // Active segments must still fit the disk space that a run asks for.
        let least = LEAST_SEGMENT.min(bytes * 7 / 4);
        // Only whole segments are deleted, and a batch must fit into one.
        let segment = (bytes / 4)
            .max(2 * self.largest)
            .max(least)
            .min(MOST_SEGMENT);
        vec![
            ("retention.bytes".to_owned(), bytes.to_string()),
            ("segment.bytes".to_owned(), segment.to_string()),
            ("file.delete.delay.ms".to_owned(), "0".to_owned()),
        ]
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct ExistingTopic {
    pub(crate) partitions: usize,
    /// `None` where the broker does not say.
    pub(crate) durability: Option<Durability>,
}

/// The result of one poll.
#[derive(Clone, Copy, Debug, Default)]
pub struct Received {
    pub(crate) records: u64,
    pub(crate) bytes: u64,
}

/// A record that is to be sent.
#[derive(Clone, Copy, Default)]
pub struct Record<'a> {
    /// `None`: a partition of the producer's choice.
    pub(crate) partition: Option<PartitionIndex>,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: &'a [u8],
    /// Makes the record a timed one: [`Sender::arrivals`] returns these with its acknowledgement.
    pub(crate) times: Option<Times>,
}

impl<'a> Record<'a> {
    #[inline]
    pub fn new(partition: Option<PartitionIndex>, value: &'a [u8]) -> Self {
        Self {
            partition,
            value,
            ..Self::default()
        }
    }
}

/// When a record was due, and when it was given to the client. Both count from the start of a load.
#[derive(Clone, Copy)]
pub(crate) struct Times {
    pub(crate) due: Duration,
    pub(crate) sent: Duration,
}

/// A producer that tracks its acknowledgements.
pub struct Sender<'a> {
    client: Producer,
    acks: AckTracker<'a>,
    has_keys: bool,
}

enum Producer {
    Native(native::NativeSender),
    #[cfg(feature = "kafka")]
    Kafka(kafka::KafkaSender),
    #[cfg(feature = "nats")]
    Nats(nats::NatsSender),
    #[cfg(feature = "redis")]
    Redis(redis::RedisSender),
}

/// Dispatches a call to the underlying client.
macro_rules! each {
    ($enum:ident, $value:expr, $client:ident => $done:expr) => {
        match $value {
            $enum::Native($client) => $done,
            #[cfg(feature = "kafka")]
            $enum::Kafka($client) => $done,
            #[cfg(feature = "nats")]
            $enum::Nats($client) => $done,
            #[cfg(feature = "redis")]
            $enum::Redis($client) => $done,
        }
    };
}

impl<'a> Sender<'a> {
    /// `progress` counts the bytes of records acknowledged.
    pub(crate) async fn connect(
        servers: &Servers,
        options: &SenderOptions,
        progress: Option<&'a AtomicU64>,
    ) -> Result<Self> {
        let client = match servers {
            Servers::Native(_) => {
                Producer::Native(native::NativeSender::new(native_config(servers), options).await?)
            }
            #[cfg(feature = "kafka")]
            Servers::Kafka(list) => Producer::Kafka(kafka::KafkaSender::new(list, options)?),
            #[cfg(feature = "nats")]
            Servers::Nats(list) => Producer::Nats(nats::NatsSender::new(list, options).await?),
            #[cfg(feature = "redis")]
            Servers::Redis(list) => Producer::Redis(redis::RedisSender::new(list, options).await?),
        };
        Ok(Self {
            client,
            acks: AckTracker::new(options.record_size, progress),
            has_keys: options.has_keys,
        })
    }

    /// Learns where the topic's partitions are, so that the first record need not wait for that.
    pub(crate) async fn prepare(&self, topic: &str) -> Result<()> {
        let known = match &self.client {
            Producer::Native(client) => client.prepare(topic).await,
            #[cfg(feature = "kafka")]
            Producer::Kafka(client) => client.prepare(topic),
            // Their first send fetches the metadata.
            _ => Ok(()),
        };
        known.with_context(|| format!("no metadata of topic {topic}"))
    }

    /// Queues a record, waiting for buffer space. In Corelog's and Kafka's protocols, a timed record
    /// counts as acknowledged when its own response arrives, whatever became of earlier records.
    pub async fn send(&mut self, topic: &str, mut record: Record<'_>) -> Result<()> {
        if self.has_keys {
            record.key = Some(&record.value[..KEY]);
        }
        let acks = &mut self.acks;
        each!(Producer, &mut self.client, it => it.send(topic, record, acks).await)?;
        acks.sent += 1;
        Ok(())
    }

    /// As [`Sender::send`], for several records, of which only the first may be timed. Corelog's own
    /// client takes them together, and their acknowledgements in send order.
    pub(crate) async fn send_all<'v>(
        &mut self,
        topic: &str,
        records: impl Iterator<Item = (Option<PartitionIndex>, &'v [u8])>,
        mut first_times: Option<Times>,
    ) -> Result<()> {
        let (has_keys, acks) = (self.has_keys, &mut self.acks);
        if let Producer::Native(client) = &mut self.client {
            return client
                .send_all(topic, records, has_keys, first_times, acks)
                .await;
        }
        for (partition, value) in records {
            let mut record = Record::new(partition, value);
            record.times = first_times.take();
            self.send(topic, record).await?;
        }
        Ok(())
    }

    /// Whether the client has background threads that the caller must yield this core to.
    pub(crate) fn has_threads(&self) -> bool {
        !matches!(self.client, Producer::Native(_))
    }

    pub(crate) fn sent(&self) -> u64 {
        self.acks.sent
    }

    /// Records whose acknowledgements were taken.
    pub(crate) fn acknowledged(&self) -> u64 {
        self.acks.acknowledged
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.acks.acknowledged < self.acks.sent
    }

    pub(crate) fn pauses(&mut self) -> &mut Pauses {
        &mut self.acks.pauses
    }

    /// The timed records that were acknowledged since the last call, each with the time of that.
    pub(crate) fn arrivals(&mut self) -> impl Iterator<Item = (Times, Instant)> {
        self.acks.arrivals.drain(..)
    }

    /// Takes the acknowledgements that are there.
    pub async fn take_ready(&mut self) -> Result<()> {
        each!(Producer, &mut self.client, it => it.take_ready(&mut self.acks).await)
    }

    /// Waits for more acknowledgements, while the sender [is waiting](Self::is_waiting). Cancel safe.
    pub(crate) async fn take_next(&mut self) -> Result<()> {
        each!(Producer, &mut self.client, it => it.take_next(&mut self.acks).await)
    }

    /// Waits for the acknowledgement of everything that was sent.
    pub async fn take_all(&mut self) -> Result<()> {
        while self.is_waiting() {
            match self.client {
                // librdkafka would try for five minutes.
                #[cfg(feature = "kafka")]
                Producer::Kafka(_) => {
                    let left = self.acks.sent - self.acks.acknowledged;
                    let taken = tokio::time::timeout(kafka::RESPONSE_TIMEOUT, self.take_next());
                    let context = || format!("{left} records were not acknowledged");
                    taken.await.with_context(context)??;
                }
                _ => self.take_next().await?,
            }
        }
        Ok(())
    }

    /// As [`Sender::take_all`], without waiting for the batches of Corelog's own client to fill.
    pub async fn flush(&mut self) -> Result<()> {
        let Producer::Native(client) = &self.client else {
            return self.take_all().await;
        };
        // Concurrently, so that each acknowledgement is timed when it arrives.
        let producer = client.producer.clone();
        let (flushed, taken) = join(producer.flush(), self.take_all()).await;
        flushed.context("the last records were not acknowledged")?;
        taken
    }

    /// Waits for all acknowledgements, and ends. Fails if any record did.
    pub(crate) async fn close(mut self) -> Result<()> {
        self.take_all().await?;
        match self.client {
            Producer::Native(client) => client.close().await,
            #[cfg(feature = "kafka")]
            Producer::Kafka(client) => client.close().await,
            _ => Ok(()),
        }
    }
}

/// A consumer with manually assigned partitions and offsets.
#[allow(
    clippy::large_enum_variant,
    reason = "there are few, and each lives long; whether they differ much depends on the features"
)]
pub enum Receiver {
    Native(native::NativeReceiver),
    #[cfg(feature = "kafka")]
    Kafka(kafka::KafkaReceiver),
    #[cfg(feature = "nats")]
    Nats(nats::NatsReceiver),
    #[cfg(feature = "redis")]
    Redis(redis::RedisReceiver),
}

impl Receiver {
    /// Reads these partitions from now on, each from its offset.
    pub async fn start_at(&mut self, places: &[(TopicPartition, Offset)]) -> Result<()> {
        each!(Self, self, client => client.start_at(places).await)
    }

    /// Gives each record's partition, offset and value to `take`. Waits up to `timeout` for the first.
    pub async fn poll(
        &mut self,
        timeout: Duration,
        mut take: impl FnMut(PartitionIndex, Offset, &[u8]),
    ) -> Result<Received> {
        let mut received = Received::default();
        let count_and_take = |partition, offset, value: &[u8]| {
            received.records += 1;
            received.bytes += value.len() as u64;
            take(partition, offset, value);
        };
        each!(Self, self, client => client.poll(timeout, count_and_take).await)?;
        Ok(received)
    }

    /// Reads without looking at records: whole batches where the client gives them, their CRC
    /// checked, whose bytes are counted then.
    pub(crate) async fn poll_batches(&mut self, timeout: Duration) -> Result<Received> {
        match self {
            Self::Native(client) => client.poll_batches(timeout).await,
            _ => self.poll(timeout, |_, _, _| ()).await,
        }
    }

    /// The next offset to read, once known.
    pub(crate) fn position(&self, partition: &TopicPartition) -> Result<Option<Offset>> {
        each!(Self, self, client => client.position(partition))
    }

    /// The offset after the last record of each partition.
    pub(crate) async fn ends(&self, partitions: &[TopicPartition]) -> Result<Vec<Offset>> {
        each!(Self, self, client => client.ends(partitions).await)
    }
}

/// Creates and deletes topics.
pub(crate) enum Admin {
    Native(native::NativeAdmin),
    #[cfg(feature = "kafka")]
    Kafka(kafka::KafkaAdmin),
    #[cfg(feature = "nats")]
    Nats(nats::NatsAdmin),
    #[cfg(feature = "redis")]
    Redis(redis::RedisAdmin),
}

impl Admin {
    /// `timeout`: how long the brokers may take to respond. Only Corelog's client uses `config`.
    pub(crate) async fn connect(
        servers: &Servers,
        config: ClientConfig,
        timeout: Duration,
    ) -> Result<Self> {
        Ok(match servers {
            Servers::Native(_) => Self::Native(native::NativeAdmin::new(config, timeout).await?),
            #[cfg(feature = "kafka")]
            Servers::Kafka(list) => Self::Kafka(kafka::KafkaAdmin::new(list, timeout)?),
            #[cfg(feature = "nats")]
            Servers::Nats(list) => Self::Nats(nats::NatsAdmin::new(list, timeout).await?),
            #[cfg(feature = "redis")]
            Servers::Redis(list) => Self::Redis(redis::RedisAdmin::new(list, timeout).await?),
        })
    }

    /// Fails unless a broker responds.
    pub(crate) async fn ping(&self) -> Result<()> {
        each!(Self, self, client => client.ping().await)
    }

    pub(crate) async fn topic(&self, name: &str) -> Result<Option<ExistingTopic>> {
        let found = match self {
            Self::Native(client) => client.topic(name).await,
            #[cfg(feature = "kafka")]
            Self::Kafka(client) => client.topic(name).await,
            // Existing streams are never reused: their subjects differ, or their ids are timestamps.
            _ => Ok(None),
        };
        found.context("cannot list the topics")
    }

    /// `None` for brokers without Kafka's data model.
    pub(crate) async fn replication(&self, topic: &str) -> Result<Option<Replication>> {
        let found = match self {
            Self::Native(client) => client.replication(topic).await,
            #[cfg(feature = "kafka")]
            Self::Kafka(client) => client.replication(topic),
            _ => return Ok(None),
        };
        found
            .map(Some)
            .with_context(|| format!("cannot count the replicas of topic {topic}"))
    }

    pub(crate) async fn free_disk_bytes(&self) -> Result<FreeBytes> {
        each!(Self, self, client => client.free_disk_bytes().await)
    }

    /// Returns the topic settings that it has set.
    pub(crate) async fn create_topic(&self, topic: TopicOptions<'_>) -> Result<Properties> {
        let created = each!(Self, self, client => client.create_topic(topic).await);
        created.with_context(|| format!("cannot create topic {}", topic.name))
    }

    pub(crate) async fn try_delete_groups(&self, groups: &[&str]) {
        match self {
            Self::Native(client) => client.try_delete_groups(groups).await,
            #[cfg(feature = "kafka")]
            Self::Kafka(client) => client.try_delete_groups(groups).await,
            _ => {}
        }
    }

    pub(crate) async fn delete_topic(&self, name: &str) -> Result<()> {
        let deleted = each!(Self, self, client => client.delete_topic(name).await);
        deleted.with_context(|| format!("cannot delete topic {name}"))
    }
}
