//! A broker with short group timeouts, and members that are polled round-robin.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use corelog_client::{
    Admin, ClientConfig, GroupConsumer, GroupError, Listening, PartitionIndex, Rebalance,
    RebalanceListener, TopicPartition,
};
use corelog_protocol::native::{DescribeGroupsRequest, DescribeGroupsResponse, GroupDescription};
use corelog_protocol::{ErrorCode, TopicId};
use tempfile::TempDir;

use crate::harness::{Connect, Connection, Metrics, NewTopicBuilder, StandaloneBroker, batch_of};

/// How long one poll waits: short, so that many members can be polled in turn by one task.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const TIMEOUT: Duration = Duration::from_secs(60);

const SETTINGS: &str = "
    offsets.topic.num.partitions = 4
    group.consumer.heartbeat.interval.ms = 30
    group.consumer.min.heartbeat.interval.ms = 30
";
/// Long enough that a slow machine expires no session.
const LONG_SESSIONS: &str = "
    group.consumer.session.timeout.ms = 30000
    group.consumer.min.session.timeout.ms = 30000
";
/// For tests that wait until a dead member is noticed.
const SHORT_SESSIONS: &str = "
    group.consumer.session.timeout.ms = 5000
    group.consumer.min.session.timeout.ms = 5000
";

/// A broker that can be killed and started again at the same address.
pub(crate) struct Fixture {
    pub(crate) broker: StandaloneBroker,
    _folder: TempDir,
}

impl Fixture {
    pub(super) fn start() -> Self {
        Self::start_with("")
    }

    /// Starts a broker with a short session timeout.
    pub(super) fn start_where_members_die() -> Self {
        Self::start_with_sessions(SHORT_SESSIONS, "")
    }

    /// Starts a broker with further settings.
    pub(crate) fn start_with(settings: &str) -> Self {
        Self::start_with_sessions(LONG_SESSIONS, settings)
    }

    fn start_with_sessions(sessions: &str, settings: &str) -> Self {
        let folder = TempDir::new().unwrap();
        let file = folder.path().join("settings.toml");
        std::fs::write(&file, format!("{SETTINGS}{sessions}{settings}")).unwrap();
        let options = ["--config", file.to_str().unwrap()];
        Self {
            broker: StandaloneBroker::start(&folder.path().join("data"), 2, &options),
            _folder: folder,
        }
    }

    pub(super) fn connect(&self) -> Connection {
        self.broker.process().connect()
    }

    pub(super) fn metrics(&self) -> Metrics {
        self.broker.process().metrics()
    }

    pub(crate) fn create(&self, topic: &str, partitions: i32) -> TopicId {
        self.connect()
            .create_topic(NewTopicBuilder::new(topic, partitions))
    }

    /// Appends records, each a batch of its own.
    pub(super) fn fill(&self, topic: TopicId, partitions: std::ops::Range<i32>, records: usize) {
        let mut connection = self.connect();
        for partition in partitions {
            for number in 0..records {
                let text = format!("{partition}: {number}");
                let response = connection.produce(topic, partition, &batch_of([text.as_str()]));
                assert_eq!(
                    response.error,
                    ErrorCode::None,
                    "{:?}",
                    response.error_message
                );
            }
        }
    }

    pub(crate) fn config(&self, group: &str) -> ClientConfig {
        ClientConfig::new()
            .set("bootstrap.servers", self.broker.native())
            .set("group.id", group)
            .set("auto.offset.reset", "earliest")
            .set("auto.commit.interval.ms", 20)
            .set("retry.backoff.ms", 5)
            .set("retry.backoff.max.ms", 20)
            .set("reconnect.backoff.ms", 5)
            .set("reconnect.backoff.max.ms", 20)
    }

    pub(crate) async fn admin(&self) -> Admin {
        let config = ClientConfig::new().set("bootstrap.servers", self.broker.native());
        Admin::new(&config).await.unwrap()
    }

    /// The group as an administrator sees it.
    pub(super) fn describe(&self, group: &str) -> GroupDescription {
        let described: DescribeGroupsResponse = self.connect().ask(&DescribeGroupsRequest {
            groups: vec![group.to_owned()],
        });
        described.groups.into_iter().next().unwrap()
    }

    /// A member that has subscribed to the topic.
    pub(super) async fn member(&self, group: &str, topic: &str) -> Reader {
        Reader::subscribed(&self.config(group), topic).await
    }
}

pub(crate) fn partition(topic: &str, index: i32) -> TopicPartition {
    TopicPartition::new(topic, PartitionIndex::new(index))
}

/// A member and what it has read.
pub(super) struct Reader {
    pub(super) consumer: GroupConsumer,
    /// Topic-partition and offset of each record, in the order of reading.
    pub(super) read: Vec<(String, i64)>,
    pub(super) errors: Vec<GroupError>,
    pub(super) heard: RecordingListener,
}

impl Reader {
    pub(super) async fn new(config: &ClientConfig) -> Self {
        let deadline = Instant::now() + TIMEOUT;
        let mut consumer = loop {
            match GroupConsumer::new(config).await {
                Ok(consumer) => break consumer,
                // The time that the test gives its calls may be short for a busy broker.
                Err(error) if error.is_retriable() && Instant::now() < deadline => {}
                Err(error) => panic!("{error}"),
            }
        };
        let heard = RecordingListener::default();
        consumer.set_rebalance_listener(heard.clone());
        Self {
            consumer,
            read: Vec::new(),
            errors: Vec::new(),
            heard,
        }
    }

    pub(super) async fn subscribed(config: &ClientConfig, topic: &str) -> Self {
        let mut reader = Self::new(config).await;
        reader.consumer.subscribe([topic]).unwrap();
        reader
    }

    pub(super) async fn poll_once(&mut self) {
        match self.consumer.poll(POLL_INTERVAL).await {
            Ok(records) => self.read.extend(records.iter().map(|record| {
                let partition = format!("{}-{}", record.topic, record.partition);
                (partition, record.offset.get())
            })),
            Err(error) => self.errors.push(error),
        }
    }

    /// Polls until `wanted`.
    pub(super) async fn until(&mut self, wanted: impl Fn(&Self) -> bool) {
        let deadline = Instant::now() + TIMEOUT;
        while !wanted(self) {
            assert!(
                Instant::now() < deadline,
                "read {:?}, heard {:?}, errors {:?}",
                self.read,
                self.heard.all(),
                self.errors
            );
            self.poll_once().await;
        }
    }

    pub(super) fn assigned(&self) -> Vec<String> {
        let assignment = self.consumer.assignment();
        assignment.iter().map(ToString::to_string).collect()
    }

    /// The offsets read of one partition, in order.
    pub(super) fn offsets(&self, partition: &str) -> Vec<i64> {
        let mine = self.read.iter().filter(|(name, _)| name == partition);
        mine.map(|(_, offset)| *offset).collect()
    }
}

/// Polls all members in turn until `wanted`.
pub(super) async fn until(readers: &mut [Reader], wanted: impl Fn(&[Reader]) -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !wanted(readers) {
        assert!(
            Instant::now() < deadline,
            "assigned: {:?}, errors: {:?}",
            readers.iter().map(Reader::assigned).collect::<Vec<_>>(),
            readers.iter().map(|it| &it.errors).collect::<Vec<_>>()
        );
        for reader in readers.iter_mut() {
            reader.poll_once().await;
        }
    }
}

/// Sorted partition counts per member. `None` while a partition has no owner or several.
pub(super) fn shares(readers: &[Reader], partitions: usize) -> Option<Vec<usize>> {
    let all: Vec<String> = readers.iter().flat_map(Reader::assigned).collect();
    let distinct: BTreeSet<&String> = all.iter().collect();
    if all.len() != partitions || distinct.len() != partitions {
        return None;
    }
    let mut shares: Vec<usize> = readers.iter().map(|it| it.assigned().len()).collect();
    shares.sort_unstable();
    Some(shares)
}

/// The offset of a partition of `orders` that the reader's group has committed.
pub(super) async fn committed(reader: &Reader, index: i32) -> Option<i64> {
    let name = partition("orders", index);
    let found = reader.consumer.committed(std::slice::from_ref(&name)).await;
    let found = found.unwrap();
    found[&name].as_ref().map(|it| it.offset.get())
}

/// A rebalance listener that records its callbacks.
#[derive(Clone, Default)]
pub(super) struct RecordingListener {
    events: Arc<Mutex<Vec<String>>>,
}

impl RecordingListener {
    pub(super) fn all(&self) -> Vec<String> {
        self.events.lock().unwrap().clone()
    }

    pub(super) fn clear(&self) {
        self.events.lock().unwrap().clear();
    }

    fn note(&self, what: &str, partitions: &[TopicPartition]) {
        let names: Vec<String> = partitions.iter().map(ToString::to_string).collect();
        let event = format!("{what} {}", names.join(" "));
        self.events.lock().unwrap().push(event);
    }
}

impl RebalanceListener for RecordingListener {
    fn assigned<'a>(
        &'a mut self,
        _: Rebalance<'a>,
        partitions: &'a [TopicPartition],
    ) -> Listening<'a> {
        self.note("assigned", partitions);
        Box::pin(std::future::ready(()))
    }

    fn revoked<'a>(
        &'a mut self,
        _: Rebalance<'a>,
        partitions: &'a [TopicPartition],
    ) -> Listening<'a> {
        self.note("revoked", partitions);
        Box::pin(std::future::ready(()))
    }

    fn lost<'a>(&'a mut self, partitions: &'a [TopicPartition]) -> Listening<'a> {
        self.note("lost", partitions);
        Box::pin(std::future::ready(()))
    }
}
