//! Runs one slice of a workload, with or without transactions. Both sides use the same code, except
//! that one commits where the other flushes.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use corelog_client::{
    Admin, ClientConfig, Consumer, Deliveries, NewTopic, PartitionIndex, Producer, ProducerRecord,
    SeekTo, SettledRecords, TopicPartition,
};
use corelog_testbed::latency::Latencies;
use corelog_testbed::replication::Replication;
use corelog_testbed::scratch::Scratch;
use corelog_testbed::security::client_config;
use corelog_testbed::topics;
use futures_util::future::try_join_all;
use tokio::task::{JoinSet, yield_now};

use super::Plan;

pub(super) const COMMIT_EVERY: Duration = Duration::from_millis(100);

const PARTITIONS: i32 = 3;
static VALUE: [u8; 1024] = [b'V'; 1024];
/// Records per transaction in the latency test.
const RECORDS: usize = 100;
/// Records between checks of the clock and the deliveries, at full speed.
const STRIDE: usize = 256;
/// Record limit per slice, which bounds disk use.
const MOST_RECORDS: u64 = 1_500_000;
/// How long a reader may go without records.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum batches per poll.
const BATCHES: usize = 64;

#[derive(Clone, Copy, Debug)]
pub(super) enum Work {
    /// Time from the first record until all are committed or acknowledged, with a pause of `rest`
    /// in between.
    Latency { rest: Duration },
    /// One producer at full speed. Without transactions it never waits for all of its records.
    Throughput,
    /// Each producer sends a record and waits until it is committed, or acknowledged.
    Commits { producers: usize },
    /// Both sides read one log, which [`Work::Throughput`] wrote in transactions.
    Reading,
}

impl Work {
    pub(super) fn unit(self) -> &'static str {
        match self {
            Self::Latency { .. } => "p50, µs",
            Self::Throughput | Self::Reading => "MB/s",
            Self::Commits { .. } => "per second",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    With,
    Without,
}

pub(super) struct Bench<'a> {
    plan: &'a Plan,
    scratch: Option<&'a Scratch>,
    config: ClientConfig,
    admin: Admin,
    /// The prefix of this run's topic names and transactional ids.
    name: String,
    topics_made: u32,
    /// The current topic and its acknowledged record count.
    topic: Option<(String, u64)>,
    pub(super) replication: Option<Replication>,
}

impl<'a> Bench<'a> {
    pub(super) async fn new(
        plan: &'a Plan,
        servers: &str,
        scratch: Option<&'a Scratch>,
    ) -> Result<Self> {
        let config = client_config(servers);
        let admin = Admin::new(&config).await;
        Ok(Self {
            plan,
            scratch,
            config,
            admin: admin.context("cannot reach the brokers")?,
            name: format!("corelog-bench-{:08x}", rand::random::<u32>()),
            topics_made: 0,
            topic: None,
            replication: None,
        })
    }

    /// The figure, in the work's unit.
    pub(super) async fn slice(&mut self, work: Work, side: Side) -> Result<f64> {
        let slice = self.plan.slice;
        let producers = match work {
            Work::Reading => return self.reading(side).await,
            Work::Commits { producers } => producers,
            Work::Latency { .. } | Work::Throughput => 1,
        };
        let topic = self.replace_topic().await?;
        let start = |number| Writer::start(self, &topic, side, number);
        let mut writers = try_join_all((0..producers).map(start)).await?;
        let figure = match work {
            Work::Latency { rest } => writers[0].latency(slice, rest).await?,
            Work::Commits { .. } => commits(&mut writers, slice).await?,
            Work::Throughput | Work::Reading => writers[0].throughput(slice).await?,
        };
        self.topic = Some((topic, writers.iter().map(|it| it.acknowledged).sum()));
        drop(writers);
        self.read(Side::With).await?;
        Ok(figure)
    }

    async fn reading(&mut self, side: Side) -> Result<f64> {
        if self.topic.is_none() {
            Box::pin(self.slice(Work::Throughput, Side::With)).await?;
            self.settle()?;
        }
        let (mut records, mut took) = (0, Duration::ZERO);
        while took < self.plan.slice {
            let (read, time) = self.read(side).await?;
            records += read;
            took += time;
        }
        Ok(mb_per_s(records, took))
    }

    /// Reads the topic and checks it against the acknowledgements. Returns the record count and the
    /// elapsed time.
    async fn read(&self, side: Side) -> Result<(u64, Duration)> {
        let (topic, written) = self.topic.as_ref().context("there is no topic to read")?;
        let level = match side {
            Side::With => "read_committed",
            Side::Without => "read_uncommitted",
        };
        let config = self.config.clone().set("isolation.level", level);
        let consumer = Consumer::new(&config).await;
        let mut consumer = consumer.context("cannot start a reader")?;
        let partitions: Vec<_> = (0..PARTITIONS)
            .map(|index| TopicPartition::new(topic.as_str(), PartitionIndex::new(index)))
            .collect();
        consumer.assign(&partitions).await?;
        let (began, mut read) = (Instant::now(), 0);
        for partition in &partitions {
            consumer.seek(partition, SeekTo::Beginning).await?;
        }
        while read < *written {
            let batches = consumer.poll_batches(TIMEOUT, BATCHES).await?;
            if batches.is_empty() {
                break;
            }
            let counts = batches.iter().map(|batch| batch.view().record_count());
            read += counts.map(u64::from).sum::<u64>();
        }
        ensure!(
            read == *written,
            "{written} records were acknowledged, and {read} came back at {level}"
        );
        Ok((read, began.elapsed()))
    }

    async fn replace_topic(&mut self) -> Result<String> {
        self.remove_topic().await?;
        self.topics_made += 1;
        let name = format!("{}-{}", self.name, self.topics_made);
        let topic = NewTopic {
            name: name.clone(),
            partitions: Some(PARTITIONS),
            replication_factor: self.plan.replication_factor,
            configs: vec![("durability".to_owned(), self.plan.durability.to_string())],
        };
        let created = topics::create(&self.admin, &topic).await;
        created.context("cannot create a topic")?;
        self.topic = Some((name.clone(), 0));
        if self.replication.is_none() {
            // If the broker asked does not know this topic yet, the next one is counted.
            self.replication = Replication::of_topic(&self.admin, &name).await.ok();
        }
        self.settle()?;
        Ok(name)
    }

    pub(super) async fn remove_topic(&mut self) -> Result<()> {
        if let Some((name, _)) = self.topic.take() {
            let deleted = topics::delete(&self.admin, &name).await;
            deleted.context("cannot delete a topic")?;
        }
        Ok(())
    }

    fn settle(&self) -> Result<()> {
        self.scratch.map_or(Ok(()), Scratch::settle)
    }
}

fn mb_per_s(records: u64, took: Duration) -> f64 {
    records as f64 * VALUE.len() as f64 / 1e6 / took.as_secs_f64()
}

/// Total commits per second, with one task per writer.
async fn commits(writers: &mut Vec<Writer>, slice: Duration) -> Result<f64> {
    let (began, share) = (Instant::now(), MOST_RECORDS / writers.len() as u64);
    let mut tasks = JoinSet::new();
    for mut writer in writers.drain(..) {
        tasks.spawn(async move {
            let before = writer.acknowledged;
            while began.elapsed() < slice && writer.acknowledged < share {
                writer.write_group(1).await?;
            }
            anyhow::Ok((writer.acknowledged - before, writer))
        });
    }
    let mut commits = 0;
    while let Some(ended) = tasks.join_next().await {
        let (count, writer) = ended.context("a producer panicked")??;
        commits += count;
        writers.push(writer);
    }
    Ok(commits as f64 / began.elapsed().as_secs_f64())
}

struct Writer {
    producer: Producer,
    side: Side,
    topic: String,
    /// Where the next record goes.
    partition: i32,
    deliveries: Deliveries,
    acknowledged: u64,
}

impl Writer {
    /// Returns when it has written to every partition: connecting is not measured.
    async fn start(bench: &Bench<'_>, topic: &str, side: Side, number: usize) -> Result<Self> {
        let mut config = bench.config.clone().set("batch.size", 1 << 20);
        if side == Side::With {
            config = config.set("transactional.id", format!("{}-{number}", bench.name));
        }
        let producer = Producer::new(&config).await;
        let mut writer = Self {
            producer: producer.context("cannot start a producer")?,
            side,
            topic: topic.to_owned(),
            partition: number as i32 % PARTITIONS,
            deliveries: Deliveries::new(),
            acknowledged: 0,
        };
        writer.write_group(PARTITIONS as usize).await?;
        Ok(writer)
    }

    async fn latency(&mut self, slice: Duration, rest: Duration) -> Result<f64> {
        let (began, mut latencies) = (Instant::now(), Latencies::new());
        while began.elapsed() < slice && self.acknowledged < MOST_RECORDS {
            let first_sent = Instant::now();
            self.write_group(RECORDS).await?;
            latencies.record(first_sent.elapsed());
            if !rest.is_zero() {
                tokio::time::sleep(rest).await;
            }
        }
        Ok(latencies.summary().p50_us)
    }

    async fn throughput(&mut self, slice: Duration) -> Result<f64> {
        let (began, mut sent) = (Instant::now(), 0);
        let mut commit_due = began + COMMIT_EVERY;
        self.begin()?;
        while began.elapsed() < slice && sent < MOST_RECORDS {
            if self.side == Side::With && Instant::now() >= commit_due {
                commit_due = Instant::now() + COMMIT_EVERY;
                self.end().await?;
                self.begin()?;
            }
            self.send(STRIDE).await?;
            sent += STRIDE as u64;
            while let Some(settled) = self.deliveries.take_settled() {
                self.count(settled)?;
            }
            yield_now().await;
        }
        self.end().await?;
        Ok(mb_per_s(sent, began.elapsed()))
    }

    async fn write_group(&mut self, records: usize) -> Result<()> {
        self.begin()?;
        self.send(records).await?;
        self.end().await
    }

    fn begin(&self) -> Result<()> {
        match self.side {
            Side::With => self.producer.begin().context("cannot begin"),
            Side::Without => Ok(()),
        }
    }

    /// Sends round-robin over the partitions.
    async fn send(&mut self, records: usize) -> Result<()> {
        for _ in 0..records {
            let record = ProducerRecord::to(&self.topic)
                .partition(PartitionIndex::new(self.partition))
                .value(&VALUE[..]);
            self.partition = (self.partition + 1) % PARTITIONS;
            self.deliveries.push(match self.producer.try_send(&record) {
                Some(delivery) => delivery,
                None => self.producer.send(record).await?,
            });
        }
        Ok(())
    }

    /// Neither side lingers.
    async fn end(&mut self) -> Result<()> {
        match self.side {
            Side::With => self.producer.commit().await.context("cannot commit")?,
            Side::Without => self.producer.flush().await?,
        }
        while let Some(settled) = self.deliveries.next().await {
            self.count(settled)?;
        }
        Ok(())
    }

    fn count(&mut self, settled: SettledRecords) -> Result<()> {
        settled.result.context("a record was not acknowledged")?;
        self.acknowledged += settled.records as u64;
        Ok(())
    }
}
