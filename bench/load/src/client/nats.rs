//! NATS JetStream: each partition is a stream with a subject of its own, each record a message.
//!
//! JetStream numbers the messages of a stream from 1 on and acknowledges each by itself.

use std::collections::{BTreeMap, VecDeque};
use std::future::{IntoFuture, poll_fn};
use std::task::Poll;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use async_nats::jetstream::consumer::{AckPolicy, DeliverPolicy, pull};
use async_nats::jetstream::context::{Context, PublishAckFuture};
use async_nats::jetstream::stream::{Config, StorageType};
use async_nats::jetstream::{ContextBuilder, Message};
use async_nats::{ConnectOptions, Subject};
use bytes::Bytes;
use corelog_client::{Offset, PartitionIndex, TopicPartition};
use corelog_protocol::Durability;
use futures_util::FutureExt;
use futures_util::stream::{BoxStream, SelectAll, StreamExt};
use serde::Deserialize;

use super::ack_tracker::AckTracker;
use super::settings::Properties;
use super::{FreeBytes, Record, SenderOptions, TopicOptions};
use crate::IN_FLIGHT;

/// How long the servers may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Messages that a consumer asks for at a time, at most, and their bytes.
const PULL_RECORDS: usize = 5_000;
const PULL_BYTES: usize = 8 << 20;

async fn connect(servers: &str, timeout: Duration, in_flight: usize) -> Result<Context> {
    let addresses: Vec<&str> = servers.split(',').collect();
    let client = ConnectOptions::new()
        .name("corelog-bench")
        .connection_timeout(timeout)
        .connect(&addresses[..])
        .await
        .context("cannot reach the servers")?;
    let context = ContextBuilder::new().timeout(RESPONSE_TIMEOUT);
    Ok(context.max_ack_inflight(in_flight).build(client))
}

/// The name of a partition's stream and of its only subject.
fn name(topic: &str, partition: i32) -> String {
    format!("{topic}-{partition}")
}

type Acknowledgement = <PublishAckFuture as IntoFuture>::IntoFuture;

pub(super) struct NatsSender {
    context: Context,
    /// The topic that was sent to last, and the subjects of its partitions.
    topic: (String, Vec<Subject>),
    /// Records that are sent to one partition before it is the next one's turn.
    turn: u64,
    pending: VecDeque<Acknowledgement>,
    /// In-flight limit, equal to the records in the other clients' in-flight batches.
    most_pending: usize,
}

impl NatsSender {
    pub(super) async fn new(servers: &str, options: &SenderOptions) -> Result<Self> {
        let turn = (options.batch_size / options.record_size).max(1);
        let most_pending = IN_FLIGHT * turn;
        Ok(Self {
            context: connect(servers, RESPONSE_TIMEOUT, most_pending + 1).await?,
            topic: (String::new(), Vec::new()),
            turn: turn as u64,
            pending: VecDeque::new(),
            most_pending,
        })
    }

    pub(super) async fn send(
        &mut self,
        topic: &str,
        record: Record<'_>,
        acks: &mut AckTracker<'_>,
    ) -> Result<()> {
        if self.topic.0 != topic {
            let partitions = partitions_of(&self.context, topic).await?;
            let subjects = (0..partitions).map(|it| Subject::from(name(topic, it)));
            self.topic = (topic.to_owned(), subjects.collect());
        }
        // An acknowledged message counts as in flight until its future is polled.
        while self.pending.len() >= self.most_pending {
            self.take_next(acks).await?;
        }
        let subjects = &self.topic.1;
        let index = match record.partition {
            Some(partition) => usize::try_from(partition.get())?,
            None => (acks.sent / self.turn) as usize % subjects.len().max(1),
        };
        let subject = subjects
            .get(index)
            .context("the topic has no such partition")?;
        let value = Bytes::copy_from_slice(record.value);
        let sending = self.context.publish(subject.clone(), value).await;
        let sending = sending.with_context(|| format!("record {} was refused", acks.sent))?;
        self.pending.push_back(sending.into_future());
        acks.time_in_order(record.times);
        Ok(())
    }

    pub(super) async fn take_ready(&mut self, acks: &mut AckTracker<'_>) -> Result<()> {
        let mut records = 0;
        while let Some(first) = self.pending.front_mut() {
            let polled = poll_fn(|context| Poll::Ready(first.as_mut().poll(context))).await;
            let Poll::Ready(outcome) = polled else { break };
            outcome.context("a record was not acknowledged")?;
            self.pending.pop_front();
            records += 1;
        }
        acks.enter(records);
        Ok(())
    }

    /// Waits for the oldest acknowledgement, and takes any others that are ready.
    pub(super) async fn take_next(&mut self, acks: &mut AckTracker<'_>) -> Result<()> {
        if let Some(first) = self.pending.front_mut() {
            first.await.context("a record was not acknowledged")?;
            self.pending.pop_front();
            acks.enter(1);
        }
        self.take_ready(acks).await
    }
}

type Messages = BoxStream<'static, (usize, Result<Message, pull::MessagesError>)>;

/// A consumer with manually assigned partitions and offsets.
pub struct NatsReceiver {
    context: Context,
    /// The assigned partitions and their positions.
    places: Vec<(TopicPartition, Offset)>,
    /// Messages, each with its index into `places`.
    messages: SelectAll<Messages>,
    /// Messages that a consumer asks for at a time.
    pull: usize,
}

impl NatsReceiver {
    pub(crate) async fn new(servers: &str, record_size: usize) -> Result<Self> {
        Ok(Self {
            context: connect(servers, RESPONSE_TIMEOUT, 1).await?,
            places: Vec::new(),
            messages: SelectAll::new(),
            pull: (PULL_BYTES / record_size).clamp(1, PULL_RECORDS),
        })
    }

    pub(crate) async fn start_at(&mut self, places: &[(TopicPartition, Offset)]) -> Result<()> {
        self.messages.clear();
        for (index, (place, offset)) in places.iter().enumerate() {
            let stream = name(&place.topic, place.partition.get());
            let config = pull::Config {
                deliver_policy: DeliverPolicy::ByStartSequence {
                    start_sequence: u64::try_from(offset.get())? + 1,
                },
                ack_policy: AckPolicy::None,
                ..pull::Config::default()
            };
            let consumer = self.context.create_consumer_on_stream(config, stream).await;
            let consumer = consumer.with_context(|| format!("cannot read {place}"))?;
            let messages = consumer.stream().max_messages_per_batch(self.pull);
            let messages = messages.messages().await;
            let messages = messages.with_context(|| format!("cannot read {place}"))?;
            let numbered = messages.map(move |message| (index, message));
            self.messages.push(numbered.boxed());
        }
        self.places = places.to_vec();
        Ok(())
    }

    pub(crate) async fn poll(
        &mut self,
        timeout: Duration,
        mut take: impl FnMut(PartitionIndex, Offset, &[u8]),
    ) -> Result<()> {
        let first = tokio::time::timeout(timeout, self.messages.next()).await;
        let others = std::iter::from_fn(|| self.messages.next().now_or_never().flatten());
        let messages = first.ok().flatten().into_iter().chain(others);
        for (index, message) in messages.take(PULL_RECORDS) {
            let message = message.context("a consumer failed")?;
            let info = message.info().map_err(|error| anyhow!(error))?;
            let (place, position) = &mut self.places[index];
            // Sequences start at 1, so a message's sequence is the next offset.
            *position = Offset::new(i64::try_from(info.stream_sequence)?);
            take(
                place.partition,
                Offset::new(position.get() - 1),
                &message.payload,
            );
        }
        Ok(())
    }

    pub(crate) fn position(&self, partition: &TopicPartition) -> Result<Option<Offset>> {
        let found = self.places.iter().find(|(place, _)| place == partition);
        Ok(found.map(|(_, offset)| *offset))
    }

    pub(crate) async fn ends(&self, partitions: &[TopicPartition]) -> Result<Vec<Offset>> {
        let mut ends = Vec::with_capacity(partitions.len());
        for place in partitions {
            let stream = name(&place.topic, place.partition.get());
            let stream = self.context.get_stream(stream).await;
            let stream = stream.with_context(|| format!("cannot tell the end of {place}"))?;
            let last = stream.cached_info().state.last_sequence;
            ends.push(Offset::new(i64::try_from(last)?));
        }
        Ok(ends)
    }
}

/// Creates and deletes topics.
pub(crate) struct NatsAdmin(Context);

impl NatsAdmin {
    pub(crate) async fn new(servers: &str, timeout: Duration) -> Result<Self> {
        let context = connect(servers, timeout, 1).await?;
        // A server without JetStream takes connections as well.
        let first = context.stream_names().next().await.transpose();
        first.context("JetStream does not respond: start the server with --jetstream")?;
        Ok(Self(context))
    }

    pub(crate) async fn ping(&self) -> Result<()> {
        self.free_disk_bytes().await.map(drop)
    }

    /// What is left of the account's storage limit. NATS tells clients nothing about its disks.
    pub(crate) async fn free_disk_bytes(&self) -> Result<FreeBytes> {
        let account: Account = self.0.request("INFO", b"").await?;
        // The streams of a run have one replica.
        let usage = account.tiers.get("R1").unwrap_or(&account);
        let limit = u64::try_from(usage.limits.max_storage)
            .ok()
            .filter(|it| *it > 0);
        let free = limit.map(|it| (0, Some(it.saturating_sub(usage.storage))));
        Ok(FreeBytes::from_iter(free))
    }

    /// The first partition's description tells how many there are.
    pub(crate) async fn create_topic(&self, topic: TopicOptions<'_>) -> Result<Properties> {
        for partition in 0..topic.partitions {
            let created = self.0.create_stream(Config {
                name: name(topic.name, partition),
                storage: match topic.durability {
                    Some(Durability::Memory) => StorageType::Memory,
                    Some(Durability::Written | Durability::Sync) | None => StorageType::File,
                },
                max_bytes: topic.retention_bytes.map_or(Ok(-1), i64::try_from)?,
                description: Some(topic.partitions.to_string()),
                ..Config::default()
            });
            created.await?;
        }
        Ok(Properties::new())
    }

    pub(crate) async fn delete_topic(&self, topic: &str) -> Result<()> {
        for partition in 0..partitions_of(&self.0, topic).await? {
            self.0.delete_stream(name(topic, partition)).await?;
        }
        Ok(())
    }
}

/// The usage of a JetStream account. The type in async-nats requires fields that NATS 2.9 omits.
#[derive(Deserialize)]
struct Account {
    storage: u64,
    limits: Limits,
    /// An account may have separate limits for each replication factor.
    #[serde(default)]
    tiers: BTreeMap<String, Self>,
}

#[derive(Deserialize)]
struct Limits {
    /// Negative if there is no limit.
    max_storage: i64,
}

async fn partitions_of(context: &Context, topic: &str) -> Result<i32> {
    let stream = context.get_stream(name(topic, 0)).await;
    let stream = stream.context("the topic is not there")?;
    let reported = stream.cached_info().config.description.as_deref();
    let reported = reported.and_then(|reported| reported.parse().ok());
    reported.context("the topic was not made by this run")
}
