//! Redis Streams: each partition is a stream, each record an entry of one field.
//!
//! Entries are numbered by the server as `0-1`, `0-2`, … (Redis 7 and later do so for the id
//! `0-*`): their place in the stream is their offset, as everywhere else.

mod admin;

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use corelog_client::{Offset, PartitionIndex, TopicPartition};
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Client, Pipeline, RedisResult, Value, cmd, pipe};
use tokio::task::JoinHandle;

use super::ack_tracker::AckTracker;
use super::{Record, SenderOptions};
use crate::IN_FLIGHT;
pub(crate) use admin::RedisAdmin;

/// How long the server may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Entries of one poll, at most, and the bytes of their values.
const POLL_RECORDS: usize = 5_000;
const POLL_BYTES: usize = 8 << 20;

async fn connect(server: &str, timeout: Duration) -> Result<MultiplexedConnection> {
    let client = Client::open(format!("redis://{server}"))
        .with_context(|| format!("redis://{server} is no address of one server"))?;
    let config = AsyncConnectionConfig::new()
        .set_connection_timeout(Some(timeout))
        .set_response_timeout(Some(RESPONSE_TIMEOUT));
    let connection = client.get_multiplexed_async_connection_with_config(&config);
    connection.await.context("cannot reach the server")
}

fn key(topic: &str, partition: i32) -> String {
    format!("{topic}:{partition}")
}

/// A pipeline sent with one write, the equivalent of a batch. It may mix partitions, since each
/// record is its own command.
struct Batch {
    commands: Pipeline,
    records: u64,
    bytes: usize,
    begun: Instant,
}

impl Batch {
    fn new() -> Self {
        Self {
            commands: pipe(),
            records: 0,
            bytes: 0,
            begun: Instant::now(),
        }
    }
}

pub(super) struct RedisSender {
    connection: MultiplexedConnection,
    batch_size: usize,
    linger: Duration,
    /// Entries to which each stream is trimmed.
    max_length: Option<usize>,
    /// The topic that was sent to last, and how many partitions it has.
    topic: (String, i32),
    /// The sticky partition for records that specify none.
    partition: i32,
    filling: Batch,
    in_flight: VecDeque<(JoinHandle<RedisResult<()>>, u64)>,
}

impl RedisSender {
    pub(super) async fn new(server: &str, options: &SenderOptions) -> Result<Self> {
        Ok(Self {
            connection: connect(server, RESPONSE_TIMEOUT).await?,
            batch_size: options.batch_size,
            linger: Duration::from_millis(options.linger_ms.into()),
            max_length: options
                .retention_bytes
                .map(|bytes| bytes.div_ceil(options.record_size)),
            topic: (String::new(), 1),
            partition: 0,
            filling: Batch::new(),
            in_flight: VecDeque::new(),
        })
    }

    pub(super) async fn send(
        &mut self,
        topic: &str,
        record: Record<'_>,
        acks: &mut AckTracker<'_>,
    ) -> Result<()> {
        let (partition, value) = (record.partition, record.value);
        if self.topic.0 != topic {
            let mut asking = self.connection.clone();
            let partitions = cmd("GET").arg(topic).query_async(&mut asking).await;
            let partitions = partitions.context("cannot tell the topic's partitions")?;
            self.topic = (topic.to_owned(), partitions);
        }
        let stream = key(topic, partition.map_or(self.partition, PartitionIndex::get));
        let batch = &mut self.filling;
        if batch.records == 0 {
            batch.begun = Instant::now();
        }
        let entry = batch.commands.cmd("XADD").arg(stream);
        if let Some(length) = self.max_length {
            entry.arg("MAXLEN").arg("~").arg(length);
        }
        entry.arg("0-*").arg("v").arg(value).ignore();
        batch.records += 1;
        batch.bytes += value.len();
        acks.time_in_order(record.times);
        if batch.bytes >= self.batch_size {
            self.submit(acks).await?;
            if partition.is_none() {
                self.partition = (self.partition + 1) % self.topic.1.max(1);
            }
        } else if self.linger.is_zero() {
            self.submit_if_due(acks).await?;
        }
        Ok(())
    }

    pub(super) async fn take_ready(&mut self, acks: &mut AckTracker<'_>) -> Result<()> {
        while self
            .in_flight
            .front()
            .is_some_and(|(it, _)| it.is_finished())
        {
            self.take_first(acks).await?;
        }
        self.submit_if_due(acks).await
    }

    /// Submits the partial batch first, since a waiting caller adds no more records.
    pub(super) async fn take_next(&mut self, acks: &mut AckTracker<'_>) -> Result<()> {
        self.submit(acks).await?;
        self.take_first(acks).await
    }

    /// Sends a batch whose linger has expired, if the in-flight limit allows. Otherwise it keeps
    /// filling.
    async fn submit_if_due(&mut self, acks: &mut AckTracker<'_>) -> Result<()> {
        let is_due = self.filling.begun.elapsed() >= self.linger;
        if is_due && self.in_flight.len() < IN_FLIGHT {
            self.submit(acks).await?;
        }
        Ok(())
    }

    /// Sends the open batch once the in-flight limit allows.
    async fn submit(&mut self, acks: &mut AckTracker<'_>) -> Result<()> {
        if self.filling.records == 0 {
            return Ok(());
        }
        if self.in_flight.len() >= IN_FLIGHT {
            self.take_first(acks).await?;
        }
        let Batch {
            commands, records, ..
        } = std::mem::replace(&mut self.filling, Batch::new());
        let mut connection = self.connection.clone();
        let sending = tokio::spawn(async move { commands.exec_async(&mut connection).await });
        self.in_flight.push_back((sending, records));
        Ok(())
    }

    /// Waits for the oldest batch.
    async fn take_first(&mut self, acks: &mut AckTracker<'_>) -> Result<()> {
        if let Some((sending, records)) = self.in_flight.front_mut() {
            let outcome = sending.await.context("a batch was not sent")?;
            outcome.context("a record was not acknowledged")?;
            acks.enter(*records);
            self.in_flight.pop_front();
        }
        Ok(())
    }
}

/// A consumer with manually assigned partitions and offsets.
pub struct RedisReceiver {
    connection: MultiplexedConnection,
    /// The assigned partitions and their positions.
    places: Vec<(TopicPartition, Offset)>,
    /// Entries of a partition that one poll asks for.
    count: usize,
}

impl RedisReceiver {
    pub(crate) async fn new(server: &str, record_size: usize) -> Result<Self> {
        Ok(Self {
            connection: connect(server, RESPONSE_TIMEOUT).await?,
            places: Vec::new(),
            count: (POLL_BYTES / record_size).clamp(1, POLL_RECORDS),
        })
    }

    pub(crate) async fn start_at(&mut self, places: &[(TopicPartition, Offset)]) -> Result<()> {
        self.places = places.to_vec();
        Ok(())
    }

    pub(crate) async fn poll(
        &mut self,
        timeout: Duration,
        mut take: impl FnMut(PartitionIndex, Offset, &[u8]),
    ) -> Result<()> {
        let mut read = cmd("XREAD");
        // 0 would wait forever.
        let timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        read.arg("COUNT").arg(self.count);
        read.arg("BLOCK").arg(timeout_ms.max(1)).arg("STREAMS");
        let keys: Vec<String> = self
            .places
            .iter()
            .map(|(it, _)| key(&it.topic, it.partition.get()))
            .collect();
        read.arg(&keys);
        for (_, next) in &self.places {
            // XREAD returns the entries after this id.
            read.arg(format!("0-{next}"));
        }
        let streams = match read.query_async(&mut self.connection).await {
            Ok(Value::Nil) => return Ok(()),
            Ok(Value::Array(streams)) => streams,
            Ok(other) => bail!("Redis's response to XREAD is not a list of streams: {other:?}"),
            Err(error) => return Err(error).context("a consumer failed"),
        };
        for stream in &streams {
            let (name, entries) = named(stream)?;
            let place = keys.iter().position(|key| key.as_bytes() == name);
            let place = place.context("a record came that nobody asked for")?;
            let (partition, next) = &mut self.places[place];
            for entry in list(entries)? {
                let (id, fields) = named(entry)?;
                let [_, Value::BulkString(value)] = list(fields)? else {
                    bail!("Redis returned an entry that this run did not write");
                };
                *next = place_of(id)?;
                take(partition.partition, Offset::new(next.get() - 1), value);
            }
        }
        Ok(())
    }

    pub(crate) fn position(&self, partition: &TopicPartition) -> Result<Option<Offset>> {
        let found = self.places.iter().find(|(place, _)| place == partition);
        Ok(found.map(|(_, offset)| *offset))
    }

    pub(crate) async fn ends(&self, partitions: &[TopicPartition]) -> Result<Vec<Offset>> {
        let mut asking = pipe();
        for it in partitions {
            let last = asking.cmd("XREVRANGE");
            last.arg(key(&it.topic, it.partition.get()));
            last.arg("+").arg("-").arg("COUNT").arg(1);
        }
        let mut connection = self.connection.clone();
        let reported: Vec<Value> = asking
            .query_async(&mut connection)
            .await
            .context("cannot tell the ends of the partitions")?;
        let end = |last: &Value| match list(last)? {
            [] => Ok(Offset::ZERO),
            [entry, ..] => place_of(named(entry)?.0),
        };
        reported.iter().map(end).collect()
    }
}

fn list(value: &Value) -> Result<&[Value]> {
    match value {
        Value::Array(values) => Ok(values),
        other => bail!("Redis's response is not a list: {other:?}"),
    }
}

/// Splits a name-value pair.
fn named(value: &Value) -> Result<(&[u8], &Value)> {
    match list(value)? {
        [Value::BulkString(name), named] => Ok((name, named)),
        other => bail!("Redis's response is not a name with its values: {other:?}"),
    }
}

/// The offset after the entry of this id.
fn place_of(id: &[u8]) -> Result<Offset> {
    let number = std::str::from_utf8(id)
        .ok()
        .and_then(|id| id.strip_prefix("0-"));
    let number = number.and_then(|number| number.parse().ok());
    number.map(Offset::new).with_context(|| {
        let id = String::from_utf8_lossy(id);
        format!("entry {id} was numbered by somebody else")
    })
}
