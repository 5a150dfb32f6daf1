//! The consumer for manually assigned partitions.
//!
//! A coordinator task resolves positions and leaders. One fetcher task per (broker, shard) fills a
//! bounded buffer using Fetch or Subscribe. `poll` drains the buffer, decodes records and advances
//! the positions. All share one [`Assignment`](assignment::Assignment).

mod assignment;
mod batch;
mod batch_filter;
mod buffer;
mod coordinator;
mod fetcher;
mod metrics;
mod poll;
mod positions;
mod shared;

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use corelog_protocol::Offset;
use corelog_protocol::OffsetQuery;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, Stream};
use tokio::task::AbortHandle;
use tokio::time::Instant;

pub(crate) use assignment::Beginning;
pub use assignment::SeekTo;
pub use batch::ConsumerBatch;
pub(crate) use batch_filter::BatchFilter;
pub(crate) use fetcher::check_batches;
pub use metrics::{ConsumerMetrics, PartitionMetrics};
pub(crate) use positions::Positions;

use crate::cluster::Cluster;
use crate::config::{ClientConfig, ConsumerSettings};
use crate::error::{ConnectError, ConsumeError};
use crate::group::CommittedOffset;
use crate::offsets::{each_once, list_offsets};
use crate::record::{ConsumerRecord, TopicPartition};
use poll::Poller;
use shared::Shared;

/// Consumes manually assigned partitions, without a group.
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use std::time::Duration;
///
/// use corelog_client::{ClientConfig, Consumer, PartitionIndex, SeekTo, TopicPartition};
///
/// let config = ClientConfig::new().set("bootstrap.servers", "127.0.0.1:9190");
/// let mut consumer = Consumer::new(&config).await?;
/// let partition = TopicPartition::new("orders", PartitionIndex::new(0));
/// consumer.assign(&[partition.clone()]).await?;
/// consumer.seek(&partition, SeekTo::Beginning).await?;
/// for record in consumer.poll(Duration::from_secs(1)).await? {
///     println!("{}: {:?}", record.offset, record.value);
/// }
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
/// | `auto.offset.reset` | `latest` | where to start if the position is missing or out of range: `earliest`, `latest`, `by_duration:PT1H`, or `none`, which makes `poll` fail |
/// | `fetch.mode` | `subscribe` | `subscribe`: the broker pushes records as they are written; `fetch`: the consumer requests them |
/// | `client.rack` | none | fetch from an in-sync replica with this `broker.rack` |
/// | `fetch.max.bytes` | 52428800 | maximum bytes prefetched from all shards together; each shard may exceed its share by one batch |
/// | `max.partition.fetch.bytes` | 1048576 | maximum bytes per partition in a response |
/// | `fetch.min.bytes` | 1 | bytes that a fetch waits for |
/// | `fetch.max.wait.ms` | 500 | maximum wait for `fetch.min.bytes` |
/// | `max.poll.records` | 500 | maximum records per `poll` |
/// | `isolation.level` | `read_uncommitted` | `read_committed` skips aborted records and stops at the last stable offset |
/// | `check.crcs` | `true` | whether to verify batch CRCs |
/// | `default.api.timeout.ms` | 60000 | timeout of offset lookups |
///
/// A transaction marker takes an offset but is never returned. The position advances past it,
/// leaving a gap in the returned offsets.
///
/// A topic that is deleted and created again counts as truncated to offset 0. The consumer reads it
/// from there or, with `auto.offset.reset=none`, fails with [`ConsumeError::LogTruncated`].
pub struct Consumer {
    shared: Arc<Shared>,
    poller: Poller,
    coordinator: AbortHandle,
    /// When a poll must let the runtime's other tasks run. `None` after a poll that was cancelled
    /// while it did.
    next_yield: Option<Instant>,
}

/// How long the polls of a backlog may keep a runtime's other tasks from running.
pub(crate) const YIELD_INTERVAL: Duration = Duration::from_millis(10);

/// What one `poll` returns, in order within each partition.
pub type ConsumerRecords = Vec<ConsumerRecord>;

impl Consumer {
    /// Validates the config and connects to the cluster, retrying for up to
    /// `default.api.timeout.ms`. Background tasks run on the current tokio runtime.
    ///
    /// # Errors
    /// A setting is unknown or out of range, or no bootstrap server responds.
    pub async fn new(config: &ClientConfig) -> Result<Self, ConnectError> {
        let settings = ConsumerSettings::read(config)?;
        let cluster = Cluster::connect(settings.connection.clone(), settings.api_timeout).await?;
        Ok(Self::start(settings, cluster))
    }

    /// A consumer without partitions.
    pub(crate) fn start(settings: ConsumerSettings, cluster: Arc<Cluster>) -> Self {
        let shared = Arc::new(Shared::new(settings, cluster));
        let coordinator = coordinator::spawn(&shared);
        Self {
            shared,
            poller: Poller::default(),
            coordinator,
            next_yield: None,
        }
    }

    /// Replaces the assignment. Retained partitions keep their position. New ones start according
    /// to `auto.offset.reset`, unless the caller [`seek`](Self::seek)s.
    ///
    /// # Errors
    /// [`ConsumeError::NoSuchPartition`], or no metadata within `default.api.timeout.ms`.
    pub async fn assign(&mut self, partitions: &[TopicPartition]) -> Result<(), ConsumeError> {
        self.check_exist(partitions).await?;
        let start = poll::start_of(self.shared.settings.auto_offset_reset);
        let new = self.shared.assignment().assign(partitions, start);
        self.poller.drop_stale(&self.shared);
        if start.is_none() {
            for (partition, generation) in new {
                poll::report_no_position(&self.shared, partition, generation);
            }
        }
        self.shared.changed();
        Ok(())
    }

    pub(crate) fn check_exist<'a>(
        &'a self,
        partitions: &'a [TopicPartition],
    ) -> BoxFuture<'a, Result<(), ConsumeError>> {
        Box::pin(async move {
            let cluster = &self.shared.cluster;
            let mut image = cluster.image();
            for partition in partitions {
                cluster.track_topic(&partition.topic);
            }
            let start = Instant::now();
            let within = self.shared.settings.api_timeout;
            let mut backoff = crate::backoff::Backoff::new(cluster.settings().retry_backoff);
            let mut reason = "no broker responded".to_owned();
            // A partition that the metadata lacks may have been added since it was fetched.
            while partitions.iter().any(|partition| !image.has(partition)) {
                let left = within.saturating_sub(start.elapsed());
                let refreshed = tokio::time::timeout(left, cluster.refresh(image.version)).await;
                reason = match refreshed {
                    Ok(Ok(newer)) => {
                        image = newer;
                        for partition in partitions {
                            crate::leaders::check_exists(&image, partition)?;
                        }
                        "the metadata omits some topics".to_owned()
                    }
                    Ok(Err(error)) if error.is_retriable() => error.to_string(),
                    Ok(Err(error)) => return Err(error.into()),
                    // The previous error is more informative than the timeout.
                    Err(_elapsed) => reason,
                };
                let wait = backoff.next_wait();
                if start.elapsed() + wait >= within {
                    return Err(ConsumeError::Timeout {
                        action: "asking for topics",
                        waited: start.elapsed(),
                        reason,
                    });
                }
                if !partitions.iter().all(|partition| image.has(partition)) {
                    tokio::time::sleep(wait).await;
                }
            }
            Ok(())
        })
    }

    /// The partitions assigned, in order.
    #[must_use]
    pub fn assignment(&self) -> Vec<TopicPartition> {
        self.shared.assignment().partitions()
    }

    /// Sets a partition's position. Targets other than an explicit offset are resolved in the
    /// background.
    ///
    /// # Errors
    /// [`ConsumeError::NotAssigned`].
    pub async fn seek(
        &mut self,
        partition: &TopicPartition,
        to: SeekTo,
    ) -> Result<(), ConsumeError> {
        self.positions().seek(partition, to)?;
        self.poller.note_seek(&self.shared);
        Ok(())
    }

    /// Like [`seek`](Self::seek) to an offset. With its leader epoch, the first fetch detects
    /// whether the log was truncated below it in the meantime (KIP-320).
    ///
    /// # Errors
    /// [`ConsumeError::NotAssigned`].
    pub async fn seek_committed(
        &mut self,
        partition: &TopicPartition,
        to: &CommittedOffset,
    ) -> Result<(), ConsumeError> {
        self.positions().change(partition, |assignment| {
            let is_assigned = assignment.seek(partition, SeekTo::Offset(to.offset));
            assignment.set_epoch(partition, to.leader_epoch);
            is_assigned
        })?;
        self.poller.note_seek(&self.shared);
        Ok(())
    }

    /// Stops fetching a partition and returning its records, until [`resume`](Self::resume).
    ///
    /// # Errors
    /// [`ConsumeError::NotAssigned`].
    pub fn pause(&mut self, partition: &TopicPartition) -> Result<(), ConsumeError> {
        self.positions().change(partition, |assignment| {
            assignment.set_paused(partition, true)
        })
    }

    /// Resumes a paused partition.
    ///
    /// # Errors
    /// [`ConsumeError::NotAssigned`].
    pub fn resume(&mut self, partition: &TopicPartition) -> Result<(), ConsumeError> {
        self.positions().change(partition, |assignment| {
            assignment.set_paused(partition, false)
        })
    }

    pub(crate) fn positions(&self) -> Positions {
        Positions(Arc::clone(&self.shared))
    }

    /// The offset of the next record that `poll` returns; `None` while it is being looked up.
    ///
    /// # Errors
    /// [`ConsumeError::NotAssigned`].
    pub fn position(&self, partition: &TopicPartition) -> Result<Option<Offset>, ConsumeError> {
        self.positions().position(partition)
    }

    /// Returns up to `max.poll.records` records as soon as any are available, or none after
    /// `timeout`.
    ///
    /// # Errors
    /// A partition cannot be read; the next call continues with the other partitions. After a
    /// corrupt batch or an invalid position, the partition stays stopped until a seek. After any
    /// other error, such as a denial, it is tried again every `retry.backoff.max.ms`.
    pub async fn poll(&mut self, timeout: Duration) -> Result<ConsumerRecords, ConsumeError> {
        let limit = self.shared.settings.max_poll_records;
        self.poll_records(timeout, limit).await
    }

    async fn poll_records(
        &mut self,
        timeout: Duration,
        limit: usize,
    ) -> Result<ConsumerRecords, ConsumeError> {
        let mut records = Vec::new();
        self.wait_for(timeout, |consumer| {
            consumer.take_records(limit, &mut records)?;
            Ok(!records.is_empty())
        })
        .await?;
        Ok(records)
    }

    /// Like [`poll`](Self::poll), but returns up to `limit` undecoded batches. The two may be
    /// mixed: a partly polled batch is returned with its [`position`](ConsumerBatch::position) at
    /// the first unreturned record, where [`ConsumerBatch::records`] starts.
    ///
    /// # Errors
    /// See [`poll`](Self::poll).
    pub async fn poll_batches(
        &mut self,
        timeout: Duration,
        limit: usize,
    ) -> Result<Vec<ConsumerBatch>, ConsumeError> {
        let mut batches = Vec::new();
        self.wait_for(timeout, |consumer| {
            consumer.take_batches(limit, &mut batches)?;
            Ok(!batches.is_empty())
        })
        .await?;
        Ok(batches)
    }

    /// Returns an endless stream of records. After an error it continues with the other partitions.
    /// Dropping the stream loses no records.
    pub fn stream(
        &mut self,
    ) -> impl Stream<Item = Result<ConsumerRecord, ConsumeError>> + Send + '_ {
        stream::unfold(self, |consumer| async move {
            let item = consumer.next_record().await;
            Some((item, consumer))
        })
    }

    /// Like [`stream`](Self::stream), owning the consumer.
    pub fn into_stream(
        self,
    ) -> impl Stream<Item = Result<ConsumerRecord, ConsumeError>> + Send + 'static {
        stream::unfold(self, |mut consumer| async move {
            let item = consumer.next_record().await;
            Some((item, consumer))
        })
    }

    async fn next_record(&mut self) -> Result<ConsumerRecord, ConsumeError> {
        loop {
            let mut records = self.poll_records(Duration::from_secs(3600), 1).await?;
            if let Some(record) = records.pop() {
                return Ok(record);
            }
        }
    }

    /// Returns the log start offset of each partition.
    ///
    /// # Errors
    /// A partition does not exist, or `default.api.timeout.ms` expires.
    pub async fn beginning_offsets(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<HashMap<TopicPartition, Offset>, ConsumeError> {
        self.offsets(partitions, OffsetQuery::Earliest).await
    }

    /// Returns the high watermark of each partition, or the last stable offset with
    /// `read_committed`.
    ///
    /// # Errors
    /// A partition does not exist, or `default.api.timeout.ms` expires.
    pub async fn end_offsets(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<HashMap<TopicPartition, Offset>, ConsumeError> {
        self.offsets(partitions, OffsetQuery::Latest).await
    }

    /// Like [`end_offsets`](Self::end_offsets), as of the latest fetch response, without a request.
    ///
    /// `None` if the partition is not assigned, or no response has arrived since its last seek,
    /// failed fetch or change of leader. With `fetch.mode=subscribe`, that can last until the
    /// partition has another record.
    #[must_use]
    pub fn known_end_offset(&self, partition: &TopicPartition) -> Option<Offset> {
        self.shared.assignment().known_end(partition)
    }

    /// Returns a handle to this consumer's metrics.
    #[must_use]
    pub fn metrics(&self) -> ConsumerMetrics {
        ConsumerMetrics::new(&self.shared)
    }

    async fn offsets(
        &self,
        partitions: &[TopicPartition],
        query: OffsetQuery,
    ) -> Result<HashMap<TopicPartition, Offset>, ConsumeError> {
        let settings = &self.shared.settings;
        let found = list_offsets(
            &self.shared.cluster,
            &each_once(partitions, query),
            settings.isolation,
            settings.api_timeout,
        )
        .await?;
        Ok(found
            .into_iter()
            .filter_map(|(partition, listed)| Some((partition, listed?.offset)))
            .collect())
    }

    /// Adds partitions assigned by a group, at the committed offset or according to
    /// `auto.offset.reset`.
    pub(crate) fn add_assigned(&mut self, partitions: Vec<(TopicPartition, Beginning)>) {
        let start = poll::start_of(self.shared.settings.auto_offset_reset);
        for (partition, mut beginning) in partitions {
            self.shared.cluster.track_topic(&partition.topic);
            beginning.at = beginning.at.or(start);
            let generation = self.shared.assignment().add(&partition, &beginning);
            if beginning.at.is_none() {
                poll::report_no_position(&self.shared, partition, generation);
            }
        }
        self.poller.drop_stale(&self.shared);
        self.shared.changed();
    }

    /// Stops returning records of these partitions.
    pub(crate) fn withhold(&self, partitions: &[TopicPartition]) {
        let mut assignment = self.shared.assignment();
        for partition in partitions {
            assignment.withhold(partition);
        }
        drop(assignment);
        self.shared.changed();
    }

    /// Removes partitions from the assignment.
    pub(crate) fn give_up(&mut self, partitions: &[TopicPartition]) {
        let mut assignment = self.shared.assignment();
        for partition in partitions {
            assignment.remove(partition);
        }
        drop(assignment);
        self.poller.drop_stale(&self.shared);
        self.shared.changed();
    }

    pub(crate) fn partition_count(&self) -> usize {
        self.shared.assignment().len()
    }

    /// The position before the first poll; `None` while it is being resolved.
    pub(crate) fn first_position(&self, partition: &TopicPartition) -> Option<Offset> {
        self.shared.assignment().first_position(partition)
    }

    /// The offset after the last polled record, lowered by any later backward seek.
    pub(crate) fn returned_until(&self, partition: &TopicPartition) -> Option<Offset> {
        self.shared.assignment().returned_until(partition)
    }

    /// Resets `returned_until` for all partitions.
    pub(crate) fn forget_returned(&self) {
        self.shared.assignment().forget_returned();
    }

    /// Takes up to `limit` buffered records without waiting.
    pub(crate) fn take_records(
        &mut self,
        limit: usize,
        records: &mut ConsumerRecords,
    ) -> Result<(), ConsumeError> {
        self.poller.take_records(&self.shared, limit, records)
    }

    /// Takes up to `limit` buffered batches without waiting.
    pub(crate) fn take_batches(
        &mut self,
        limit: usize,
        batches: &mut Vec<ConsumerBatch>,
    ) -> Result<(), ConsumeError> {
        self.poller.take_batches(&self.shared, limit, batches)
    }

    /// Calls `look` now and whenever data arrives, until it returns true or `timeout` expires.
    async fn wait_for(
        &mut self,
        timeout: Duration,
        mut look: impl FnMut(&mut Self) -> Result<bool, ConsumeError>,
    ) -> Result<(), ConsumeError> {
        let now = Instant::now();
        let deadline = now + timeout.min(crate::TIMEOUT_MAX);
        self.yield_when_due(now).await;
        while !look(self)?
            && tokio::time::timeout_at(deadline, self.arrived())
                .await
                .is_ok()
        {}
        Ok(())
    }

    /// A poll of buffered records needs no waiting, so a caller that only polls and computes would
    /// starve the fetchers and all other tasks on its thread.
    pub(crate) async fn yield_when_due(&mut self, now: Instant) {
        if self.next_yield.is_some_and(|due| now < due) {
            return;
        }
        // A caller that cancels every poll which is not ready must still get records.
        if self.next_yield.take().is_some() {
            tokio::task::yield_now().await;
        }
        self.next_yield = Some(now + YIELD_INTERVAL);
    }

    /// Resolves once something may have arrived since the last time.
    pub(crate) async fn arrived(&mut self) {
        // The tasks have ended with their runtime, and go on in the caller's.
        if self.coordinator.is_finished() {
            self.coordinator = coordinator::spawn(&self.shared);
        }
        // Waiting yields too.
        self.next_yield = None;
        self.shared.buffer.arrived().await;
    }

    /// Ends the consumer's tasks and connections. Dropping it does the same.
    pub fn close(self) {}
}

impl fmt::Debug for Consumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Consumer")
            .field("cluster", &self.shared.cluster)
            .field("assignment", &self.assignment())
            .finish_non_exhaustive()
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.coordinator.abort();
        self.shared.stop_fetchers();
    }
}
