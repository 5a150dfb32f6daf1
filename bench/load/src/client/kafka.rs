//! librdkafka, for any broker that speaks Kafka's protocol.

mod connection_error;
pub(super) mod group_member;
mod leaders;
mod log_dirs;
mod polled_producer;
pub(super) mod security;
pub(crate) mod settings;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, bail, ensure};
use corelog_client::{Offset, PartitionIndex, TopicPartition};
use corelog_protocol::{Durability, ErrorCode};
use corelog_testbed::replication::Replication;
use corelog_testbed::topics::Change;
use futures_util::FutureExt;
use rdkafka::admin::{
    AdminClient, AdminOptions, ConfigResource, NewTopic, ResourceSpecifier, TopicReplication,
    TopicResult,
};
use rdkafka::client::DefaultClientContext;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{Consumer, StreamConsumer};
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode};
use rdkafka::message::BorrowedMessage;
use rdkafka::metadata::Metadata;
use rdkafka::producer::{
    BaseRecord, DeliveryResult, NoCustomPartitioner, Producer, ProducerContext,
};
use rdkafka::{ClientContext, Message, TopicPartitionList};
use tokio::sync::Notify;

use self::log_dirs::LogDirs;
use self::polled_producer::PolledProducer;
use super::ack_tracker::AckTracker;
use super::settings::Properties;
use super::{ExistingTopic, FreeBytes, Record, SenderOptions, Times, TopicOptions};

/// How long a broker may take to respond.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for DescribeConfigs.
const SETTINGS: Duration = Duration::from_secs(10);
/// Records of one poll, at most.
const POLL_RECORDS: usize = 5_000;

/// Kafka's topic setting for the number of records between fsyncs.
const FLUSH: &str = "flush.messages";
const NEVER: &str = "9223372036854775807";

/// State updated by the delivery callbacks.
struct DeliveryReports {
    acknowledged: AtomicU64,
    /// Acknowledgement times of timed records, in arrival order.
    timed: mpsc::Sender<(usize, Instant)>,
    failed: OnceLock<KafkaError>,
    news: Notify,
}

struct Acknowledgements(Arc<DeliveryReports>);

impl ClientContext for Acknowledgements {}

impl ProducerContext<NoCustomPartitioner> for Acknowledgements {
    /// 0, or the number of a timed record.
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, timed: usize) {
        let reported = &self.0;
        if let Err((error, _)) = result {
            reported.failed.get_or_init(|| error.clone());
        } else {
            if timed > 0 {
                // Nobody listens once the sender is dropped.
                let _sent = reported.timed.send((timed, Instant::now()));
            }
            reported.acknowledged.fetch_add(1, Ordering::Release);
        }
        reported.news.notify_one();
    }
}

pub(super) struct KafkaSender {
    producer: PolledProducer<Acknowledgements>,
    told: Arc<DeliveryReports>,
    acknowledged_at: mpsc::Receiver<(usize, Instant)>,
    /// Of the timed records from the oldest unacknowledged one on, which has `first_number`.
    times: VecDeque<Option<Times>>,
    first_number: usize,
}

impl KafkaSender {
    pub(super) fn new(servers: &str, options: &SenderOptions) -> Result<Self> {
        let (timed, acknowledged_at) = mpsc::channel();
        let told = Arc::new(DeliveryReports {
            acknowledged: AtomicU64::new(0),
            timed,
            failed: OnceLock::new(),
            news: Notify::new(),
        });
        let context = Acknowledgements(Arc::clone(&told));
        let producer = config_with(servers, &options.settings).create_with_context(context);
        let producer = producer.context("cannot start a producer")?;
        Ok(Self {
            producer: PolledProducer::new(producer, options.producers)?,
            told,
            acknowledged_at,
            times: VecDeque::new(),
            first_number: 1,
        })
    }

    pub(super) fn prepare(&self, topic: &str) -> Result<()> {
        let client = self.producer.get().client();
        client.fetch_metadata(Some(topic), RESPONSE_TIMEOUT)?;
        Ok(())
    }

    pub(super) async fn send(
        &mut self,
        topic: &str,
        record: Record<'_>,
        acks: &mut AckTracker<'_>,
    ) -> Result<()> {
        let mut number = 0;
        if record.times.is_some() {
            number = self.first_number + self.times.len();
            self.times.push_back(record.times);
        }
        let mut message = BaseRecord::with_opaque_to(topic, number).payload(record.value);
        message.key = record.key;
        message.partition = record.partition.map(PartitionIndex::get);
        let sent = self.producer.send(message).await;
        sent.with_context(|| format!("record {} was refused", acks.sent))
    }

    pub(super) async fn take_ready(&mut self, acks: &mut AckTracker<'_>) -> Result<()> {
        // The count is read first, so that every record in it has its time in the channel.
        acks.enter(self.told.acknowledged.load(Ordering::Acquire) - acks.acknowledged);
        for (number, arrived) in self.acknowledged_at.try_iter() {
            let times = self.times[number - self.first_number].take();
            let times = times.expect("a record is acknowledged once");
            acks.arrivals.push((times, arrived));
        }
        while self.times.front().is_some_and(Option::is_none) {
            self.times.pop_front();
            self.first_number += 1;
        }
        match self.told.failed.get() {
            Some(error) => bail!("a record was not acknowledged: {error}"),
            None => Ok(()),
        }
    }

    pub(super) async fn take_next(&mut self, acks: &mut AckTracker<'_>) -> Result<()> {
        self.told.news.notified().await;
        self.take_ready(acks).await
    }

    pub(super) async fn close(self) -> Result<()> {
        self.producer.close().await
    }
}

/// A consumer with manually assigned partitions and offsets.
pub struct KafkaReceiver {
    consumer: StreamConsumer,
    /// The assigned partitions and their positions.
    places: Vec<(TopicPartition, Offset)>,
    /// Index into `places` of the last record, which usually matches the next one too.
    last: usize,
}

impl KafkaReceiver {
    pub(crate) fn new(servers: &str, settings: &Properties) -> Result<Self> {
        let mut config = config_with(servers, settings);
        config
            // librdkafka requires a group id, but the group is never joined.
            .set("group.id", "corelog-bench")
            .set("enable.auto.commit", "false")
            .set("auto.offset.reset", "error");
        let consumer = config.create().context("cannot start a consumer")?;
        Ok(Self {
            consumer,
            places: Vec::new(),
            last: 0,
        })
    }

    pub(crate) async fn start_at(&mut self, places: &[(TopicPartition, Offset)]) -> Result<()> {
        let mut list = TopicPartitionList::new();
        for (place, offset) in places {
            let offset = rdkafka::Offset::Offset(offset.get());
            list.add_partition_offset(&place.topic, place.partition.get(), offset)?;
        }
        let are_assigned = !places.is_empty()
            && places.len() == self.places.len()
            && places
                .iter()
                .zip(&self.places)
                .all(|(new, old)| new.0 == old.0);
        if are_assigned {
            // Seeking is much faster than reassigning in librdkafka.
            let sought = self.consumer.seek_partitions(list, RESPONSE_TIMEOUT);
            sought.context("cannot seek")?;
        } else {
            let assigned = self.consumer.assign(&list);
            assigned.context("cannot assign partitions")?;
        }
        self.places = places.to_vec();
        Ok(())
    }

    pub(crate) async fn poll(
        &mut self,
        timeout: Duration,
        mut take: impl FnMut(PartitionIndex, Offset, &[u8]),
    ) -> Result<()> {
        for message in messages(&self.consumer, timeout).await {
            let message = message.context("a consumer failed")?;
            let partition = PartitionIndex::new(message.partition());
            let offset = Offset::new(message.offset());
            take(partition, offset, message.payload().unwrap_or_default());
            let is_here = |(place, _): &(TopicPartition, Offset)| {
                place.partition == partition && &*place.topic == message.topic()
            };
            if !self.places.get(self.last).is_some_and(is_here) {
                let found = self.places.iter().position(is_here);
                self.last = found.context("a record came that nobody asked for")?;
            }
            self.places[self.last].1 = Offset::new(message.offset() + 1);
        }
        Ok(())
    }

    pub(crate) fn position(&self, partition: &TopicPartition) -> Result<Option<Offset>> {
        let found = self.places.iter().find(|(place, _)| place == partition);
        Ok(found.map(|(_, offset)| *offset))
    }

    pub(crate) async fn ends(&self, partitions: &[TopicPartition]) -> Result<Vec<Offset>> {
        let end = |place: &TopicPartition| {
            let (topic, partition) = (&place.topic, place.partition.get());
            leaders::end_of(self.consumer.client(), topic, partition, RESPONSE_TIMEOUT)
        };
        partitions.iter().map(end).collect()
    }
}

/// Waits up to `timeout` for a message, and adds those that are there when the caller asks for them.
async fn messages(
    consumer: &StreamConsumer,
    timeout: Duration,
) -> impl Iterator<Item = KafkaResult<BorrowedMessage<'_>>> {
    let first = tokio::time::timeout(timeout, consumer.recv()).await.ok();
    let others = std::iter::from_fn(|| consumer.recv().now_or_never());
    first.into_iter().chain(others).take(POLL_RECORDS)
}

/// The durability levels that a broker supports.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Levels {
    /// It is Corelog.
    All,
    WrittenAndSync,
    /// Assumed when the broker reports nothing more.
    Written,
}

impl Levels {
    pub(crate) fn have(self, durability: Durability) -> bool {
        match self {
            Self::All => true,
            Self::WrittenAndSync => durability != Durability::Memory,
            Self::Written => durability == Durability::Written,
        }
    }

    /// Explains why the other levels are unavailable.
    pub(crate) fn why(self) -> &'static str {
        match self {
            Self::All => "Corelog has all of them",
            Self::WrittenAndSync => {
                "this broker has no figures at `memory`: it writes records before it acknowledges them"
            }
            Self::Written => {
                "this broker has figures at `written` alone: it does not tell whether it flushes records before it \
                 acknowledges them"
            }
        }
    }
}

/// Creates and deletes topics.
pub(crate) struct KafkaAdmin {
    client: AdminClient<DefaultClientContext>,
    log_dirs: LogDirs,
    timeout: Duration,
}

impl KafkaAdmin {
    pub(crate) fn new(servers: &str, timeout: Duration) -> Result<Self> {
        let admin: AdminClient<DefaultClientContext> = config(servers)
            .set("allow.auto.create.topics", "false")
            .set("reconnect.backoff.max.ms", "1000")
            .create()
            .context("cannot start a client")?;
        let answered = admin.inner().fetch_metadata(None, timeout);
        if let Err(error) = answered {
            let reason = connection_error::find(config(servers));
            bail!(
                "cannot reach the brokers: {}",
                reason.unwrap_or_else(|| error.to_string())
            );
        }
        Ok(Self {
            client: admin,
            log_dirs: LogDirs::new(servers),
            timeout,
        })
    }

    pub(crate) async fn topic(&self, name: &str) -> Result<Option<ExistingTopic>> {
        let reported = self.client.inner().fetch_metadata(None, RESPONSE_TIMEOUT)?;
        let Some(found) = reported.topics().iter().find(|it| it.name() == name) else {
            return Ok(None);
        };
        let settings = self.settings(ResourceSpecifier::Topic(name)).await?;
        let value = |name| settings.as_ref()?.get(name)?.value.as_deref();
        let durability = match (value("durability"), value(FLUSH)) {
            (Some(ours), _) => ours.parse().map_err(Error::msg)?,
            (None, Some("1")) => Durability::Sync,
            // Redpanda fsyncs first, unless it caches writes.
            _ if matches!(value("write.caching"), Some("false" | "disabled")) => Durability::Sync,
            // The least that an acknowledgement promises there.
            (None, _) => Durability::Written,
        };
        Ok(Some(ExistingTopic {
            partitions: found.partitions().len(),
            durability: Some(durability),
        }))
    }

    pub(crate) fn replication(&self, topic: &str) -> Result<Replication> {
        let reported = self.client.inner().fetch_metadata(None, RESPONSE_TIMEOUT)?;
        let found = reported.topics().iter().find(|it| it.name() == topic);
        let partition = found.and_then(|it| it.partitions().first());
        Ok(Replication {
            brokers: reported.brokers().len(),
            factor: partition.context("it has no partition")?.replicas().len(),
        })
    }

    pub(crate) async fn ping(&self) -> Result<()> {
        self.brokers().map(drop)
    }

    /// The brokers, without the cost of listing every topic.
    fn brokers(&self) -> Result<Metadata> {
        // The topic need not exist.
        Ok(self
            .client
            .inner()
            .fetch_metadata(Some("corelog-bench"), self.timeout)?)
    }

    pub(crate) async fn free_disk_bytes(&self) -> Result<FreeBytes> {
        Ok(self.log_dirs.free_bytes(self.brokers()?.brokers()).await)
    }

    /// Detects the supported durabilities from the broker's reported settings. Creating a topic
    /// proves nothing, because some brokers accept unknown settings.
    pub(crate) async fn levels(&self) -> Result<Levels> {
        let reported = self.client.inner().fetch_metadata(None, RESPONSE_TIMEOUT)?;
        let broker = reported
            .brokers()
            .first()
            .context("there is no broker")?
            .id();
        let settings = self.settings(ResourceSpecifier::Broker(broker)).await?;
        let knows = |name| settings.as_ref().is_some_and(|it| it.get(name).is_some());
        Ok(if knows("log.durability") {
            Levels::All
        } else if knows("log.flush.interval.messages") {
            Levels::WrittenAndSync
        } else {
            Levels::Written
        })
    }

    /// `None` if the broker does not expose its settings.
    async fn settings(&self, of: ResourceSpecifier<'_>) -> Result<Option<ConfigResource>> {
        let options = AdminOptions::new().request_timeout(Some(SETTINGS));
        match self.client.describe_configs([&of], &options).await {
            Ok(mut described) => Ok(described.pop().and_then(Result::ok)),
            // librdkafka waits in vain for a broker that has no such API.
            Err(KafkaError::AdminOp(
                RDKafkaErrorCode::UnsupportedFeature | RDKafkaErrorCode::OperationTimedOut,
            )) => Ok(None),
            Err(error) => Err(error).context("cannot read the settings"),
        }
    }

    pub(crate) async fn create_topic(&self, topic: TopicOptions<'_>) -> Result<Properties> {
        let mut configs = topic.configs();
        if let Some(durability) = topic.durability {
            let levels = self.levels().await?;
            ensure!(levels.have(durability), "{}", levels.why());
            match (levels, durability) {
                (Levels::All, _) => _ = configs.insert("durability".into(), durability.to_string()),
                (Levels::WrittenAndSync, Durability::Sync) => {
                    _ = configs.insert(FLUSH.into(), "1".into())
                }
                // Overrides the broker's default.
                (Levels::WrittenAndSync, _) => {
                    _ = configs.entry(FLUSH.into()).or_insert(NEVER.into())
                }
                (Levels::Written, _) => {}
            }
        }
        // Not every single broker understands -1 as its default replication factor (KIP-464).
        let brokers = self
            .client
            .inner()
            .fetch_metadata(None, RESPONSE_TIMEOUT)?
            .brokers()
            .len();
        let default = if brokers > 1 { -1 } else { 1 };
        let replicas = TopicReplication::Fixed(topic.replication_factor.map_or(default, i32::from));
        let mut new = NewTopic::new(topic.name, topic.partitions, replicas);
        for (key, value) in &configs {
            new = new.set(key, value);
        }
        let options = AdminOptions::new().operation_timeout(Some(RESPONSE_TIMEOUT));
        let change = match self.topic(topic.name).await? {
            Some(_) => Change::CreateTaken,
            None => Change::Create,
        };
        let ask = || self.client.create_topics([&new], &options).map(outcome);
        change.carry_out(ask, code_of).await?;
        leaders::wait_for_leaders(
            self.client.inner(),
            topic.name,
            topic.partitions,
            RESPONSE_TIMEOUT,
        )?;
        Ok(configs)
    }

    pub(crate) async fn try_delete_groups(&self, groups: &[&str]) {
        let options = AdminOptions::new().request_timeout(Some(SETTINGS));
        let _deleted = self.client.delete_groups(groups, &options).await;
    }

    pub(crate) async fn delete_topic(&self, name: &str) -> Result<()> {
        let options = AdminOptions::new().operation_timeout(Some(RESPONSE_TIMEOUT));
        let ask = || self.client.delete_topics(&[name], &options).map(outcome);
        Change::Delete.carry_out(ask, code_of).await
    }
}

fn outcome(response: KafkaResult<Vec<TopicResult>>) -> Result<()> {
    for topic in response? {
        topic.map_err(|(_, code)| code)?;
    }
    Ok(())
}

fn code_of(error: &Error) -> Option<ErrorCode> {
    let code = *error.downcast_ref::<RDKafkaErrorCode>()?;
    ErrorCode::from_code(code as i16)
}

fn config_with(servers: &str, settings: &Properties) -> ClientConfig {
    let mut config = config(servers);
    config.extend(settings.clone());
    config
}

fn config(servers: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", servers)
        .set("client.id", "corelog-bench")
        .set("socket.nagle.disable", "true");
    for (name, value) in security::settings(servers) {
        config.set(name, value);
    }
    config
}
