//! Reads, applies a function and writes, exactly once: a member of a group and a producer with transactions in one loop.
//!
//! Between two transactions, what is processed is what the group has committed. Partitions are given up only there.

mod output;

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::OnceLock;
use std::task::Poll;
use std::time::Duration;

use tokio::time::Instant;
use tracing::warn;

pub use output::Output;

use crate::backoff::Backoff;
use crate::config::{BackoffSettings, ClientConfig, TransformSettings};
use crate::consumer::SeekTo;
use crate::error::{ConfigError, ConnectError, Remedy, TransactionError, TransformError};
use crate::group::{CommittedOffset, GroupConsumer};
use crate::producer::Producer;
use crate::record::{ConsumerRecord, TopicPartition};

/// After so many aborts of processed records without a commit between them, the cause is taken to stay.
const MOST_ABORTS: u32 = 10;

/// Without records, positions still move past markers and aborted records. They are committed so often.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// Gives each record of some topics to a function, and writes what that makes of it exactly once: readers at
/// `isolation.level=read_committed` find the output of every record, and none twice, whatever crashes and however
/// partitions move between the instances of the program.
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
/// The output and the group's offsets are committed in one transaction. When that fails, the transform aborts it, goes back
/// to the committed offsets, and **calls the function again** with the same records. So only what goes through [`Output`]
/// happens once: a counter in the function's memory, or a call to another service, may see a record twice.
///
/// # Settings
///
/// Those of a [`GroupConsumer`] and of a [`Producer`], of which these differ:
///
/// | setting | default | meaning |
/// |---|---|---|
/// | `group.id` | required | the same in all instances of the program |
/// | `transactional.id` | required | another one in each instance. An instance that keeps it over a restart ends its last transaction at once; otherwise that holds readers back for `transaction.timeout.ms` |
/// | `commit.interval.ms` | 100 | how long a transaction takes records, and so how long its output is invisible; at 0 each record has its own |
/// | `auto.offset.reset` | `earliest` | where a partition begins of which nothing is committed |
/// | `isolation.level`, `enable.auto.commit` | `read_committed`, `false` | other values are refused |
pub struct Transform {
    consumer: GroupConsumer,
    output: Output,
    commit_interval: Duration,
    backoff: BackoffSettings,
    /// A transaction was begun, and neither committed nor undone: also after a run that was dropped.
    is_unsettled: bool,
    /// The function was called in this transaction.
    has_processed: bool,
    /// What the last poll returned and the function has not had yet. A transaction may end before these.
    waiting: VecDeque<ConsumerRecord>,
}

/// Why a transaction takes no more records.
enum Pause {
    Due,
    /// Partitions are to be given up.
    Rebalance,
    Stop,
}

impl Transform {
    /// Takes the `transactional.id` over, and joins the group with a subscription to `topics`.
    ///
    /// # Errors
    /// As [`Producer::new`] and [`GroupConsumer::new`]; a setting that would let records count twice; no topic.
    pub async fn new<T: Into<String>>(
        config: &ClientConfig,
        topics: impl IntoIterator<Item = T>,
    ) -> Result<Self, ConnectError> {
        let settings = TransformSettings::read(config)?;
        let backoff = settings.producer.connection.retry_backoff;
        let topics: Vec<String> = topics.into_iter().map(Into::into).collect();
        // Before anybody is fenced.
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
                refusal: OnceLock::new(),
            },
            commit_interval: settings.commit_interval,
            backoff,
            is_unsettled: false,
            has_processed: false,
            waiting: VecDeque::new(),
        })
    }

    /// Gives record after record to `function`, each partition's in their order, until `stop` resolves; then it commits
    /// what was processed. It goes on through restarts of the broker, rebalances and transactions that have to be aborted.
    ///
    /// After it has returned or was dropped, it may be called again, and goes on behind what was committed. Like every
    /// member of a group, a transform that does not run for `max.poll.interval.ms` loses its partitions.
    ///
    /// # Errors
    /// The function's own. The producer is fenced. Brokers are away for longer than the time-outs. A record of the output can
    /// never be written. Ten transactions in a row fail after the function was called.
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
        self.undo().await?;
        loop {
            self.output.producer.begin()?;
            self.is_unsettled = true;
            self.has_processed = false;
            let (pause, committed) = match self.process(stop.as_mut(), &mut function).await {
                Ok(pause) => (pause, self.commit().await),
                Err(error) => (Pause::Due, Err(error)),
            };
            match committed {
                Ok(has_moved) if has_moved => {
                    (aborts, has_failed) = (0, false);
                    backoff.reset();
                }
                Ok(_) => {}
                Err(TransformError::Transaction(last)) if last.remedy() == Remedy::Abort => {
                    warn!(error = %last, "a transaction is aborted: its records are processed again");
                    self.undo().await?;
                    aborts += u32::from(self.has_processed);
                    if aborts == MOST_ABORTS {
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
                    // Readers shall not wait for the next run.
                    if let Err(error) = self.undo().await {
                        warn!(%error, "the transaction is not aborted yet");
                    }
                    return Err(error);
                }
            }
            match pause {
                Pause::Due => {}
                Pause::Rebalance => self.rebalance().await?,
                Pause::Stop => return Ok(()),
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
    ) -> Result<Pause, TransformError> {
        // One poll's records may last for many transactions, while the group has to hear of this member.
        if !self.waiting.is_empty() && self.consumer.must_rebalance().await? {
            return Ok(Pause::Rebalance);
        }
        // The interval counts from the first record.
        let mut due: Option<Instant> = None;
        loop {
            if poll_fn(|context| Poll::Ready(stop.as_mut().poll(context).is_ready())).await {
                return Ok(Pause::Stop);
            }
            if let Some(record) = self.waiting.pop_front() {
                let due = *due.get_or_insert_with(|| Instant::now() + self.commit_interval);
                self.apply(function, record).await?;
                if Instant::now() >= due {
                    return Ok(Pause::Due);
                }
                continue;
            }
            let wait = due.map_or(IDLE_INTERVAL, |due| {
                due.saturating_duration_since(Instant::now())
            });
            let polled = tokio::select! {
                biased;
                () = &mut stop => return Ok(Pause::Stop),
                polled = self.consumer.poll_until_rebalance(wait) => polled?,
            };
            match polled {
                None => return Ok(Pause::Rebalance),
                Some(records) if records.is_empty() => return Ok(Pause::Due),
                Some(records) => self.waiting = records.into(),
            }
        }
    }

    /// Calls the function, and tells its own failure from the transaction's.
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
        let returned = function(record, &self.output).await;
        let source = match (returned, self.output.refusal.take()) {
            (Ok(()), None) => return Ok(()),
            (Ok(()), Some(refusal)) => refusal.into(),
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

    /// Where the function goes on in each partition of which records wait.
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

    /// Hands the records that wait back to the consumer, since they may be another member's, and gives partitions up.
    async fn rebalance(&mut self) -> Result<(), TransformError> {
        for (partition, first) in self.first_waiting() {
            let back = SeekTo::Offset(first.offset);
            self.consumer.seek(&partition, back).await?;
        }
        self.waiting.clear();
        self.consumer.rebalance().await;
        Ok(())
    }

    /// True if the group has come further.
    async fn commit(&mut self) -> Result<bool, TransformError> {
        let offsets = self.consumer.offsets_but(self.first_waiting());
        let has_moved = !offsets.are_committed();
        self.output.producer.commit_offsets(offsets)?;
        self.output.producer.commit().await?;
        self.is_unsettled = false;
        Ok(has_moved)
    }

    /// Ends a transaction that was not seen to commit, and goes back to where the group stands then.
    async fn undo(&mut self) -> Result<(), TransformError> {
        if self.is_unsettled {
            self.abort().await?;
            self.consumer.rewind().await?;
            self.waiting.clear();
            self.output.refusal.take();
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

    /// Aborts what a run that was dropped has left open, and leaves the group, so that the other instances need not wait for
    /// a time-out.
    ///
    /// # Errors
    /// What became of the abort, or of the farewell; the transform is gone all the same.
    pub async fn close(mut self) -> Result<(), TransformError> {
        let aborted = self.abort().await;
        let left = self.consumer.close().await;
        aborted?;
        Ok(left?)
    }
}
