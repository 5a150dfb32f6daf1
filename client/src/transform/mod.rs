//! An exactly-once consume-transform-produce loop, built on a group consumer and a transactional
//! producer.
//!
//! Between transactions, the processed offsets equal the committed offsets. Partitions are revoked
//! only then.

mod output;

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::fmt;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::OnceLock;
use std::task::Poll;
use std::time::Duration;

use tokio::time::Instant;
use tracing::{Instrument, warn};

pub use output::Output;

use crate::backoff::Backoff;
use crate::config::{BackoffSettings, ClientConfig, TransformSettings};
use crate::consumer::SeekTo;
use crate::error::{ConfigError, ConnectError, Remedy, TransactionError, TransformError};
use crate::group::{CommittedOffset, GroupConsumer};
use crate::handler;
use crate::producer::Producer;
use crate::record::{ConsumerRecord, TopicPartition};

/// After this many consecutive aborts of processed records, the failure is considered permanent.
const MAX_CONSECUTIVE_ABORTS: u32 = 10;

/// The commit interval when idle. Positions still advance past markers and aborted records.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// Applies a function to each input record, and writes its output exactly once. `read_committed`
/// consumers see the output of every record without duplicates, across crashes and rebalances.
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use corelog_client::{ClientConfig, ProducerRecord, Transform};
///
/// let config = ClientConfig::new()
///     .set("bootstrap.servers", "127.0.0.1:9190")
///     .set("group.id", "shouting")
///     .set("transactional.id", "shouting-1");
/// let mut transform = Transform::new(&config, ["words"]).await?;
/// let stop = std::future::pending();
/// transform
///     .run_until(stop, async |record, output| {
///         let loud = record.value.unwrap_or_default().to_ascii_uppercase();
///         Ok(output.send(ProducerRecord::to("shouts").value(loud)).await?)
///     })
///     .await?;
/// transform.close().await?;
/// # Ok(())
/// # }
/// ```
///
/// The output and the group's offsets are committed in one transaction. If it fails, the transform
/// aborts, rewinds to the committed offsets, and **calls the function again** with the same
/// records. Only writes through [`Output`] are exactly-once: other side effects, such as an
/// in-memory counter or a call to another service, may repeat.
///
/// # Settings
///
/// The settings of a [`GroupConsumer`] and a [`Producer`], with these differences:
///
/// | setting | default | meaning |
/// |---|---|---|
/// | `group.id` | required | the same for all instances |
/// | `transactional.id` | required | unique per instance. Reusing it after a restart ends the previous transaction immediately; otherwise that blocks consumers for `transaction.timeout.ms` |
/// | `commit.interval.ms` | 100 | how long a transaction accepts records, and so how long its output is invisible; 0 commits each record |
/// | `auto.offset.reset` | `earliest` | where to start without a committed offset |
/// | `isolation.level`, `enable.auto.commit` | `read_committed`, `false` | other values are rejected |
pub struct Transform {
    consumer: GroupConsumer,
    output: Output,
    commit_interval: Duration,
    backoff: BackoffSettings,
    /// A transaction has been neither committed nor rolled back. Stays set if a run is cancelled.
    is_unsettled: bool,
    /// The function was called in this transaction.
    has_processed: bool,
    /// Polled records that are not processed yet. They may carry over to the next transaction.
    waiting: VecDeque<ConsumerRecord>,
}

impl fmt::Debug for Transform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transform")
            .field("consumer", &self.consumer)
            .field("producer", &self.output.producer)
            .finish_non_exhaustive()
    }
}

/// Why a transaction takes no more records.
enum CommitReason {
    Due,
    /// Partitions must be revoked.
    Rebalance,
    Stop,
}

impl Transform {
    /// Initializes transactions for the `transactional.id`, and subscribes to `topics`.
    ///
    /// # Errors
    /// See [`Producer::new`] and [`GroupConsumer::new`]. Also fails if a setting would allow
    /// duplicates, or `topics` is empty.
    pub async fn new<T: Into<String>>(
        config: &ClientConfig,
        topics: impl IntoIterator<Item = T>,
    ) -> Result<Self, ConnectError> {
        let settings = TransformSettings::read(config)?;
        let backoff = settings.producer.connection.retry_backoff;
        let topics: Vec<String> = topics.into_iter().map(Into::into).collect();
        // Validate before fencing the previous producer.
        let no_topics = || ConfigError::MissingValue {
            name: "a topic to read",
        };
        if topics.is_empty() {
            return Err(no_topics().into());
        }
        let producer = Producer::start(settings.producer, None).await?;
        let mut consumer = GroupConsumer::start(settings.group).await?;
        consumer.subscribe(topics).map_err(|_| no_topics())?;
        Ok(Self {
            consumer,
            output: Output {
                producer,
                record_error: OnceLock::new(),
            },
            commit_interval: settings.commit_interval,
            backoff,
            is_unsettled: false,
            has_processed: false,
            waiting: VecDeque::new(),
        })
    }

    /// Calls `function` for each record, in order per partition, until `stop` resolves, then
    /// commits. Continues across broker restarts, rebalances and aborted transactions.
    ///
    /// After it returns or is cancelled, another call resumes from the committed offsets. Like any
    /// group member, a transform that does not run for `max.poll.interval.ms` loses its partitions.
    ///
    /// In a task for `tokio::spawn`, write the function as `async move |record, output|`, and let
    /// it own what it uses: a `String` or an `Arc`, but no reference. Otherwise the compiler reports
    /// that an implementation is "not general enough".
    ///
    /// # Errors
    /// The function fails, the producer is fenced, a broker outage outlasts the timeouts, an output
    /// record can never be written, or ten consecutive transactions fail after processing records.
    pub async fn run_until(
        &mut self,
        stop: impl Future<Output = ()>,
        mut function: impl AsyncFnMut(
            ConsumerRecord,
            &Output,
        ) -> Result<(), Box<dyn Error + Send + Sync>>,
    ) -> Result<(), TransformError> {
        let mut stop = pin!(stop);
        let (mut aborts, mut backoff) = (0, Backoff::new(self.backoff));
        let mut has_failed = false;
        self.roll_back().await?;
        loop {
            self.output.producer.begin()?;
            self.is_unsettled = true;
            self.has_processed = false;
            let (pause, committed) = match self.process(stop.as_mut(), &mut function).await {
                Ok(pause) => (pause, self.commit().await),
                Err(error) => (CommitReason::Due, Err(error)),
            };
            match committed {
                Ok(has_moved) if has_moved => {
                    (aborts, has_failed) = (0, false);
                    backoff.reset();
                }
                Ok(_) => {}
                Err(TransformError::Transaction(last)) if last.remedy() == Remedy::Abort => {
                    warn!(error = %last, "a transaction is aborted: its records are processed again");
                    self.roll_back().await?;
                    aborts += u32::from(self.has_processed);
                    if aborts == MAX_CONSECUTIVE_ABORTS {
                        return Err(TransformError::NoProgress { aborts, last });
                    }
                    if std::mem::replace(&mut has_failed, true) {
                        tokio::time::sleep(backoff.next_wait()).await;
                    }
                }
                Err(TransformError::Transaction(error)) if error.remedy() != Remedy::Discard => {
                    return Err(error.into());
                }
                Err(error) => {
                    // Abort now, so that consumers are not blocked until the next run.
                    if let Err(error) = self.roll_back().await {
                        warn!(%error, "the transaction is not aborted yet");
                    }
                    return Err(error);
                }
            }
            match pause {
                CommitReason::Due => {}
                CommitReason::Rebalance => self.rebalance().await?,
                CommitReason::Stop => return Ok(()),
            }
        }
    }

    /// Gives records to the function until the transaction has to end.
    async fn process(
        &mut self,
        mut stop: Pin<&mut impl Future<Output = ()>>,
        function: &mut impl AsyncFnMut(
            ConsumerRecord,
            &Output,
        ) -> Result<(), Box<dyn Error + Send + Sync>>,
    ) -> Result<CommitReason, TransformError> {
        // One poll's records may span many transactions, so reset the poll timeout and check for a
        // rebalance.
        if !self.waiting.is_empty() && self.consumer.must_rebalance().await? {
            return Ok(CommitReason::Rebalance);
        }
        // The interval counts from the first record.
        let mut due: Option<Instant> = None;
        loop {
            if poll_fn(|context| Poll::Ready(stop.as_mut().poll(context).is_ready())).await {
                return Ok(CommitReason::Stop);
            }
            if let Some(record) = self.waiting.pop_front() {
                let due = *due.get_or_insert_with(|| Instant::now() + self.commit_interval);
                self.apply(function, record).await?;
                if Instant::now() >= due {
                    return Ok(CommitReason::Due);
                }
                continue;
            }
            let wait = due.map_or(IDLE_INTERVAL, |due| {
                due.saturating_duration_since(Instant::now())
            });
            let polled = tokio::select! {
                biased;
                () = &mut stop => return Ok(CommitReason::Stop),
                polled = self.consumer.poll_until_rebalance(wait) => polled?,
            };
            match polled {
                None => return Ok(CommitReason::Rebalance),
                Some(records) if records.is_empty() => return Ok(CommitReason::Due),
                Some(records) => self.waiting = records.into(),
            }
        }
    }

    /// Calls the function, and distinguishes its own errors from transaction failures.
    async fn apply(
        &mut self,
        function: &mut impl AsyncFnMut(
            ConsumerRecord,
            &Output,
        ) -> Result<(), Box<dyn Error + Send + Sync>>,
        record: ConsumerRecord,
    ) -> Result<(), TransformError> {
        self.has_processed = true;
        let partition = TopicPartition::new(record.topic.clone(), record.partition);
        let offset = record.offset;
        let span = handler::span_of(&record);
        let returned = function(record, &self.output).instrument(span).await;
        let source = match (returned, self.output.record_error.take()) {
            (Ok(()), None) => return Ok(()),
            (Ok(()), Some(record_error)) => record_error.into(),
            (Err(source), Some(_)) => source,
            (Err(source), None) => match self.output.producer.transaction_failure() {
                Some(failure) => return Err(failure.into()),
                None => source,
            },
        };
        Err(TransformError::Function {
            partition,
            offset,
            source,
        })
    }

    /// The first unprocessed offset of each partition in `waiting`.
    fn first_waiting(&self) -> BTreeMap<TopicPartition, CommittedOffset> {
        let mut first = BTreeMap::new();
        for record in &self.waiting {
            let partition = TopicPartition::new(record.topic.clone(), record.partition);
            first.entry(partition).or_insert_with(|| CommittedOffset {
                leader_epoch: record.leader_epoch,
                ..record.offset.into()
            });
        }
        first
    }

    /// Seeks back to the unprocessed records, whose partitions may be reassigned, then completes
    /// the revocation.
    async fn rebalance(&mut self) -> Result<(), TransformError> {
        for (partition, first) in self.first_waiting() {
            let back = SeekTo::Offset(first.offset);
            self.consumer.seek(&partition, back).await?;
        }
        self.waiting.clear();
        self.consumer.rebalance().await;
        Ok(())
    }

    /// Returns whether the committed offsets advanced.
    async fn commit(&mut self) -> Result<bool, TransformError> {
        let offsets = self.consumer.offsets_with_overrides(self.first_waiting());
        let has_moved = !offsets.are_committed();
        self.output.producer.commit_offsets(offsets)?;
        self.output.producer.commit().await?;
        self.is_unsettled = false;
        Ok(has_moved)
    }

    /// Aborts a transaction that is not known to have committed, and rewinds to the committed
    /// offsets.
    async fn roll_back(&mut self) -> Result<(), TransformError> {
        if self.is_unsettled {
            self.abort().await?;
            self.consumer.rewind().await?;
            self.waiting.clear();
            self.output.record_error.take();
            self.is_unsettled = false;
        }
        Ok(())
    }

    async fn abort(&mut self) -> Result<(), TransactionError> {
        match self.output.producer.abort().await {
            Err(TransactionError::AlreadyCommitted) => Ok(()),
            aborted => aborted,
        }
    }

    /// The partitions that this instance has, in order.
    #[must_use]
    pub fn assignment(&self) -> Vec<TopicPartition> {
        self.consumer.assignment()
    }

    /// Aborts any transaction left open by a cancelled run, and leaves the group, so that other
    /// instances need not wait for a timeout.
    ///
    /// # Errors
    /// The abort or the leave request failed. The transform is closed regardless.
    pub async fn close(mut self) -> Result<(), TransformError> {
        let aborted = self.abort().await;
        let left = self.consumer.close().await;
        aborted?;
        Ok(left?)
    }
}
