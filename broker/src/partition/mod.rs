//! One partition on the core that owns it.
//!
//! `replica::Replica` decides and does no I/O; `Partition` carries its decisions out. Appends
//! go through a mailbox to the partition's one task, which makes them one after the other, so
//! the order in which they were handed over is the order of their offsets. Reads take no place in
//! that line: they ask the replica how far they may read and read the log themselves, so a
//! produce that waits for room, or a log that refuses appends, holds no reader up.
//!
//! A partition that nobody uses is a parked task: no buffer, no timer, an empty mailbox.
//!
//! No borrow of the replica is held across an `.await`.

mod append_rules;
mod batch_end;
mod batches;
pub(crate) mod canary;
mod delete_records;
mod enlisting;
mod leader_epochs;
mod mailbox;
mod producers;
mod replica;
mod replica_config;
#[cfg(test)]
mod replica_tests;
mod reply;
mod request;
mod retention;
mod rewriting;
mod submitted;
mod task;
#[cfg(test)]
mod tests;
mod transaction_request;
mod transactions;
mod unflushed;
mod waiting_fetch;

pub(crate) use batch_end::{batch_end, next_offset};
pub(crate) use batches::Batches;
pub(crate) use enlisting::{Claim, Question, Questions};
pub(crate) use mailbox::Origin;
pub(crate) use reply::ProduceReply;
pub use request::{
    CopiedData, DeleteRecordsCommand, DeleteRecordsOutcome, DescribeOutcome,
    DescribeProducersOutcome, FetchCommand, FetchOutcome, Fetched, FetchedData, ListOffsetsCommand,
    ListOffsetsOutcome, ListedOffset, Marks, OffsetQuestion, Outcome, PartitionSize,
    ProduceCommand, ProduceOutcome, Produced, ProducerDescription, RecordRefusal, Refusal,
};
pub(crate) use submitted::CrowdedPartition;
pub use submitted::SubmittedProduce;
pub(crate) use transaction_request::{Identity, Marker, Protocol, Sender, TransactionalId};

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::OffsetQuery;
use corelog_protocol::native::AbortedTransaction;
use corelog_protocol::record::EndMarker;
use corelog_protocol::{
    Acks, Durability, ErrorCode, IsolationLevel, LeaderEpoch, Offset, PartitionIndex, Timestamp,
};

use crate::config::TopicConfig;
use crate::log::{
    Berth, LogConfig, LogFailure, PartitionLog, Portion, Producer, Producers, ReadBatches,
    ReadError, RetentionRules, ShardLog,
};
use crate::metrics::{Counter, PartitionFigures, Sent, ShardMetrics};
use crate::runtime::{Event, Task, now, oneshot, spawn, unix_millis};
use leader_epochs::LeaderEpochs;
use mailbox::{Mailbox, QueuedProduce};
use replica::{Answers, LogMarks, ReadDecision, ReadRequest, Replica, ReplicaConfig};
use task::TaskWaker;
use transactions::Enlistings;

type PartitionReplica = Replica<ProduceReply, oneshot::Sender<()>>;
type PartitionAnswers = Answers<ProduceReply, oneshot::Sender<()>>;

/// A partition led by this broker, on its owning core.
pub struct Partition {
    shared: Rc<Shared>,
    /// Dropping it stops the partition where it stands.
    _task: Task<()>,
}

/// What the partition's task and its callers have in common.
struct Shared {
    replica: RefCell<PartitionReplica>,
    log: Rc<PartitionLog>,
    shard_log: ShardLog,
    retention: Cell<RetentionRules>,
    mailbox: Mailbox,
    enlistings: RefCell<Enlistings<enlisting::Caller>>,
    /// Bytes of the produce that has left the mailbox and is not in the log yet.
    appending: Cell<usize>,
    waker: TaskWaker,
    /// Nothing new is taken; the task ends when all it took is answered.
    closing: Cell<bool>,
    /// The task has made its last append.
    appends_ended: Cell<bool>,
    finished: Event,
    traffic: Traffic,
    metrics: Rc<ShardMetrics>,
}

/// What went through the partition since it was opened.
#[derive(Default)]
struct Traffic {
    produce_bytes: Counter,
    produce_records: Counter,
    fetch_bytes: Counter,
    fetch_records: Counter,
}

impl Partition {
    /// Leads a partition whose log is open, and starts its task.
    pub fn lead(
        leader_epoch: LeaderEpoch,
        config: &TopicConfig,
        log: Rc<PartitionLog>,
        shard_log: ShardLog,
        metrics: Rc<ShardMetrics>,
        mailbox_commands: usize,
    ) -> Self {
        let retention = RetentionRules::from(config);
        let config = ReplicaConfig::from(config);
        let marks = log_marks(&log, config.durability);
        let shared = Rc::new(Shared {
            replica: RefCell::new(Replica::new(leader_epoch, config, marks)),
            log,
            shard_log,
            retention: Cell::new(retention),
            mailbox: Mailbox::new(mailbox_commands),
            enlistings: RefCell::default(),
            appending: Cell::new(0),
            waker: TaskWaker::default(),
            closing: Cell::new(false),
            appends_ended: Cell::new(false),
            finished: Event::new(),
            traffic: Traffic::default(),
            metrics,
        });
        Self {
            _task: spawn(task::run(Rc::clone(&shared))),
            shared,
        }
    }

    /// Puts a produce in line. Its place is settled when this returns.
    pub fn produce(&self, command: ProduceCommand) -> SubmittedProduce {
        self.produce_batches(command.map(Batches::Received), Origin::Client)
    }

    /// As [`Partition::produce`], also with batches in the name of producers that are enlisted.
    pub(crate) fn produce_as_coordinator(&self, command: ProduceCommand) -> SubmittedProduce {
        self.produce_batches(command.map(Batches::Received), Origin::Coordinator)
    }

    /// Puts a marker in line. It is appended if its transaction is open here; the answer comes when no
    /// crash can open that transaction again.
    pub(crate) fn end_transaction(&self, marker: Marker) -> SubmittedProduce {
        let record = EndMarker {
            producer_id: marker.producer.id,
            producer_epoch: marker.epoch_after,
            outcome: marker.outcome,
            coordinator_epoch: LeaderEpoch::to_sentinel(marker.coordinator_epoch),
        };
        let command = ProduceCommand {
            topic_partition: self.shared.log.id(),
            leader_epoch: None,
            acks: Acks::All,
            batches: record.batch(Timestamp::new(unix_millis())).into(),
            // One that was given up on could come after the next transaction has begun.
            deadline: now() + Duration::MAX,
        };
        self.produce_batches(command, Origin::Marker(Box::new(marker)))
    }

    /// Memory in which to receive `length` bytes for the produce that is put in line next.
    pub(crate) fn berth(&self, length: usize) -> Option<Berth> {
        let shared = &self.shared;
        let ahead = shared.appending.get() + shared.mailbox.bytes();
        shared.log.berth(ahead, length)
    }

    /// As [`Partition::produce`], wherever the batches lie.
    pub(crate) fn produce_batches(
        &self,
        command: ProduceCommand<Batches>,
        origin: Origin,
    ) -> SubmittedProduce {
        let (sender, receiver) = oneshot::channel();
        self.submit(command, origin, ProduceReply::Local(sender));
        SubmittedProduce {
            shared: Rc::clone(&self.shared),
            answer: receiver,
        }
    }

    /// Puts a produce in line, the answer going wherever `reply` leads.
    pub(crate) fn submit(
        &self,
        command: ProduceCommand<impl Into<Batches>>,
        origin: Origin,
        reply: ProduceReply,
    ) {
        if self.shared.closing.get() {
            let replica = self.shared.replica.borrow();
            let refusal = replica.closed().cloned().unwrap_or_else(stopping);
            reply.send(Outcome::refused(refusal, Some(replica.marks())));
            return;
        }
        let command = command.map(Into::into);
        self.shared.metrics.produce_requests.add(1);
        self.shared.mailbox.push(QueuedProduce {
            command,
            reply,
            origin,
        });
        self.shared.waker.wake();
    }

    /// Reads whole batches, waiting for `min_bytes` until the deadline.
    pub async fn fetch(&self, command: FetchCommand) -> FetchOutcome {
        let shared = &self.shared;
        shared.metrics.fetch_requests.add(1);
        let mut waited = false;
        loop {
            let (decision, marks) = {
                let replica = shared.replica.borrow();
                let request = ReadRequest {
                    leader_epoch: command.leader_epoch,
                    last_fetched_epoch: command.last_fetched_epoch,
                    fetch_offset: command.fetch_offset,
                    isolation: command.isolation,
                };
                let decision = replica.check_read(request, |epoch| {
                    shared.with_leader_epochs(|epochs| epochs.end_of(epoch))
                });
                (decision, replica.marks())
            };
            let (until, more) = match decision {
                Err(refusal) => return Outcome::refused(refusal, Some(marks)),
                Ok(ReadDecision::Diverged { epoch, end }) => {
                    let fetched = Fetched {
                        diverging_epoch: Some((epoch, end)),
                        ..Fetched::default()
                    };
                    return Outcome::ok(fetched, marks);
                }
                Ok(ReadDecision::Read { until, more }) => (until, more),
            };
            let (read, aborted) = match shared.read(&command, until).await {
                Ok(read) => read,
                Err(refusal) => return Outcome::refused(refusal, Some(marks)),
            };
            // A wait that ended, for whatever reason, ends the fetch: what there is now is the
            // answer.
            let bytes = read.as_ref().map_or(0, |read| read.bytes);
            let data = read.map_or(FetchedData::Empty, FetchedData::Local);
            let enough = bytes >= command.min_bytes.min(command.max_bytes);
            if enough || waited || now() >= command.deadline || has_more(&data, until) {
                return Outcome::ok(
                    Fetched {
                        data,
                        diverging_epoch: None,
                        aborted,
                    },
                    marks,
                );
            }
            drop(data);
            let missing = command.min_bytes.saturating_sub(bytes) as u64;
            waiting_fetch::wait(shared, more.bytes(missing), command.deadline).await;
            waited = true;
        }
    }

    pub(crate) async fn list_offsets(&self, command: ListOffsetsCommand) -> ListOffsetsOutcome {
        let shared = &self.shared;
        let marks = self.marks();
        let until = {
            let replica = shared.replica.borrow();
            replica.check_query(command.leader_epoch, command.isolation)
        };
        let until = match until {
            Ok(until) => until,
            Err(refusal) => return Outcome::refused(refusal, Some(marks)),
        };
        let at = |offset, leader_epoch| ListedOffset {
            offset: Some(offset),
            timestamp: None,
            leader_epoch,
        };
        let listed = match command.query {
            OffsetQuestion::Listed(OffsetQuery::Earliest) => {
                let start = marks.log_start_offset;
                at(start, shared.with_leader_epochs(|epochs| epochs.at(start)))
            }
            OffsetQuestion::Listed(OffsetQuery::Latest) => at(
                until,
                shared.with_leader_epochs(|epochs| epochs.of_the_next_record()),
            ),
            OffsetQuestion::EpochEnd(epoch) => {
                let found = shared.with_leader_epochs(|epochs| epochs.end_of(epoch));
                ListedOffset {
                    offset: found.map(|(_, end)| end),
                    timestamp: None,
                    leader_epoch: found.map(|(epoch, _)| epoch),
                }
            }
            OffsetQuestion::Listed(OffsetQuery::Timestamp(timestamp)) => {
                match shared.found(shared.log.find_timestamp(timestamp, until).await) {
                    Ok(found) => found,
                    Err(refusal) => return Outcome::refused(refusal, Some(marks)),
                }
            }
            OffsetQuestion::LargestTimestamp => {
                match shared.found(shared.log.find_largest_timestamp(until).await) {
                    Ok(found) => found,
                    Err(refusal) => return Outcome::refused(refusal, Some(marks)),
                }
            }
        };
        Outcome::ok(listed, marks)
    }

    pub(crate) fn describe(&self) -> DescribeOutcome {
        let size = PartitionSize {
            log_end_offset: self.shared.log.log_end_offset(),
            size_bytes: self.shared.log.size_bytes(),
        };
        Outcome::ok(size, self.marks())
    }

    /// Counts what a reader was sent.
    pub(crate) fn count_sent(&self, Sent { bytes, records }: Sent) {
        let Shared {
            metrics, traffic, ..
        } = &*self.shared;
        metrics.fetch_bytes.add(bytes);
        metrics.fetch_records.add(records);
        traffic.fetch_bytes.add(bytes);
        traffic.fetch_records.add(records);
    }

    /// What operators look at.
    pub(crate) fn figures(&self, partition: PartitionIndex) -> PartitionFigures {
        let Shared { log, traffic, .. } = &*self.shared;
        PartitionFigures {
            partition,
            log_start_offset: log.log_start_offset(),
            high_watermark: self.marks().high_watermark,
            log_end_offset: log.log_end_offset(),
            size_bytes: log.size_bytes(),
            produce_bytes: traffic.produce_bytes.get(),
            produce_records: traffic.produce_records.get(),
            fetch_bytes: traffic.fetch_bytes.get(),
            fetch_records: traffic.fetch_records.get(),
        }
    }

    pub(crate) fn describe_producers(&self) -> DescribeProducersOutcome {
        let describe = |producer: &Producer| ProducerDescription {
            id: producer.id(),
            epoch: producer.epoch(),
            last_sequence: producer.last_sequence(),
            open_since: producer.open_since(),
            coordinator_epoch: producer.coordinator_epoch(),
            last_active_ms: producer.last_active_ms(),
        };
        let described = |producers: &mut Producers| producers.iter().map(describe).collect();
        Outcome::ok(self.shared.log.with_producers(described), self.marks())
    }

    /// Takes a changed leader epoch and configuration. They count at once: a produce that waits
    /// is answered at the new durability, one still in the mailbox is checked by the new rules.
    pub(crate) fn update(&self, leader_epoch: LeaderEpoch, config: &TopicConfig) {
        self.shared.log.set_config(LogConfig::from(config));
        self.shared.retention.set(RetentionRules::from(config));
        {
            let mut replica = self.shared.replica.borrow_mut();
            replica.lead(leader_epoch);
            replica.configure(ReplicaConfig::from(config));
        }
        self.shared.advance();
    }

    /// Takes nothing new, and returns when everything taken before is answered.
    pub(crate) async fn close(&self) {
        self.shared.closing.set(true);
        self.shared.waker.wake();
        self.shared.finished.wait().await;
        self.shared.refuse_everything(stopping());
    }

    /// Refuses what waits and what comes: the topic was deleted.
    pub(crate) fn forget_deleted(&self) {
        self.shared.closing.set(true);
        self.shared.refuse_everything(Refusal::new(
            ErrorCode::UnknownTopicOrPartition,
            "the topic was deleted",
        ));
        self.shared.waker.wake();
    }

    pub(crate) fn marks(&self) -> Marks {
        self.shared.replica.borrow().marks()
    }
}

impl Shared {
    /// Looks at which leader wrote which part of the log.
    fn with_leader_epochs<T>(&self, look: impl FnOnce(LeaderEpochs<'_>) -> T) -> T {
        let current = self.replica.borrow().leader_epoch();
        let log_start = self.log.log_start_offset();
        let log_end = self.log.log_end_offset();
        self.log.with_epochs(|written| {
            look(LeaderEpochs {
                written,
                current,
                log_start,
                log_end,
            })
        })
    }

    /// What a search in the log found.
    fn found(
        &self,
        searched: Result<Option<(Timestamp, Offset)>, ReadError>,
    ) -> Result<ListedOffset, Refusal> {
        let found = searched.map_err(|error| refuse_read(&error))?;
        let Some((timestamp, offset)) = found else {
            return Ok(ListedOffset::default());
        };
        Ok(ListedOffset {
            offset: Some(offset),
            timestamp: Some(timestamp),
            leader_epoch: self.with_leader_epochs(|epochs| epochs.at(offset)),
        })
    }

    async fn read(
        &self,
        command: &FetchCommand,
        until: Offset,
    ) -> Result<(Option<ReadBatches>, Vec<AbortedTransaction>), Refusal> {
        if command.fetch_offset == until || command.max_bytes == 0 {
            return Ok((None, Vec::new()));
        }
        let portion = Portion {
            room: command.room,
            min_bytes: command.min_bytes,
            max_bytes: command.max_bytes,
            may_exceed: command.may_exceed,
        };
        let from = command.fetch_offset;
        let read = match command.isolation {
            IsolationLevel::ReadCommitted => self.log.read_committed(portion, from, until).await,
            IsolationLevel::ReadUncommitted => {
                let read = self.log.read_portion(portion, from, until).await;
                read.map(|read| (read, Vec::new()))
            }
        };
        match read {
            Ok((read, aborted)) => Ok((Some(read), aborted)),
            // The log start moved while the read was on its way.
            Err(ReadError::OutOfRange { .. }) => Err(self.replica.borrow().out_of_range(from)),
            Err(error) => Err(refuse_read(&error)),
        }
    }

    /// Brings the replica up to date with the log and sends out what follows from it.
    fn advance(&self) {
        let mut answers = PartitionAnswers::default();
        self.advance_with(&mut answers);
        send(&mut answers);
    }

    fn advance_with(&self, answers: &mut PartitionAnswers) {
        let mut replica = self.replica.borrow_mut();
        let marks = log_marks(&self.log, replica.durability());
        replica.advance(marks, answers);
        if let Some(failure) = self.shard_log.failure() {
            replica.refuse_waiting_produces(&refuse_failed(&failure), answers);
        }
    }

    fn refuse_everything(&self, refusal: Refusal) {
        let mut answers = PartitionAnswers::default();
        let marks = {
            let mut replica = self.replica.borrow_mut();
            replica.close(refusal.clone(), &mut answers);
            replica.marks()
        };
        send(&mut answers);
        for produce in self.mailbox.take_all() {
            produce
                .reply
                .send(Outcome::refused(refusal.clone(), Some(marks)));
        }
    }
}

/// Whole batches ended before what a reader may have does: the next one did not fit. Waiting would bring
/// nothing that is not there already.
pub(crate) fn has_more(data: &FetchedData, until: Offset) -> bool {
    next_offset(data).is_some_and(|next| next < until)
}

fn wake_readers(answers: &mut PartitionAnswers) {
    for wake in answers.fetches.drain(..) {
        // A reader that went away is no error.
        let _ = wake.send(());
    }
}

fn send(answers: &mut PartitionAnswers) {
    wake_readers(answers);
    for (reply, outcome) in answers.produces.drain(..) {
        reply.send(outcome);
    }
}

fn log_marks(log: &PartitionLog, durability: Durability) -> LogMarks {
    LogMarks {
        log_start_offset: log.log_start_offset(),
        log_end_offset: log.log_end_offset(),
        durable_end_offset: log.end_offset_at(durability),
        flushed_end_offset: log.end_offset_at(Durability::Sync),
        first_unstable_offset: log.first_unstable_offset(),
    }
}

fn stopping() -> Refusal {
    Refusal::new(ErrorCode::NotLeaderOrFollower, "the broker is stopping")
}

fn refuse_failed(failure: &LogFailure) -> Refusal {
    Refusal::new(
        ErrorCode::KafkaStorageError,
        format!("the log takes no more writes: {failure}"),
    )
}

fn refuse_read(error: &ReadError) -> Refusal {
    let code = match error {
        ReadError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        ReadError::Corrupt { .. } => ErrorCode::CorruptMessage,
        ReadError::Io { .. } => ErrorCode::KafkaStorageError,
    };
    Refusal::new(code, error.to_string())
}
