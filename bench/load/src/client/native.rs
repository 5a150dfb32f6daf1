//! Corelog's own client.

mod timed_deliveries;

use std::time::Duration;

use anyhow::{Context, Result, bail};
use corelog_client::{
    Admin, ClientConfig, Consumer, ConsumerBatch, Deliveries, GroupConsumer, NewTopic, Offset,
    PartitionIndex, Producer, ProducerRecord, SeekTo, SettledRecords, Timestamp, TopicPartition,
};
use corelog_testbed::payload::KEY;
use corelog_testbed::replication::Replication;
use corelog_testbed::shards::{BusiestShard, ShardCounts};
use corelog_testbed::topics;
use futures_util::FutureExt;

use super::ack_tracker::AckTracker;
use super::settings::Properties;
use super::{ExistingTopic, FreeBytes, Received, Record, SenderOptions, Times, TopicOptions};
use timed_deliveries::TimedDeliveries;

/// Records of one poll, at most.
pub(crate) const MAX_POLL_RECORDS: usize = 5_000;

/// Batches of one poll, at most.
pub(super) const BATCHES: usize = 64;

/// How long a producer may take to end.
const CLOSING: Duration = Duration::from_secs(30);

pub(super) struct NativeSender {
    pub(super) producer: Producer,
    /// The acknowledgements awaited, in the order of sending.
    pending: Deliveries,
    /// Those of the timed records that were sent one by one.
    timed: TimedDeliveries,
    /// Timestamp of the last timed record of [`Self::send_all`], reused until the next one to avoid
    /// a clock read per record.
    time: Option<Timestamp>,
}

impl NativeSender {
    pub(super) async fn new(config: ClientConfig, options: &SenderOptions) -> Result<Self> {
        let producer = Producer::new(&with(config, &options.settings)).await;
        Ok(Self {
            producer: producer.context("cannot start a producer")?,
            pending: Deliveries::new(),
            timed: TimedDeliveries::default(),
            time: None,
        })
    }

    pub(super) async fn prepare(&self, topic: &str) -> Result<()> {
        self.producer.partitions_for(topic).await?;
        Ok(())
    }

    pub(super) async fn send(
        &mut self,
        topic: &str,
        record: Record<'_>,
        acks: &mut AckTracker<'_>,
    ) -> Result<()> {
        let sent = self.producer.send(ProducerRecord {
            partition: record.partition,
            key: record.key,
            ..ProducerRecord::to(topic).value(record.value)
        });
        let delivery = sent
            .await
            .with_context(|| format!("record {} was refused", acks.sent))?;
        match record.times {
            Some(times) => self.timed.push(delivery, times),
            None => self.pending.push(delivery),
        }
        Ok(())
    }

    pub(super) async fn send_all<'v>(
        &mut self,
        topic: &str,
        records: impl Iterator<Item = (Option<PartitionIndex>, &'v [u8])>,
        has_keys: bool,
        first_times: Option<Times>,
        acks: &mut AckTracker<'_>,
    ) -> Result<()> {
        acks.time_in_order(first_times);
        if first_times.is_some() {
            self.time = Some(Timestamp::now());
        }
        let records = records.map(|(partition, value)| ProducerRecord {
            partition,
            key: has_keys.then(|| &value[..KEY]),
            timestamp: self.time,
            ..ProducerRecord::to(topic).value(value)
        });
        let records: Vec<_> = records.collect();
        let mut left = &records[..];
        loop {
            let taken = self.producer.try_send_all(left, &mut self.pending);
            acks.sent += taken as u64;
            let Some((next, others)) = left[taken..].split_first() else {
                return Ok(());
            };
            let sent = self.producer.send(*next).await;
            let delivery = sent.with_context(|| format!("record {} was refused", acks.sent))?;
            self.pending.push(delivery);
            acks.sent += 1;
            left = others;
        }
    }

    pub(super) async fn take_ready(&mut self, acks: &mut AckTracker<'_>) -> Result<()> {
        let mut records = 0;
        while let Some(settled) = self.pending.take_settled() {
            records += acknowledged(settled)?;
        }
        acks.enter(records);
        while !self.timed.is_empty()
            && let Some(taken) = self.take_timed(acks).now_or_never()
        {
            taken?;
        }
        Ok(())
    }

    pub(super) async fn take_next(&mut self, acks: &mut AckTracker<'_>) -> Result<()> {
        match self.pending.next().await {
            Some(settled) => acknowledged(settled).map(|records| acks.enter(records)),
            // An earlier call has returned the reason.
            None if self.timed.is_empty() => bail!("a record was not acknowledged"),
            None => self.take_timed(acks).await,
        }
    }

    async fn take_timed(&mut self, acks: &mut AckTracker<'_>) -> Result<()> {
        let before = acks.arrivals.len();
        let taken = self.timed.take(&mut acks.arrivals).await;
        acks.enter((acks.arrivals.len() - before) as u64);
        taken.context("a record was not acknowledged")
    }

    pub(super) async fn close(self) -> Result<()> {
        let closed = self.producer.close(CLOSING).await;
        closed.context("cannot close a producer")?;
        match self.producer.metrics().errors {
            0 => Ok(()),
            errors => bail!("{errors} records were not acknowledged"),
        }
    }
}

pub(crate) fn with(config: ClientConfig, settings: &Properties) -> ClientConfig {
    settings
        .iter()
        .fold(config, |config, (name, value)| config.set(name, value))
}

/// How many records were acknowledged together.
fn acknowledged(settled: SettledRecords) -> Result<u64> {
    settled.result.context("a record was not acknowledged")?;
    Ok(settled.records as u64)
}

/// A consumer with manually assigned partitions and offsets.
pub struct NativeReceiver(Consumer);

impl NativeReceiver {
    pub(crate) async fn new(config: ClientConfig) -> Result<Self> {
        let config = config.set("auto.offset.reset", "none");
        let consumer = Consumer::new(&config).await;
        Ok(Self(consumer.context("cannot start a consumer")?))
    }

    /// Reads these partitions from now on, each from its offset.
    pub(crate) async fn start_at(&mut self, places: &[(TopicPartition, Offset)]) -> Result<()> {
        let partitions: Vec<_> = places.iter().map(|(it, _)| it.clone()).collect();
        let assigned = self.0.assign(&partitions).await;
        assigned.context("cannot assign partitions")?;
        for (partition, offset) in places {
            let sought = self.0.seek(partition, SeekTo::Offset(*offset)).await;
            sought.with_context(|| format!("cannot seek in {partition}"))?;
        }
        Ok(())
    }

    pub(crate) async fn poll(
        &mut self,
        timeout: Duration,
        take: impl FnMut(PartitionIndex, Offset, &[u8]),
    ) -> Result<()> {
        let batches = self.0.poll_batches(timeout, BATCHES).await;
        for_each_record(batches.context("a consumer failed")?, take)
    }

    /// Takes whole batches: validates them, their CRC included, and counts the records in them. The
    /// bytes are those of the batches.
    pub(crate) async fn poll_batches(&mut self, timeout: Duration) -> Result<Received> {
        let batches = self.0.poll_batches(timeout, BATCHES).await;
        let mut received = Received::default();
        for batch in batches.context("a consumer failed")? {
            received.records += u64::from(batch.view().record_count());
            received.bytes += batch.bytes.len() as u64;
        }
        Ok(received)
    }

    /// The next offset to read, once known.
    pub(crate) fn position(&self, partition: &TopicPartition) -> Result<Option<Offset>> {
        Ok(self.0.position(partition)?)
    }

    /// The offset after the last record of each partition.
    pub(crate) async fn ends(&self, partitions: &[TopicPartition]) -> Result<Vec<Offset>> {
        let ends = self.0.end_offsets(partitions).await;
        let ends = ends.context("cannot tell the ends of the partitions")?;
        let end = |partition: &TopicPartition| {
            let end = ends.get(partition).copied();
            end.with_context(|| format!("the broker did not tell the end of {partition}"))
        };
        partitions.iter().map(end).collect()
    }
}

pub(super) fn for_each_record(
    batches: Vec<ConsumerBatch>,
    mut take: impl FnMut(PartitionIndex, Offset, &[u8]),
) -> Result<()> {
    for batch in batches {
        let read = batch.for_each_record(|it| {
            take(batch.partition, it.offset, it.value.unwrap_or_default());
        });
        read.context("a batch cannot be read")?;
    }
    Ok(())
}

/// A member of `group` that commits by itself. It has no subscription yet.
pub(crate) async fn group_consumer(config: ClientConfig, group: &str) -> Result<GroupConsumer> {
    let config = config
        .set("group.id", group)
        .set("enable.auto.commit", true)
        .set("auto.offset.reset", "earliest");
    let consumer = GroupConsumer::new(&config).await;
    consumer.context("cannot start a member of a group")
}

/// Creates and deletes topics.
pub(crate) struct NativeAdmin(Admin);

impl NativeAdmin {
    /// `timeout`: how long brokers may take to respond each call.
    pub(crate) async fn new(config: ClientConfig, timeout: Duration) -> Result<Self> {
        let config = config.set("default.api.timeout.ms", timeout.as_millis());
        let admin = Admin::new(&config).await;
        Ok(Self(admin.context("cannot reach the brokers")?))
    }

    pub(crate) async fn topic(&self, name: &str) -> Result<Option<ExistingTopic>> {
        let topics = self.0.list_topics().await?;
        let found = topics.into_iter().find(|topic| topic.name == name);
        Ok(found.map(|topic| ExistingTopic {
            partitions: topic.partitions,
            durability: Some(topic.durability),
        }))
    }

    pub(crate) async fn replication(&self, topic: &str) -> Result<Replication> {
        Replication::of_topic(&self.0, topic).await
    }

    pub(crate) async fn shard_counts(&self) -> Result<ShardCounts> {
        let counts = ShardCounts::of_cluster(&self.0).await;
        counts.context("cannot count the brokers' shards")
    }

    pub(crate) async fn busiest_shard(
        &self,
        topic: &str,
        records: &[u64],
    ) -> Result<Option<BusiestShard>> {
        let busiest = BusiestShard::of_topic(&self.0, topic, records).await;
        busiest.with_context(|| format!("cannot find the busiest shard of topic {topic}"))
    }

    pub(crate) async fn ping(&self) -> Result<()> {
        self.0.describe_cluster().await?;
        Ok(())
    }

    pub(crate) async fn free_disk_bytes(&self) -> Result<FreeBytes> {
        let found = self.0.describe_replica_logs(Some(&[])).await?;
        let live = found.brokers.iter().filter(|it| !it.fenced);
        let mut free = FreeBytes::from_iter(live.map(|it| (it.id.get(), None)));
        free.extend(
            found
                .disks
                .iter()
                .map(|(id, it)| (id.get(), Some(it.free_bytes))),
        );
        Ok(free)
    }

    pub(crate) async fn create_topic(&self, topic: TopicOptions<'_>) -> Result<Properties> {
        let mut configs = topic.configs();
        configs.extend(
            topic
                .durability
                .map(|it| ("durability".to_owned(), it.to_string())),
        );
        let topic = NewTopic {
            name: topic.name.to_owned(),
            partitions: Some(topic.partitions),
            replication_factor: topic.replication_factor,
            configs: Vec::from_iter(configs.clone()),
        };
        topics::create(&self.0, &topic).await?;
        Ok(configs)
    }

    pub(crate) async fn delete_topic(&self, name: &str) -> Result<()> {
        topics::delete(&self.0, name).await
    }

    pub(crate) async fn try_delete_groups(&self, groups: &[&str]) {
        self.0.delete_groups(groups).await;
    }

    /// Deletes a group that all members have left.
    pub(crate) async fn delete_group(&self, group: &str) -> Result<()> {
        for outcome in self.0.delete_groups(&[group]).await {
            outcome.with_context(|| format!("cannot delete group {group}"))?;
        }
        Ok(())
    }
}
