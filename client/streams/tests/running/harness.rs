//! A broker, and the application `app`, which usually reads `in` and writes `out`.

use std::path::PathBuf;
use std::time::Duration;

use corelog_client::{
    Admin, ClientConfig, ConfigChange, Consumer, ConsumerRecord, DeleteUntil, MorePartitions,
    NewTopic, Offset, OffsetQuery, PartitionIndex, Producer, ProducerRecord, Timestamp,
    TopicPartition,
};
use corelog_harness::{StandaloneBroker, found_within};
use corelog_streams::{
    Materialized, Streams, StreamsBuilder, StreamsError, TaskState, Text, Topology,
};
use tempfile::TempDir;

/// Below the group's session timeout, so that a test fails if it has to wait for that.
pub(super) const TIMEOUT: Duration = Duration::from_secs(40);
pub(super) const CHANGELOG: &str = "app-counts-changelog";
pub(super) const RESET: &str = "corelog streams reset app";

const BROKER_OPTIONS: [&str; 2] = [
    "--set=offsets.topic.num.partitions=1",
    "--set=transaction.state.log.num.partitions=1",
];

pub(super) struct Cluster {
    pub(super) admin: Admin,
    pub(super) connection: ClientConfig,
    producer: Producer,
    broker: StandaloneBroker,
    dir: TempDir,
}

impl Cluster {
    pub(super) async fn with_topics(topics: &[(&str, i32)]) -> Self {
        Self::with_broker_options(topics, &[]).await
    }

    pub(super) async fn with_broker_options(topics: &[(&str, i32)], options: &[&str]) -> Self {
        Self::with_options(topics, options, ClientConfig::new()).await
    }

    pub(super) async fn with_options(
        topics: &[(&str, i32)],
        options: &[&str],
        client: ClientConfig,
    ) -> Self {
        Self::in_directory(tempfile::tempdir().unwrap(), topics, options, client).await
    }

    /// `dir` may hold the data of a `broker`, and the `state.dir` of each instance.
    pub(super) async fn in_directory(
        dir: TempDir,
        topics: &[(&str, i32)],
        options: &[&str],
        client: ClientConfig,
    ) -> Self {
        let options = [BROKER_OPTIONS.as_slice(), options].concat();
        let broker = StandaloneBroker::start(&dir.path().join("broker"), 1, &options);
        let connection = client
            .set("bootstrap.servers", broker.native())
            .set("retry.backoff.ms", 10);
        let admin = Admin::new(&connection).await.unwrap();
        create_topics(&admin, topics).await;
        Self {
            admin,
            producer: Producer::new(&connection).await.unwrap(),
            connection,
            broker,
            dir,
        }
    }

    pub(super) fn with_broker_killed_and_restarted(mut self) -> Self {
        self.broker.kill();
        self.broker.start_again();
        self
    }

    pub(super) fn config(&self, instance: &str) -> ClientConfig {
        (self.connection.clone())
            .set("application.id", "app")
            .set("application.server", instance)
            .set("state.dir", self.dir.path().join(instance).display())
            .set("num.stream.threads", 1)
            .set("commit.interval.ms", 20)
    }

    pub(super) fn file(&self, instance: &str, name: &str) -> PathBuf {
        self.dir.path().join(instance).join("app").join(name)
    }

    pub(super) async fn send(&self, record: ProducerRecord<'_>) {
        self.producer.send(record).await.unwrap().await.unwrap();
    }

    /// Sends records that are spelled `key=value`, or `key` for a tombstone.
    pub(super) async fn write(&self, topic: &str, records: impl IntoIterator<Item: AsRef<str>>) {
        for record in records {
            let record = parsed(topic, record.as_ref());
            drop(self.producer.send(record).await.unwrap());
        }
        self.producer.flush().await.unwrap();
    }

    /// Sends one such record with this timestamp.
    pub(super) async fn write_at(&self, topic: &str, record: &str, time: i64) {
        let record = parsed(topic, record).timestamp(Timestamp::new(time));
        self.send(record).await;
    }

    /// Waits for at least `count` committed records of partition 0, and returns them as `key=value`.
    pub(super) async fn read(&self, topic: &str, count: usize) -> Vec<String> {
        let config = (self.connection.clone())
            .set("isolation.level", "read_committed")
            .set("auto.offset.reset", "earliest");
        let mut consumer = Consumer::new(&config).await.unwrap();
        consumer.assign(&[first_partition(topic)]).await.unwrap();
        let mut records = Vec::new();
        while records.len() < count {
            let polled = consumer.poll(TIMEOUT).await.unwrap();
            assert!(!polled.is_empty(), "{topic} has only {records:?}");
            records.extend(polled.into_iter().map(spelled));
        }
        records
    }

    pub(super) async fn configure(&self, topic: &str, name: &str, value: &str) {
        let change = ConfigChange {
            name: name.to_owned(),
            value: Some(value.to_owned()),
        };
        self.admin
            .alter_topic_configs(topic, &[change])
            .await
            .unwrap();
    }

    pub(super) async fn remove_members(&self) {
        let group = self.admin.describe_groups(&["app"]).await.remove(0);
        for member in group.unwrap().members {
            self.admin
                .remove_group_member("app", &member.member_id)
                .await
                .unwrap();
        }
    }

    /// Commits without metadata, as tools do.
    pub(super) async fn set_offset(&self, topic: &str, offset: Offset) {
        let offsets = [(first_partition(topic), offset.into())].into();
        self.admin
            .alter_group_offsets("app", &offsets)
            .await
            .unwrap();
    }

    pub(super) async fn create(&self, topic: &str) {
        create_topics(&self.admin, &[(topic, 1)]).await;
    }

    pub(super) async fn grow(&self, topic: &str, count: i32) {
        let name = topic.to_owned();
        let more = [MorePartitions { name, count }];
        self.admin.create_partitions(&more).await.unwrap();
    }

    /// Waits until the last committed record of partition 0 is this one.
    pub(super) async fn until_last(&self, topic: &str, expected: &str) {
        for count in 1.. {
            if self.read(topic, count).await.last().unwrap() == expected {
                return;
            }
        }
    }

    pub(super) async fn delete_before(&self, topic: &str, offset: Offset) {
        let deletion = [(first_partition(topic), DeleteUntil::Offset(offset))];
        let results = self.admin.delete_records(&deletion).await;
        assert!(results.values().all(Result::is_ok), "{results:?}");
    }

    pub(super) async fn offset(&self, topic: &str, query: OffsetQuery) -> Offset {
        let listed = self
            .admin
            .list_offsets(&[(first_partition(topic), query)])
            .await;
        listed.unwrap()[&first_partition(topic)].unwrap().offset
    }
}

async fn create_topics(admin: &Admin, topics: &[(&str, i32)]) {
    let topics = topics.iter().map(|(name, partitions)| NewTopic {
        name: (*name).to_owned(),
        partitions: Some(*partitions),
        replication_factor: None,
        configs: Vec::new(),
    });
    for created in admin.create_topics(&Vec::from_iter(topics)).await.unwrap() {
        created.unwrap();
    }
}

fn parsed<'a>(topic: &'a str, spelled: &'a str) -> ProducerRecord<'a> {
    let mut parts = spelled.split('=').map(str::as_bytes);
    ProducerRecord {
        key: parts.next(),
        value: parts.next(),
        ..ProducerRecord::to(topic)
    }
}

fn spelled(record: ConsumerRecord) -> String {
    let parts = [record.key, record.value].map(Option::unwrap_or_default);
    String::from_utf8(parts.join(&b'=')).unwrap()
}

pub(super) fn first_partition(topic: &str) -> TopicPartition {
    TopicPartition::new(topic, PartitionIndex::ZERO)
}

/// Writes the count of its key for every record.
pub(super) fn counting(store: impl Materialized<u64>) -> Topology {
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>("in", Text)
        .group_by_key()
        .count(store)
        .emit_every_update()
        .to("out", Text);
    builder.build().unwrap()
}

/// Also waits until a dropped instance has freed the state directory.
pub(super) async fn start(topology: &Topology, config: &ClientConfig) -> Streams {
    eventually(
        async || match Streams::start(topology.clone(), config).await {
            Err(StreamsError::StateDirectoryInUse { .. }) => None,
            started => Some(started.unwrap()),
        },
    )
    .await
}

pub(super) async fn until_running(streams: &Streams, count: usize) {
    until(async || {
        let states = streams.metrics().tasks.into_iter().map(|it| it.state);
        states.eq(vec![TaskState::Running; count])
    })
    .await;
}

/// The message with which an instance fails, at its start or later.
pub(super) async fn failure(topology: &Topology, config: &ClientConfig) -> String {
    let run = async {
        Streams::start(topology.clone(), config)
            .await?
            .ended()
            .await
    };
    error_of(run).await
}

/// The message of the error with which `run` ends in time.
pub(super) async fn error_of(run: impl Future<Output = Result<(), impl ToString>>) -> String {
    let ended = tokio::time::timeout(TIMEOUT, run).await.unwrap();
    ended.unwrap_err().to_string()
}

#[track_caller]
pub(super) fn assert_mentions(message: &str, parts: &[&str]) {
    assert!(parts.iter().all(|it| message.contains(it)), "{message}");
}

pub(super) async fn until(mut holds: impl AsyncFnMut() -> bool) {
    eventually(async || holds().await.then_some(())).await;
}

pub(super) async fn eventually<T>(look: impl AsyncFnMut() -> Option<T>) -> T {
    found_within(TIMEOUT, "the condition", look).await
}
