//! A common interface to the clients of all targets: send records with ordered acknowledgements,
//! and read from given offsets.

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
pub(crate) mod timed_producer;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use corelog_client::{Offset, PartitionIndex, TopicPartition};
use corelog_protocol::{Acks, Compression, Durability};
use corelog_testbed::latency::Latencies;
use corelog_testbed::replication::Replication;

use crate::servers::Servers;
pub(crate) use pauses::Pauses;

/// Gives librdkafka's clients of these `servers` the TLS and SASL settings of a properties file.
#[cfg_attr(
    not(feature = "kafka"),
    expect(unused_variables, reason = "only librdkafka needs them")
)]
pub fn init_kafka_security(servers: &[Servers], properties: &Path) -> Result<()> {
    #[cfg(feature = "kafka")]
    kafka::security::init(servers, properties)?;
    Ok(())
}

/// How a sender is to send.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SenderOptions {
    pub(crate) acks: Acks,
    pub(crate) compression: Compression,
    pub(crate) batch_size: usize,
    /// Size of the largest record including overhead, and at least `batch_size`.
    pub(crate) largest: usize,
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
    /// Other brokers use their closest equivalent.
    pub(crate) durability: Durability,
    /// Bytes of the largest batch.
    pub(crate) largest: usize,
    /// What each partition keeps. `None` leaves that to the broker.
    pub(crate) retention_bytes: Option<usize>,
}

impl TopicOptions<'_> {
    /// The topic settings for `retention_bytes`, in Corelog and Kafka.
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

/// A producer that tracks its acknowledgements.
pub enum Sender<'a> {
    Native(native::NativeSender<'a>),
    #[cfg(feature = "kafka")]
    Kafka(kafka::KafkaSender<'a>),
    #[cfg(feature = "nats")]
    Nats(nats::NatsSender<'a>),
    #[cfg(feature = "redis")]
    Redis(redis::RedisSender<'a>),
}

/// Dispatches a call to the underlying client.
macro_rules! each {
    ($self:expr, $client:ident => $done:expr) => {
        match $self {
            Self::Native($client) => $done,
            #[cfg(feature = "kafka")]
            Self::Kafka($client) => $done,
            #[cfg(feature = "nats")]
            Self::Nats($client) => $done,
            #[cfg(feature = "redis")]
            Self::Redis($client) => $done,
        }
    };
}

impl Sender<'_> {
    /// Learns where the topic's partitions are, so that the first record need not wait for that.
    pub(crate) async fn prepare(&self, topic: &str) -> Result<()> {
        each!(self, client => client.prepare(topic).await)
    }

    /// Queues a record, waiting for buffer space. `None`: to a partition of the producer's choice.
    pub async fn send(
        &mut self,
        topic: &str,
        partition: Option<PartitionIndex>,
        value: &[u8],
    ) -> Result<()> {
        each!(self, client => client.send(topic, partition, value).await)
    }

    /// As [`Sender::send`], for several records. Corelog's own client takes them together.
    pub(crate) async fn send_all<'v>(
        &mut self,
        topic: &str,
        records: impl Iterator<Item = (Option<PartitionIndex>, &'v [u8])>,
    ) -> Result<()> {
        #[allow(irrefutable_let_patterns, reason = "the other clients are features")]
        if let Self::Native(client) = self {
            return client.send_all(topic, records).await;
        }
        for (partition, value) in records {
            self.send(topic, partition, value).await?;
        }
        Ok(())
    }

    /// Whether the client has background threads that the caller must yield this core to.
    pub(crate) fn has_threads(&self) -> bool {
        !matches!(self, Self::Native(_))
    }

    /// Records acknowledged so far.
    pub(crate) fn acknowledged(&self) -> u64 {
        each!(self, client => client.acknowledged())
    }

    pub(crate) fn pauses(&mut self) -> &mut Pauses {
        each!(self, client => client.pauses())
    }

    /// Times the record that is sent next.
    pub(crate) fn time_next(&mut self, now: Instant) {
        each!(self, client => client.time_next(now))
    }

    /// Takes the acknowledgements that are there.
    pub async fn take_ready(&mut self) -> Result<()> {
        each!(self, client => client.take_ready().await)
    }

    /// Waits for the acknowledgement of everything that was sent.
    pub async fn take_all(&mut self) -> Result<()> {
        each!(self, client => client.take_all().await)
    }

    /// As [`Sender::take_all`], without waiting for batches to fill.
    pub async fn flush(&mut self) -> Result<()> {
        each!(self, client => client.flush().await)
    }

    /// Ends, and fails if any record did. Returns the latencies of the timed records.
    pub(crate) async fn close(self) -> Result<Latencies> {
        each!(self, client => client.close().await)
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
        each!(self, client => client.start_at(places).await)
    }

    /// Gives each record's partition and value to `take`. Waits up to `timeout` for the first.
    pub async fn poll(
        &mut self,
        timeout: Duration,
        take: impl FnMut(PartitionIndex, &[u8]),
    ) -> Result<Received> {
        each!(self, client => client.poll(timeout, take).await)
    }

    /// Reads without looking at records: whole batches where the client gives them, their CRC
    /// checked, whose bytes are counted then.
    pub(crate) async fn poll_batches(&mut self, timeout: Duration) -> Result<Received> {
        each!(self, client => client.poll_batches(timeout).await)
    }

    /// The next offset to read, once known.
    pub(crate) fn position(&self, partition: &TopicPartition) -> Result<Option<Offset>> {
        each!(self, client => client.position(partition))
    }

    /// The offset after the last record of each partition.
    pub(crate) async fn ends(&self, partitions: &[TopicPartition]) -> Result<Vec<Offset>> {
        each!(self, client => client.ends(partitions).await)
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
    pub(crate) async fn topic(&self, name: &str) -> Result<Option<ExistingTopic>> {
        let found = each!(self, client => client.topic(name).await);
        found.context("cannot list the topics")
    }

    /// `None` for brokers without Kafka's data model.
    pub(crate) async fn replication(&self, topic: &str) -> Result<Option<Replication>> {
        let found = match self {
            Self::Native(client) => client.replication(topic).await,
            #[cfg(feature = "kafka")]
            Self::Kafka(client) => client.replication(topic),
            #[cfg(feature = "nats")]
            Self::Nats(_) => return Ok(None),
            #[cfg(feature = "redis")]
            Self::Redis(_) => return Ok(None),
        };
        found
            .map(Some)
            .with_context(|| format!("cannot count the replicas of topic {topic}"))
    }

    /// The free space of all brokers' disks; `None` if they do not tell it.
    pub(crate) async fn free_disk_bytes(&self) -> Option<u64> {
        match self {
            Self::Native(client) => client.free_disk_bytes().await,
            #[cfg(feature = "kafka")]
            Self::Kafka(client) => client.free_disk_bytes(),
            #[cfg(feature = "nats")]
            Self::Nats(_) => None,
            #[cfg(feature = "redis")]
            Self::Redis(_) => None,
        }
    }

    pub(crate) async fn create_topic(&self, topic: TopicOptions<'_>) -> Result<()> {
        let created = each!(self, client => client.create_topic(topic).await);
        created.with_context(|| format!("cannot create topic {}", topic.name))
    }

    pub(crate) async fn try_delete_groups(&self, groups: &[&str]) {
        match self {
            Self::Native(client) => client.try_delete_groups(groups).await,
            #[cfg(feature = "kafka")]
            Self::Kafka(client) => client.try_delete_groups(groups).await,
            #[cfg(feature = "nats")]
            Self::Nats(_) => {}
            #[cfg(feature = "redis")]
            Self::Redis(_) => {}
        }
    }

    pub(crate) async fn delete_topic(&self, name: &str) -> Result<()> {
        let deleted = each!(self, client => client.delete_topic(name).await);
        deleted.with_context(|| format!("cannot delete topic {name}"))
    }
}
