//! Clients for cluster tests: an operator, and a producer and consumer of one topic.

use std::collections::BTreeSet;
use std::time::Duration;

use corelog_client::{
    Admin, BrokerId, ClientConfig, ClusterStatus, Consumer, ConsumerRecord, Delivery,
    PartitionIndex, Producer, ProducerRecord, TopicPartition,
};

use crate::harness::{Cluster, NewTopicBuilder, eventually, found};

pub(super) const ALL: [i32; 3] = [1, 2, 3];
pub(super) const TIMEOUT: Duration = Duration::from_secs(90);
/// How long one poll waits.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) fn all_but(away: i32) -> Vec<i32> {
    ALL.into_iter().filter(|id| *id != away).collect()
}

/// Waits until a broker has logged `words`.
pub(super) async fn says(cluster: &Cluster, id: i32, words: &str) {
    eventually(words, async || {
        cluster.broker(id).stderr_text().contains(words)
    })
    .await;
}

/// Request and connect timeouts exceed the test's, so recovery cannot depend on them.
pub(super) fn config(cluster: &Cluster) -> ClientConfig {
    ClientConfig::new()
        .set("bootstrap.servers", cluster.bootstrap())
        .set("request.timeout.ms", 100_000)
        .set("socket.connection.setup.timeout.ms", 100_000)
        .set("retry.backoff.ms", 20)
        .set("retry.backoff.max.ms", 100)
        .set("reconnect.backoff.ms", 20)
        .set("reconnect.backoff.max.ms", 100)
}

pub(super) fn partition(topic: &str, index: usize) -> TopicPartition {
    TopicPartition::new(topic, PartitionIndex::new(index.try_into().unwrap()))
}

pub(super) fn place(partition: PartitionIndex) -> usize {
    partition.get().try_into().unwrap()
}

pub(super) fn text(record: &ConsumerRecord) -> String {
    String::from_utf8(record.value.clone().unwrap().into()).unwrap()
}

pub(super) struct Operator(pub(super) Admin);

impl Operator {
    pub(super) async fn of(cluster: &Cluster) -> Self {
        Self(Admin::new(&config(cluster)).await.unwrap())
    }

    pub(super) async fn status(&self) -> ClusterStatus {
        self.0.cluster_status().await.unwrap()
    }

    pub(super) async fn controller(&self) -> i32 {
        let controller = found("a controller", async || self.status().await.controller);
        controller.await.get()
    }

    /// Waits until there is a controller, and exactly these brokers are live and these nodes vote.
    pub(super) async fn sees(&self, live: &[i32], voters: &[i32]) -> ClusterStatus {
        let what = format!("live brokers {live:?} and voters {voters:?}");
        found(&what, async || {
            let status = self.status().await;
            let unfenced = status.brokers.iter().filter(|it| !it.fenced);
            let voting = status.members.iter().filter(|it| it.voter);
            let is_so = unfenced.map(|it| it.id.get()).eq(live.iter().copied())
                && voting.map(|it| it.id.get()).eq(voters.iter().copied());
            (is_so && status.controller.is_some()).then_some(status)
        })
        .await
    }

    /// Waits until every partition, those of the cluster's own topics too, has three replicas in
    /// sync.
    pub(super) async fn sees_all_in_sync(&self) {
        eventually("three replicas of everything are in sync", async || {
            let topics = self.0.describe_replicas(None).await.unwrap().topics;
            let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
            partitions.all(|it| it.in_sync.len() == 3)
        })
        .await;
    }

    /// Returns the broker of each partition.
    pub(super) async fn create(&self, topic: &str, partitions: usize) -> Vec<i32> {
        let new = NewTopicBuilder::new(topic, partitions.try_into().unwrap()).build();
        self.0
            .create_topics(&[new])
            .await
            .unwrap()
            .remove(0)
            .unwrap();
        self.homes(topic).await
    }

    pub(super) async fn homes(&self, topic: &str) -> Vec<i32> {
        let listed = async || {
            self.0
                .list_partitions(&[topic])
                .await
                .unwrap()
                .remove(0)
                .ok()
        };
        let partitions = found("the topic", listed).await;
        partitions.iter().map(|it| it.replicas[0].get()).collect()
    }

    /// The leader and the high watermark of each partition.
    pub(super) async fn describes(&self, topic: &str) -> Vec<(Option<i32>, i64)> {
        let topic = self.0.describe_topics(&[topic]).await.unwrap().remove(0);
        let partitions = topic.unwrap().partitions.into_iter();
        partitions
            .map(|it| (it.leader.map(BrokerId::get), it.high_watermark.get()))
            .collect()
    }
}

/// A topic with one producer and one reader that live through everything. Each partition gets the
/// numbers from 0 on, so that a record which is lost, doubled or out of order has the wrong offset.
pub(super) struct Traffic {
    topic: &'static str,
    /// The broker of each partition.
    pub(super) homes: Vec<i32>,
    producer: Producer,
    sent: Vec<i64>,
    unacknowledged: Vec<(usize, Delivery)>,
    reader: Reader,
}

impl Traffic {
    /// Creates the topic, and sends and reads the first records.
    pub(super) async fn begin(cluster: &Cluster, topic: &'static str, partitions: usize) -> Self {
        let homes = Operator::of(cluster).await.create(topic, partitions).await;
        let mut traffic = Self {
            topic,
            homes,
            producer: Producer::new(&config(cluster)).await.unwrap(),
            sent: vec![0; partitions],
            unacknowledged: Vec::new(),
            reader: Reader::new(cluster, topic, partitions).await,
        };
        traffic.flows_without(&[]).await;
        traffic
    }

    /// Sends 20 records to every partition, and does not wait for them.
    pub(super) async fn send(&mut self) {
        for index in (0..self.sent.len()).cycle().take(20 * self.sent.len()) {
            let value = self.sent[index].to_string();
            let record = ProducerRecord::to(self.topic);
            let record = record.partition(partition(self.topic, index).partition);
            let delivery = self.producer.send(record.value(&value)).await.unwrap();
            self.unacknowledged.push((index, delivery));
            self.sent[index] += 1;
        }
    }

    /// Sends records, and waits until all but those for the brokers in `away` are acknowledged and
    /// read.
    pub(super) async fn flows_without(&mut self, away: &[i32]) {
        self.send().await;
        let wanted = self.partitions_without(away);
        let is_due = |(index, _): &mut (usize, Delivery)| wanted.contains(index);
        for (index, delivery) in self.unacknowledged.extract_if(.., is_due) {
            let settled = tokio::time::timeout(TIMEOUT, delivery).await;
            settled
                .unwrap_or_else(|_| panic!("partition {index} is held up"))
                .unwrap();
        }
        self.reader.read(&wanted, &self.sent).await;
    }

    /// A reader that begins now finds all that was sent, but for these brokers.
    pub(super) async fn is_whole_without(&self, cluster: &Cluster, away: &[i32]) {
        let mut reader = Reader::new(cluster, self.topic, self.sent.len()).await;
        reader
            .read(&self.partitions_without(away), &self.sent)
            .await;
    }

    /// Waits until the producer knows that this broker leads nothing, so that it gives it no
    /// records without a key.
    pub(super) async fn producer_gives_up(&self, away: i32) {
        eventually("the producer knows that the broker is away", async || {
            let partitions = self.producer.partitions_for(self.topic).await.unwrap();
            partitions
                .iter()
                .all(|it| it.leader != Some(BrokerId::new(away)))
        })
        .await;
    }

    fn partitions_without(&self, away: &[i32]) -> BTreeSet<usize> {
        let all = 0..self.homes.len();
        all.filter(|index| !away.contains(&self.homes[*index]))
            .collect()
    }
}

/// Reads all partitions of a topic from their beginnings.
struct Reader {
    consumer: Consumer,
    read: Vec<i64>,
}

impl Reader {
    async fn new(cluster: &Cluster, topic: &str, partitions: usize) -> Self {
        let config = config(cluster).set("auto.offset.reset", "earliest");
        let mut consumer = Consumer::new(&config).await.unwrap();
        let all: Vec<_> = (0..partitions).map(|it| partition(topic, it)).collect();
        consumer.assign(&all).await.unwrap();
        let read = vec![0; partitions];
        Self { consumer, read }
    }

    async fn read(&mut self, wanted: &BTreeSet<usize>, ends: &[i64]) {
        let what = format!("partitions {wanted:?} are read up to {ends:?}");
        eventually(&what, async || {
            for record in self.consumer.poll(POLL_INTERVAL).await.unwrap() {
                let next = &mut self.read[place(record.partition)];
                let found = (record.offset.get(), text(&record));
                assert_eq!(
                    found,
                    (*next, next.to_string()),
                    "partition {}",
                    record.partition
                );
                *next += 1;
            }
            wanted.iter().all(|&index| self.read[index] == ends[index])
        })
        .await;
    }
}
