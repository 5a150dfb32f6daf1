//! The producer.
//!
//! `send` copies a record into the open batch of its partition's accumulator and returns. A batch
//! is ready when it is full or `linger.ms` has elapsed. One sender task per (broker, shard) owns
//! that connection's socket: it drains ready batches into pipelined Produce requests, and settles
//! the responses. A timer task enforces linger and delivery timeouts, and a router task refreshes
//! metadata and updates the routes.

mod accumulator;
mod batch;
mod clock;
mod deliveries;
mod delivery;
mod identity;
mod latency;
mod memory;
mod node;
mod partitioner;
mod router;
mod send_order;
mod sender;
mod sequences;
mod settle;
mod shared;
mod transaction;

use std::fmt;
use std::pin::pin;
use std::ptr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use corelog_protocol::{ErrorCode, PartitionIndex, Timestamp};
use futures_util::future::{BoxFuture, join_all};
use tokio::time::Instant;

pub use deliveries::{Deliveries, SettledRecords};
pub use delivery::Delivery;
pub use latency::DeliveryLatency;

use crate::backoff::Backoff;
use crate::cluster::Cluster;
use crate::config::{ClientConfig, ProducerSettings};
use crate::error::{ConnectError, ProduceError};
use crate::metadata::PartitionInfo;
use crate::owning::RecordToSend;
use crate::record::ProducerRecord;
use crate::stalls::{self, no_such_topic};
use accumulator::AppendResult;
use delivery::Settled;
use memory::Reservation;
use partitioner::{Choice, CustomPartitioner};
use shared::{Shared, TopicAccumulators};

/// Sends records to topics. Clones share batches, connections and memory, so one producer per
/// application is enough.
///
/// Call [`close`](Self::close) at the end. Dropping the last clone fails the records that are not
/// acknowledged yet, and logs a warning. The producer's tasks run on the tokio runtime that created
/// it. When that runtime ends, sending fails with [`ProduceError::RuntimeEnded`].
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use corelog_client::{ClientConfig, Producer, ProducerRecord};
///
/// let config = ClientConfig::new().set("bootstrap.servers", "127.0.0.1:9190");
/// let producer = Producer::new(&config).await?;
/// let delivery = producer
///     .send(ProducerRecord::to("orders").key("customer-7").value("2 apples"))
///     .await?;
/// println!("written at offset {:?}", delivery.await?.offset);
/// producer.close(std::time::Duration::from_secs(30)).await?;
/// # Ok(())
/// # }
/// ```
///
/// # Settings
///
/// The connection settings of [`ClientConfig`], and:
///
/// | setting | default | meaning |
/// |---|---|---|
/// | `acks` | `all` | when a record counts as written: `0` once sent, `1` by the leader, `all` by the whole ISR |
/// | `enable.idempotence` | `true` | deduplicates retries; requires `acks=all`, `retries` above 0 and at most 5 requests in flight, and otherwise defaults to off |
/// | `max.in.flight.requests.per.connection` | 5 | maximum in-flight requests per broker shard |
/// | `delivery.timeout.ms` | 120000 | timeout from `send` to the acknowledgement; at least `linger.ms` plus `request.timeout.ms` |
/// | `retries` | 2147483647 | maximum retries of a batch within that time |
/// | `linger.ms` | 5 | how long a batch waits for more records |
/// | `batch.size` | 131072 | batch size in bytes, before compression |
/// | `buffer.memory` | 33554432 | total bytes of all batches; `send` waits when it is exhausted |
/// | `max.block.ms` | 60000 | how long `send` waits for memory or metadata |
/// | `max.request.size` | 1048576 | maximum bytes of a request, and therefore of a record |
/// | `compression.type` | `none` | `none`, `gzip`, `snappy`, `lz4` or `zstd` |
/// | `partitioner` | `default` | places records that have no explicit partition: see below |
/// | `transactional.id` | none | enables transactions, see [`begin`](Self::begin); every send must then be in one. Must be stable across restarts and unique per instance. Requires `enable.idempotence` |
/// | `transaction.timeout.ms` | 60000 | the broker aborts a transaction after this time, which bounds how long a dead producer blocks consumers |
///
/// # Partitions
///
/// | `partitioner` | with a key | without a key |
/// |---|---|---|
/// | `default`, `murmur2_random` | as Kafka's Java client: murmur2 of the key, without its sign bit, modulo the partition count | sticky: one partition until its batch is full, then another |
/// | `round_robin` | the same | the next partition for each record |
/// | `consistent_random` | as librdkafka's default (kcat, and Confluent's clients for Python, Go, .NET and JavaScript): CRC-32 of the key, modulo the partition count | as `default`; an empty key counts as none |
///
/// Producers that write the same keys must use the same hash, or a key is split over two
/// partitions. Set either `partitioner=consistent_random` here, or `partitioner=murmur2_random` in
/// librdkafka. For a custom partitioner, see [`Producer::with_partitioner`].
#[derive(Clone)]
pub struct Producer {
    handle: Arc<Handle>,
}

impl fmt::Debug for Producer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Producer")
            .field("cluster", &self.handle.shared.cluster)
            .field("transactional_id", &self.handle.shared.transactional_id())
            .finish_non_exhaustive()
    }
}

/// Stops the tasks when the last clone is dropped.
struct Handle {
    shared: Arc<Shared>,
}

impl Drop for Handle {
    fn drop(&mut self) {
        shut_down_unclosed(&self.shared, "was dropped");
    }
}

/// Belongs to one of the producer's tasks, which a runtime drops when it ends.
struct RuntimeGuard(Arc<Shared>);

impl Drop for RuntimeGuard {
    fn drop(&mut self) {
        if !self.0.closed.load(Ordering::Acquire) {
            self.0.has_runtime_ended.store(true, Ordering::Release);
            shut_down_unclosed(&self.0, "lost its tokio runtime");
        }
    }
}

fn shut_down_unclosed(shared: &Shared, event: &str) {
    let mut outcomes = Vec::new();
    if !shared.closed.swap(true, Ordering::AcqRel) {
        for accumulator in shared.accumulators() {
            accumulator.flush(&mut outcomes);
        }
    }
    outcomes.retain(|it| !it.is_written());
    if let Some(first) = outcomes.first() {
        tracing::warn!(
            target: stalls::TARGET,
            "a producer {event} with {} unacknowledged batches, the first of them for {}: their \
             records may be lost. Call `close` or `flush` first",
            outcomes.len(),
            first.partition
        );
    }
    shared.shut_down();
}

/// Producer statistics since creation. The average batch size is `bytes / batches`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProducerMetrics {
    /// Records acknowledged.
    pub records: u64,
    /// Batches acknowledged.
    pub batches: u64,
    /// Bytes of batches acknowledged, compressed.
    pub bytes: u64,
    /// Requests sent.
    pub requests: u64,
    /// Batches sent again.
    pub retries: u64,
    /// Records that failed permanently.
    pub errors: u64,
    /// Bytes of `buffer.memory` in use: the queue.
    pub buffered_bytes: usize,
    /// The delivery latency of acknowledged records.
    pub latency: DeliveryLatency,
}

impl Producer {
    /// Validates the config and connects to the cluster, retrying for up to `max.block.ms`.
    /// Background tasks run on the current tokio runtime. With a `transactional.id`, fences the
    /// previous producer and aborts its open transaction.
    ///
    /// # Errors
    /// A setting is unknown or out of range, no bootstrap server responds, or
    /// `transaction.timeout.ms` exceeds the broker's `transaction.max.timeout.ms`.
    pub async fn new(config: &ClientConfig) -> Result<Self, ConnectError> {
        Self::start(ProducerSettings::read(config)?, None).await
    }

    /// Like [`new`](Self::new), with a custom partitioner that replaces the `partitioner` setting
    /// and key hashing. It receives each record that has no explicit partition, and the topic's
    /// partition count. It may be called more than once per record. `send` fails if the returned
    /// partition does not exist.
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// use corelog_client::{ClientConfig, PartitionIndex, Producer};
    ///
    /// let config = ClientConfig::new().set("bootstrap.servers", "127.0.0.1:9190");
    /// // The large customers have partition 0 to themselves.
    /// let producer = Producer::with_partitioner(&config, |record, partitions| {
    ///     let key = record.key.unwrap_or_default();
    ///     if key.starts_with(b"large-") || partitions == 1 {
    ///         return PartitionIndex::ZERO;
    ///     }
    ///     let hash: usize = key.iter().map(|byte| usize::from(*byte)).sum();
    ///     PartitionIndex::new(1 + i32::try_from(hash % (partitions - 1)).unwrap_or(0))
    /// })
    /// .await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`new`](Self::new).
    pub async fn with_partitioner(
        config: &ClientConfig,
        partitioner: impl Fn(&ProducerRecord<'_>, usize) -> PartitionIndex + Send + Sync + 'static,
    ) -> Result<Self, ConnectError> {
        Self::with_optional_partitioner(config, move |record, partitions| {
            Some(partitioner(record, partitions))
        })
        .await
    }

    /// Like [`with_partitioner`](Self::with_partitioner), where `None` leaves a record to the
    /// `partitioner` setting and key hashing.
    ///
    /// # Errors
    /// See [`new`](Self::new).
    pub async fn with_optional_partitioner(
        config: &ClientConfig,
        partitioner: impl Fn(&ProducerRecord<'_>, usize) -> Option<PartitionIndex>
        + Send
        + Sync
        + 'static,
    ) -> Result<Self, ConnectError> {
        Self::start(ProducerSettings::read(config)?, Some(Box::new(partitioner))).await
    }

    pub(crate) fn start(
        settings: ProducerSettings,
        partitioner: Option<CustomPartitioner>,
    ) -> BoxFuture<'static, Result<Self, ConnectError>> {
        Box::pin(async move {
            let cluster = Cluster::connect(settings.connection.clone(), settings.max_block).await?;
            let shared = Arc::new(Shared::new(settings, partitioner, cluster));
            let guard = RuntimeGuard(Arc::clone(&shared));
            shared.keep_task(shared.spawn(async move {
                let guard = guard;
                clock::run(Arc::clone(&guard.0)).await;
            }));
            shared.keep_task(shared.spawn(router::run(Arc::clone(&shared))));
            let producer = Self {
                handle: Arc::new(Handle { shared }),
            };
            producer.init_transactions().await?;
            Ok(producer)
        })
    }

    /// Copies a record into a batch. Waits only for topic metadata or `buffer.memory`, for up to
    /// `max.block.ms`. The returned [`Delivery`] resolves when the broker responds.
    ///
    /// With `enable.idempotence`, which is on unless another setting conflicts, a partition's
    /// records are written once and in call order, across reconnects and broker restarts. A failed
    /// record does not reorder later ones. Without idempotence, a retry may write a duplicate or be
    /// overtaken by a later batch; `max.in.flight.requests.per.connection=1` prevents the latter.
    ///
    /// A task may pipeline its calls, as under `buffered` or `try_join_all`. Their order is that in
    /// which it first polls them. A call that the task has stopped polling is passed after 20 ms.
    /// Calls of different tasks that overlap have no order.
    ///
    /// Cancel safe: a cancelled call has not appended the record.
    ///
    /// # Errors
    /// The record is invalid or too large, `max.block.ms` expires, or the producer is closed. With
    /// a `transactional.id`: no transaction is open, or it has failed.
    pub async fn send(&self, record: impl RecordToSend) -> Result<Delivery, ProduceError> {
        let taken = self.try_send(&record.as_record());
        match taken {
            Some(delivery) => Ok(delivery),
            // Boxed, so that the slow path does not enlarge every `send` future, which is moved
            // twice.
            None => self.send_when_possible(record.as_record()).await,
        }
    }

    /// Copies a record into a batch if that needs no waiting, as for nearly every record. On `None`
    /// the record was not appended: call [`send`](Self::send), which waits for metadata or memory,
    /// yields to the producer's tasks, or returns the error.
    ///
    /// This avoids a future per record, which matters at millions of small records per second.
    ///
    /// ```no_run
    /// # async fn example(producer: corelog_client::Producer) -> Result<(), Box<dyn std::error::Error>> {
    /// use corelog_client::{Deliveries, ProducerRecord};
    ///
    /// let mut deliveries = Deliveries::new();
    /// for number in 0_u32..10_000_000 {
    ///     let value = number.to_be_bytes();
    ///     let record = ProducerRecord::to("numbers").value(&value);
    ///     deliveries.push(match producer.try_send(&record) {
    ///         Some(delivery) => delivery,
    ///         None => producer.send(record).await?,
    ///     });
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[inline]
    #[must_use]
    pub fn try_send(&self, record: &ProducerRecord<'_>) -> Option<Delivery> {
        if self.handle.shared.send_order.has_earlier(record.topic) {
            return None;
        }
        self.try_append(record)
    }

    #[inline]
    fn try_append(&self, record: &ProducerRecord<'_>) -> Option<Delivery> {
        let shared = &self.handle.shared;
        if shared.yield_due.load(Ordering::Relaxed) || shared.closed.load(Ordering::Acquire) {
            return None;
        }
        let timestamp = record.timestamp.unwrap_or_else(Timestamp::now);
        // Assigned in place: moving the result through each call would cost more than the append.
        let mut taken = None;
        shared.with_topic(record.topic, |topic| {
            let Ok(choice) = choose(shared, topic, record) else {
                return;
            };
            taken = topic.accumulators[choice.index].append_to_open(
                record,
                timestamp,
                &shared.settings,
            );
            if taken.is_none()
                && let Ok(Attempt::Batched(delivery)) =
                    append(shared, topic, record, timestamp, &mut None, &choice)
            {
                taken = Some(delivery);
            }
            if taken.is_some() {
                choice.was_taken(topic);
            }
        });
        taken
    }

    /// Like [`try_send`](Self::try_send), for several records of one topic. Appends records until
    /// one would have to wait, adds their deliveries, and returns their number. Consecutive records
    /// with the same explicit partition, or with neither partition nor key, share the per-record
    /// overhead. Records without a timestamp all get the same one.
    ///
    /// ```no_run
    /// # async fn example(producer: corelog_client::Producer) -> Result<(), Box<dyn std::error::Error>> {
    /// use corelog_client::{Deliveries, ProducerRecord};
    ///
    /// let values: Vec<[u8; 4]> = (0..10_000_u32).map(u32::to_be_bytes).collect();
    /// let mut deliveries = Deliveries::new();
    /// for values in values.chunks(64) {
    ///     let records: Vec<_> = values.iter().map(|value| ProducerRecord::to("numbers").value(&value[..])).collect();
    ///     let mut records = &records[..];
    ///     while !records.is_empty() {
    ///         let taken = producer.try_send_all(records, &mut deliveries);
    ///         records = &records[taken..];
    ///         if let [next, rest @ ..] = records {
    ///             deliveries.push(producer.send(*next).await?);
    ///             records = rest;
    ///         }
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use = "the others were not taken"]
    pub fn try_send_all(
        &self,
        records: &[ProducerRecord<'_>],
        deliveries: &mut Deliveries,
    ) -> usize {
        let shared = &self.handle.shared;
        let Some(first) = records.first() else {
            return 0;
        };
        if shared.closed.load(Ordering::Acquire) || shared.send_order.has_earlier(first.topic) {
            return 0;
        }
        let (now, mut taken) = (Timestamp::now(), 0);
        shared.with_topic(first.topic, |topic| {
            while let Some(record) = records.get(taken)
                && record.topic == first.topic
                && !shared.yield_due.load(Ordering::Relaxed)
            {
                let Ok(choice) = choose(shared, topic, record) else {
                    return;
                };
                // Find the following records that go to the same partition without hashing a key.
                let others = records[taken + 1..]
                    .iter()
                    .take(MAX_RUN_RECORDS)
                    .take_while(|it| {
                        // The same string spares the call that compares two.
                        (ptr::eq(it.topic, first.topic) || it.topic == first.topic)
                            && it.partition == record.partition
                            && (it.partition.is_some() || choice.is_sticky() && it.key.is_none())
                    });
                let run = &records[taken..=taken + others.count()];
                let accumulator = &topic.accumulators[choice.index];
                let appended =
                    accumulator.append_all_to_open(run, now, &shared.settings, deliveries);
                taken += appended;
                if appended > 0 {
                    choice.was_taken(topic);
                }
                if appended < run.len() {
                    let record = &run[appended];
                    let timestamp = record.timestamp.unwrap_or(now);
                    let Ok(Attempt::Batched(delivery)) =
                        append(shared, topic, record, timestamp, &mut None, &choice)
                    else {
                        return;
                    };
                    deliveries.push(delivery);
                    choice.was_taken(topic);
                    taken += 1;
                }
            }
        });
        taken
    }

    /// The slow path: waits for the task's earlier calls, and then appends.
    fn send_when_possible<'a>(
        &'a self,
        record: ProducerRecord<'a>,
    ) -> BoxFuture<'a, Result<Delivery, ProduceError>> {
        Box::pin(async move {
            let append = pin!(self.append_when_possible(record, Instant::now()));
            let send_order = &self.handle.shared.send_order;
            send_order.in_turn(record.topic, append).await
        })
    }

    /// Lets other tasks run if that is due, then waits for metadata and for memory, until
    /// `max.block.ms` after `start`.
    async fn append_when_possible(
        &self,
        record: ProducerRecord<'_>,
        start: Instant,
    ) -> Result<Delivery, ProduceError> {
        let shared = &self.handle.shared;
        // Yield before appending, for cancel safety.
        if shared.yield_due.swap(false, Ordering::Relaxed) {
            tokio::task::yield_now().await;
        }
        if let Some(delivery) = self.try_append(&record) {
            return Ok(delivery);
        }
        let timestamp = record.timestamp.unwrap_or_else(Timestamp::now);
        shared.ensure_producer_id(start).await?;
        let topic = self.topic(record.topic, record.partition, start).await?;
        let mut granted: Option<Reservation> = None;
        loop {
            // The topic may have been recreated with a different partition count during the wait.
            let topic = shared.topic(record.topic).unwrap_or(Arc::clone(&topic));
            shared.check_open()?;
            let choice = choose(shared, &topic, &record)?;
            match append(shared, &topic, &record, timestamp, &mut granted, &choice)? {
                Attempt::Batched(delivery) => {
                    choice.was_taken(&topic);
                    return Ok(delivery);
                }
                Attempt::WantsMemory(bytes) => {
                    // Do not hold memory while waiting for more: two waiters could deadlock.
                    drop(granted.take());
                    shared.lingering.end_all(shared);
                    let left = shared.settings.max_block.saturating_sub(start.elapsed());
                    granted = shared.memory.reserve(bytes, left).await;
                    if granted.is_none() {
                        return Err(ProduceError::BufferFull {
                            limit: shared.memory.limit(),
                            waited: start.elapsed(),
                        });
                    }
                }
            }
        }
    }

    /// Returns a topic's accumulators. Refreshes the metadata if the topic or `partition` is
    /// unknown, until `max.block.ms` after `start`.
    fn topic<'a>(
        &'a self,
        name: &'a str,
        partition: Option<PartitionIndex>,
        start: Instant,
    ) -> BoxFuture<'a, Result<Arc<TopicAccumulators>, ProduceError>> {
        Box::pin(async move {
            let shared = &self.handle.shared;
            if let Some(topic) = shared.topic(name)
                && partition.is_none_or(|partition| topic.accumulator(partition).is_some())
            {
                return Ok(topic);
            }
            let name: Arc<str> = name.into();
            shared.cluster.track_topic(&name);
            let mut backoff = Backoff::new(shared.settings.connection.retry_backoff);
            let mut seen = shared.cluster.image().version;
            let mut reason = "no broker responded".to_owned();
            loop {
                shared.check_open()?;
                let left = shared.settings.max_block.saturating_sub(start.elapsed());
                let refreshed = tokio::time::timeout(left, shared.cluster.refresh(seen)).await;
                reason = match refreshed {
                    Ok(Ok(image)) => {
                        seen = image.version;
                        if let Some(topic) = image.topics.get(&name)
                            && !topic.partitions.is_empty()
                        {
                            shared.cluster.stalls().served(&name);
                            return Ok(shared.learn_topic(topic, image.version));
                        }
                        image
                            .check_authorized(&name)
                            .map_err(|error| ProduceError::access_denied(&error))?;
                        match image.missing.get(&name) {
                            Some(ErrorCode::UnknownTopicOrPartition) => {
                                let why = no_such_topic(&name);
                                shared.cluster.stalls().missing(&name, &why);
                                why
                            }
                            Some(code) => {
                                let why = format!("{code}: {}", code.message());
                                shared.cluster.stalls().record_rejection(&name, &why);
                                why
                            }
                            None => "the metadata omits the topic".to_owned(),
                        }
                    }
                    Ok(Err(error)) if error.is_access_denied() => {
                        return Err(ProduceError::access_denied(&error));
                    }
                    Ok(Err(error)) => error.to_string(),
                    // The previous error is more informative than the timeout.
                    Err(_elapsed) => reason,
                };
                let wait = backoff.next_wait();
                if start.elapsed() + wait >= shared.settings.max_block {
                    shared.cluster.stalls().given_up(&name);
                    return Err(ProduceError::NoMetadata {
                        topic: name.to_string(),
                        waited: start.elapsed(),
                        reason,
                    });
                }
                tokio::time::sleep(wait).await;
            }
        })
    }

    /// Returns a topic's partition metadata, waiting for up to `max.block.ms`.
    ///
    /// # Errors
    /// [`ProduceError::NoMetadata`].
    pub async fn partitions_for(&self, topic: &str) -> Result<Vec<PartitionInfo>, ProduceError> {
        let start = Instant::now();
        self.handle.shared.ensure_producer_id(start).await?;
        self.topic(topic, None, start).await?;
        let image = self.handle.shared.cluster.image();
        Ok(image
            .topics
            .get(topic)
            .map(|topic| PartitionInfo::list(topic))
            .unwrap_or_default())
    }

    /// Sends all buffered records without lingering, and waits until they succeed or fail. Each
    /// record's [`Delivery`] has its result.
    ///
    /// # Errors
    /// [`ProduceError::Closed`].
    pub async fn flush(&self) -> Result<(), ProduceError> {
        self.handle.shared.check_open()?;
        join_all(self.start_flush()).await;
        Ok(())
    }

    fn start_flush(&self) -> Vec<Settled> {
        let shared = &self.handle.shared;
        let mut outcomes = Vec::new();
        for accumulator in shared.accumulators() {
            accumulator.flush(&mut outcomes);
            shared.list(&accumulator);
        }
        outcomes.iter().map(Settled::of).collect()
    }

    /// Aborts any open transaction, rejects further records, flushes for up to `timeout`, and shuts
    /// down. Records still unacknowledged fail with `Closed`, but may have been written.
    ///
    /// # Errors
    /// [`ProduceError::FlushTimeout`] if `timeout` expires.
    pub async fn close(&self, timeout: Duration) -> Result<(), ProduceError> {
        let shared = &self.handle.shared;
        let start = Instant::now();
        if shared.transactions.is_some() {
            // If this fails, the coordinator aborts the transaction when it times out.
            let aborted = tokio::time::timeout(timeout, self.abort()).await;
            tracing::debug!(?aborted, "the producer closes");
        }
        let timeout = timeout.saturating_sub(start.elapsed());
        shared.closed.store(true, Ordering::Release);
        let mut waiting = self.start_flush();
        let flushed = tokio::time::timeout(timeout, join_all(waiting.iter_mut())).await;
        let batches = waiting.iter().filter(|batch| !batch.is_settled()).count();
        shared.shut_down();
        match flushed {
            Ok(_) => Ok(()),
            Err(_elapsed) => Err(ProduceError::FlushTimeout {
                batches,
                waited: start.elapsed(),
            }),
        }
    }

    /// Returns a snapshot of the producer's statistics.
    #[must_use]
    pub fn metrics(&self) -> ProducerMetrics {
        let shared = &self.handle.shared;
        let counters = &shared.metrics;
        ProducerMetrics {
            records: counters.records.get(),
            batches: counters.batches.get(),
            bytes: counters.bytes.get(),
            requests: counters.requests.get(),
            retries: counters.retries.get(),
            errors: counters.errors.get(),
            buffered_bytes: shared.memory.in_use(),
            latency: counters.latencies.summary(),
        }
    }
}

/// Limits the lookahead of `try_send_all`.
const MAX_RUN_RECORDS: usize = 255;

/// The result of an attempt to append.
enum Attempt {
    Batched(Delivery),
    WantsMemory(usize),
}

/// The partition that a record goes to.
#[inline]
fn choose(
    shared: &Shared,
    topic: &TopicAccumulators,
    record: &ProducerRecord<'_>,
) -> Result<Choice, ProduceError> {
    partitioner::choose(record, topic, &shared.settings, shared.partitioner.as_ref())
}

/// Appends a record to its partition, scheduling full batches and opening a new one as needed.
fn append(
    shared: &Arc<Shared>,
    topic: &TopicAccumulators,
    record: &ProducerRecord<'_>,
    timestamp: Timestamp,
    granted: &mut Option<Reservation>,
    choice: &Choice,
) -> Result<Attempt, ProduceError> {
    let settings = &shared.settings;
    let mut index = choice.index;
    let mut may_open = !choice.is_sticky();
    loop {
        let accumulator = &topic.accumulators[index];
        let memory = &shared.memory;
        let (appended, full) =
            accumulator.append(record, timestamp, settings, memory, granted, may_open);
        for full in full.into_iter().flatten() {
            accumulator.finish(full, memory);
            // Set before scheduling, because the sender task clears it when it drains.
            shared.yield_due.store(true, Ordering::Relaxed);
            shared.list(accumulator);
        }
        match appended? {
            AppendResult::WantsNewBatch => {
                index = partitioner::switch_sticky_partition(topic, index);
                may_open = true;
            }
            AppendResult::WantsTransaction => {
                let transactions = shared.transactions.as_ref();
                transactions
                    .expect("the producer is transactional")
                    .admit(accumulator, shared)?;
            }
            AppendResult::WantsMemory(bytes) => return Ok(Attempt::WantsMemory(bytes)),
            AppendResult::Done { delivery, opened } => {
                match opened {
                    Some(_) if settings.linger.is_zero() => shared.list(accumulator),
                    Some(number) => shared.lingering.record(accumulator, number),
                    None => {}
                }
                return Ok(Attempt::Batched(delivery));
            }
        }
    }
}
