//! One partition replica, on the shard that owns it.
//!
//! `replica::Replica` is a state machine without I/O; `Partition` executes its decisions. A produce
//! is appended at once, or else goes through a mailbox to the partition's one writer. Nothing overtakes
//! the mailbox, so offsets are assigned in submission order. Reads bypass the mailbox: they get their upper bound from the replica and read the log
//! directly, so a blocked or failed append never delays a fetch.
//!
//! A partition exists here because this broker is one of its replicas, whether leader or follower.
//!
//! | modules | purpose |
//! |---|---|
//! | `appending`, `log_validator`, `record_validator`, `producers`, `unknown_producers`, `last_refusal` | Produce: validation and deduplication |
//! | `verification`, `transactions` | transaction verification |
//! | `mirroring`, `mirror_batches` | MirrorAppend: another cluster's batches |
//! | `reversal` | truncation when a topic becomes a mirror |
//! | `reading`, `fetch_handle` | Fetch and ListOffsets |
//! | `record_locations`, `rereading`, `reread_progress` | the records that a waiting response or frame has released |
//! | `roles` | transitions between leader and follower |
//! | `leader_replication`, `in_sync` | serving followers; the ISR |
//! | `following`, `follower` | truncation and appends on a follower |
//! | `tiering`, `remote_reading`, `local_retention` | records in an object store |
//! | `leader_lease`, `final_responses`, `leader_transfer` | fencing a deposed leader; planned leader changes |
//! | `shard_move` | closing for a move to another shard |
//! | `waits` | what the produces wait for |
//!
//! The transport between replicas is in the broker's `replication` module. The methods it calls are
//! internal, hidden from the documentation, and may change.
//!
//! An idle partition has no buffer, and no task once its last deadline has passed. No borrow of the replica is held
//! across an `.await`.

mod appending;
mod assignment;
mod batch_end;
mod batches;
pub mod canary;
mod change_notifier;
mod delete_records;
mod fetch_handle;
mod final_responses;
mod follower;
mod following;
mod in_sync;
mod last_refusal;
mod leader_epochs;
mod leader_lease;
mod leader_replication;
mod leader_transfer;
mod lease_probes;
mod local_retention;
mod log_summary;
mod log_validator;
mod mailbox;
mod mirror_batches;
mod mirroring;
mod preparation;
mod produce_hold;
mod producers;
mod reading;
mod record_locations;
mod record_validator;
mod remote_reading;
mod replica;
mod replica_config;
mod replication;
mod reply;
mod request;
mod reread_progress;
mod rereading;
mod retention;
mod reversal;
mod rewriting;
mod roles;
mod shard_move;
mod shared_records;
mod submitted;
mod task;
#[cfg(test)]
mod tests;
mod tiering;
mod transactions;
mod unclean_truncation;
mod unknown_producers;
mod verification;
mod waits;

pub use assignment::not_leader;
#[doc(hidden)]
pub use assignment::{Assignment, Leader};
pub(crate) use batch_end::batch_end_of;
pub use batch_end::{batch_end, next_offset};
pub use batches::{Batches, BatchesRef};
pub(crate) use change_notifier::{ChangeQueue, ChangeSubscription};
pub use fetch_handle::{FetchHandle, FetchListener, ListenerState, PartitionChange};
pub(crate) use following::{FollowerResponse, ReceivePermits};
pub use leader_lease::{LeadershipOrigin, LeaseInputs, quorum_gives_lease};
pub use leader_transfer::{TransferGuard, TransferOffer};
pub(crate) use lease_probes::{LeaseProbes, SharedLeaseProbes};
pub use local_retention::StoredOffsets;
pub use mailbox::{Origin, ProduceProtocol};
pub use mirroring::MirrorCommand;
pub use reading::{PartitionRead, ReadFrom};
pub use record_locations::{RecordLocations, RecordRange};
pub use remote_reading::TierOffset;
pub(crate) use replication::UrgentFields;
#[doc(hidden)]
pub use replication::{
    Divergence, DivergenceCheck, FollowerCommand, FollowerOffsets, FollowerPosition, IsrChange,
    ReplicaBatch,
};
pub use reply::{ProduceOutcomes, ProduceTicket};
pub use request::{
    CopiedData, DeleteRecordsCommand, DeleteRecordsOutcome, DescribeOutcome,
    DescribeProducersOutcome, FetchCommand, FetchOutcome, Fetched, FetchedData, ListOffsetsCommand,
    ListOffsetsOutcome, ListedOffset, OffsetSpec, Outcome, PartitionOffsets, PartitionSize,
    ProduceCommand, ProduceOutcome, Produced, ProducerDescription,
};
pub use reread_progress::{RecordCopy, RereadProgress, RereadStep};
pub use shared_records::SharedRecords;
pub use submitted::{FullMailbox, SubmittedProduce};
pub use tiering::{HistorySource, RemoteBatches, RemoteLog, Tier};
pub use verification::{TransactionContext, Verification, VerificationQueue};
pub use waits::{CountWaits, WaitCause};

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::time::Duration;

use corelog_config::TopicConfig;
use corelog_log::{
    AppendReservation, LogFailure, PartitionLog, Producer, Producers, RetentionRules, ShardLog,
};
use corelog_metadata::MirrorEpochs;
use corelog_protocol::record::EndMarker;
use corelog_protocol::{
    Acks, BrokerId, Durability, ErrorCode, LeaderEpoch, Offset, PartitionIndex, RouteHint,
    Timestamp,
};
use corelog_runtime::{Event, Instant, now, prefetch_bytes, unix_millis};
use corelog_telemetry::metrics::{Counter, PartitionStats, Sent, ShardMetrics};
use corelog_types::{ApiError, Marker};

use change_notifier::ChangeNotifier;
use fetch_handle::FetchListeners;
use leader_epochs::LeaderEpochs;
use leader_lease::LeaderLease;
use mailbox::{Mailbox, QueuedProduce};
use replica::{Completions, LogOffsets, Replica, ReplicaConfig};
use task::{PartitionTasks, TaskHandles, with_completions};
use transactions::VerificationStates;

use crate::observer::{self, ObservedEvent};

type PartitionReplica = Replica<ProduceTicket>;
type PartitionCompletions = Completions<ProduceTicket>;

/// How often a read or an append that waits for the disk or for memory checks whether its request
/// should end.
const SLOW_IO_INTERVAL: Duration = Duration::from_secs(1);

/// This broker's replica of a partition, on the shard that owns it.
pub struct Partition {
    inner: Rc<PartitionInner>,
}

impl Drop for Partition {
    fn drop(&mut self) {
        self.inner.cancel_tasks();
    }
}

/// State shared between the partition's tasks and its callers.
///
/// A request for many partitions finds none of them in the CPU's cache, neither when it appends, nor
/// when it completes or reads. So the fields are ordered by the steps that use them.
#[repr(C)]
struct PartitionInner {
    // Every step uses these. They share a cache line with the `Rc`'s counts.
    log: Rc<PartitionLog>,
    shard_log: ShardLog,
    metrics: Rc<ShardMetrics>,
    /// `None` for a single-replica partition.
    leader_lease: RefCell<Option<Box<LeaderLease>>>,
    tasks: PartitionTasks,
    /// The writer is executing a produce or a follower command.
    is_writing: Cell<bool>,
    /// New requests are rejected; the partition is `finished` once the accepted ones have completed.
    closing: Cell<bool>,
    /// Number of leader transfers that are pausing produces.
    produce_pauses: Cell<u8>,
    /// See [`Partition::hold_produces`].
    holds_produces: Cell<bool>,

    replica: RefCell<PartitionReplica>,

    // An append uses these, and the start of the mailbox.
    /// The end of the last append at acks=0 or acks=1.
    end_below_acks_all: Cell<Offset>,
    /// When the timer task wakes next.
    timer_deadline: Cell<Option<Instant>>,
    traffic: TrafficStats,
    /// Notified when the log, an offset or the role changes.
    change_notifier: ChangeNotifier,
    mailbox: Mailbox,

    // A completion uses these.
    fetch_listeners: FetchListeners,

    // Seldom used.
    this: Weak<PartitionInner>,
    retention: Cell<RetentionRules>,
    mirror: Cell<Option<MirrorEpochs>>,
    reversed_end: Cell<Option<Offset>>,
    /// `None` unless the topic has a remote log.
    tier: RefCell<Option<Box<Tier>>>,
    verifications: RefCell<VerificationStates<verification::VerificationWaiter>>,
    /// Bytes of the produce that has left the mailbox and is not in the log yet.
    appending_bytes: Cell<usize>,
    /// A new leader epoch is waiting for that write to finish.
    epoch_start_pending: Cell<bool>,
    /// The writer's next work is to move the end of a new leader's log.
    must_start_anew: Cell<bool>,
    /// When the writer began its latest work, if that is a produce at acks=0.
    acks_zero_write_began: Cell<Option<Instant>>,
    last_refusal: last_refusal::LastRefusal,
    has_rejected_truncation: Cell<bool>,
    /// See [`Partition::set_unproven_before`].
    unproven_before: Cell<Option<LeaderEpoch>>,
    /// The sender of the last replica batch.
    copied_from: Cell<Option<BrokerId>>,
    /// When a failed read was last logged.
    read_error_logged: Cell<Option<Instant>>,
    finished: Event,
    task_handles: TaskHandles,
}

// An append must not touch more cache lines unnoticed.
#[cfg(test)]
const _: () = {
    const RC_COUNTS: usize = 2 * size_of::<usize>();
    assert!(RC_COUNTS + std::mem::offset_of!(PartitionInner, replica) <= 64);
    assert!(RC_COUNTS + std::mem::offset_of!(PartitionInner, mailbox) < 8 * 64);
};

/// Produce and fetch counters since the partition was opened.
#[derive(Default)]
struct TrafficStats {
    produce_bytes: Counter,
    produce_records: Counter,
    fetch_bytes: Counter,
    fetch_records: Counter,
}

impl Partition {
    /// Starts the leader of a single-replica partition on an open log.
    pub fn lead(
        leader_epoch: LeaderEpoch,
        config: &corelog_config::released::TopicConfig,
        log: Rc<PartitionLog>,
        shard_log: ShardLog,
        metrics: Rc<ShardMetrics>,
        mailbox_capacity: usize,
    ) -> Self {
        let assignment = Assignment::alone(leader_epoch);
        Self::open(
            &assignment,
            &config.to_working(),
            log,
            shard_log,
            metrics,
            mailbox_capacity,
        )
    }

    /// Starts a partition whose log is open, in the role that `assignment` gives it.
    #[doc(hidden)]
    pub fn open(
        assignment: &Assignment<'_>,
        config: &TopicConfig,
        log: Rc<PartitionLog>,
        shard_log: ShardLog,
        metrics: Rc<ShardMetrics>,
        mailbox_capacity: usize,
    ) -> Self {
        let retention = RetentionRules::from(config);
        let config = ReplicaConfig::from(config);
        let marks = log_offsets(&log, config.durability);
        let replica = Replica::new(assignment, config, marks, log.high_watermark());
        let inner = Rc::new_cyclic(|this| PartitionInner {
            this: Weak::clone(this),
            replica: RefCell::new(replica),
            log,
            shard_log,
            retention: Cell::new(retention),
            mirror: Cell::new(assignment.mirror),
            reversed_end: Cell::new(assignment.reversed_end),
            tier: RefCell::default(),
            mailbox: Mailbox::new(mailbox_capacity),
            verifications: RefCell::default(),
            appending_bytes: Cell::new(0),
            is_writing: Cell::new(false),
            epoch_start_pending: Cell::new(false),
            must_start_anew: Cell::new(false),
            change_notifier: ChangeNotifier::default(),
            fetch_listeners: FetchListeners::default(),
            leader_lease: RefCell::default(),
            produce_pauses: Cell::new(0),
            holds_produces: Cell::new(false),
            acks_zero_write_began: Cell::new(None),
            end_below_acks_all: Cell::new(Offset::ZERO),
            tasks: PartitionTasks::default(),
            task_handles: TaskHandles::default(),
            timer_deadline: Cell::new(None),
            closing: Cell::new(false),
            last_refusal: last_refusal::LastRefusal::default(),
            has_rejected_truncation: Cell::new(false),
            unproven_before: Cell::new(None),
            copied_from: Cell::new(None),
            read_error_logged: Cell::new(None),
            finished: Event::new(),
            traffic: TrafficStats::default(),
            metrics,
        });
        inner.begin_epoch();
        inner.log.on_change(inner.this.clone());
        Self { inner }
    }

    /// Submits a produce. Its order is fixed when this returns.
    #[inline]
    pub fn produce(&self, command: ProduceCommand) -> SubmittedProduce {
        self.produce_batches(
            command.map(Batches::Received),
            Origin::Client,
            ProduceProtocol::Native,
        )
    }

    /// Like [`Partition::produce`], but the coordinator alone limits the size of its batches.
    #[doc(hidden)]
    pub fn produce_coordinator_records(&self, command: ProduceCommand) -> SubmittedProduce {
        self.produce_batches(
            command.map(Batches::Received),
            Origin::CoordinatorLog,
            ProduceProtocol::Native,
        )
    }

    /// Like [`Partition::produce`], but may include transactional batches on behalf of verified
    /// producers.
    #[doc(hidden)]
    pub fn produce_as_coordinator(&self, command: ProduceCommand) -> SubmittedProduce {
        self.produce_batches(
            command.map(Batches::Received),
            Origin::Coordinator,
            ProduceProtocol::Native,
        )
    }

    /// Enqueues a transaction marker, which is appended if it has a transaction to end. Completes
    /// once no crash can reopen that transaction.
    #[doc(hidden)]
    pub fn end_transaction(&self, marker: Marker) -> SubmittedProduce {
        let record = EndMarker {
            producer_id: marker.producer.id,
            producer_epoch: marker.epoch_after,
            outcome: marker.outcome,
            coordinator_epoch: LeaderEpoch::to_sentinel(marker.coordinator_epoch),
        };
        let command = ProduceCommand {
            topic_partition: self.inner.log.id(),
            leader_epoch: marker.leader_epoch,
            acks: Acks::All,
            batches: record.batch(Timestamp::new(unix_millis())).into(),
            // No timeout: an abandoned marker could be appended after the next transaction has
            // begun.
            deadline: now() + Duration::MAX,
        };
        self.produce_batches(
            command,
            Origin::Marker(Box::new(marker)),
            ProduceProtocol::Native,
        )
    }

    /// Reserves `length` bytes of log memory in which to receive the next produce.
    #[doc(hidden)]
    pub fn reservation(&self, length: usize) -> Option<AppendReservation> {
        let inner = &self.inner;
        if !inner.replica.borrow().leads() {
            return None;
        }
        let ahead = inner.appending_bytes.get() + inner.mailbox.bytes();
        inner.log.reservation(ahead, length)
    }

    /// Like [`Partition::produce`], but also accepts append reservations.
    #[doc(hidden)]
    #[inline]
    pub fn produce_batches(
        &self,
        command: ProduceCommand<Batches>,
        origin: Origin,
        protocol: ProduceProtocol,
    ) -> SubmittedProduce {
        let command = command.map(BatchesRef::Owned);
        let mut submitted =
            SubmittedProduce::of(|ticket| self.submit(command, origin, protocol, ticket, true));
        submitted.partition = Rc::downgrade(&self.inner);
        submitted
    }

    /// Asks the CPU to load the partition's state, and its log's.
    #[doc(hidden)]
    #[inline]
    pub fn prefetch(&self) {
        self.inner.prefetch();
    }

    /// Asks the CPU to load the end of the log. Best some time after [`Partition::prefetch`].
    #[doc(hidden)]
    #[inline]
    pub fn prefetch_append(&self) {
        self.inner.log.prefetch_append();
    }

    /// Submits a produce whose outcome goes to `reply`. A caller that has done enough work for one turn
    /// clears `may_append`, and the partition's writer appends it.
    #[doc(hidden)]
    pub fn submit(
        &self,
        command: ProduceCommand<BatchesRef<'_>>,
        origin: Origin,
        protocol: ProduceProtocol,
        reply: ProduceTicket,
        may_append: bool,
    ) {
        if let Err(rejection) = self.inner.check_accepts_produces() {
            return self.inner.reject(reply, rejection);
        }
        let produce = QueuedProduce {
            command,
            reply,
            origin,
            protocol,
        };
        // An append checks this too, but the one in progress may hang on the disk.
        if self.inner.is_writing.get()
            && let Err(rejection) = self.inner.check_not_deposed()
        {
            return unknown_producers::refuse(&self.inner, produce, rejection);
        }
        self.inner.metrics.produce_requests.add(1);
        self.inner.append_or_enqueue(produce, may_append);
    }

    #[doc(hidden)]
    pub fn describe(&self) -> DescribeOutcome {
        if let Some(rejection) = self.inner.replica.borrow().not_leading() {
            return self.inner.rejected(rejection);
        }
        if let Err(rejection) = self.inner.check_not_deposed() {
            return self.inner.rejected(rejection);
        }
        let size = PartitionSize {
            log_end_offset: self.inner.log.log_end_offset(),
            size_bytes: self.inner.log.size_bytes(),
        };
        Outcome::ok(size, self.offsets())
    }

    /// Adds data sent to a consumer to the fetch metrics.
    #[doc(hidden)]
    pub fn count_sent(&self, sent: Sent) {
        self.inner.count_sent(sent);
    }

    #[doc(hidden)]
    pub fn last_written_epoch(&self) -> Option<LeaderEpoch> {
        self.inner
            .with_leader_epochs(|epochs| epochs.last_record_epoch())
    }

    /// The partition's offsets, size and traffic, for metrics and admin requests.
    #[doc(hidden)]
    pub fn stats(&self, partition: PartitionIndex) -> PartitionStats {
        let PartitionInner { log, traffic, .. } = &*self.inner;
        PartitionStats {
            partition,
            log_start_offset: log.log_start_offset(),
            high_watermark: self.offsets().high_watermark,
            log_end_offset: log.log_end_offset(),
            size_bytes: log.size_bytes(),
            produce_bytes: traffic.produce_bytes.get(),
            produce_records: traffic.produce_records.get(),
            fetch_bytes: traffic.fetch_bytes.get(),
            fetch_records: traffic.fetch_records.get(),
        }
    }

    #[doc(hidden)]
    pub fn describe_producers(&self, source: ReadFrom) -> DescribeProducersOutcome {
        let not_leading = self.inner.replica.borrow().not_leading();
        if let Some(rejection) = not_leading.filter(|_| matches!(source, ReadFrom::Leader)) {
            return self.inner.rejected(rejection);
        }
        let describe = |producer: &Producer| ProducerDescription {
            id: producer.id(),
            epoch: producer.epoch(),
            last_sequence: producer.last_sequence(),
            open_since: producer.open_since(),
            coordinator_epoch: producer.coordinator_epoch(),
            last_active_ms: producer.last_active_ms(),
        };
        let described = |producers: &mut Producers| producers.iter().map(describe).collect();
        Outcome::ok(self.inner.log.with_producers(described), self.offsets())
    }

    /// Rejects new requests and waits for the accepted ones to complete.
    #[doc(hidden)]
    pub async fn close(&self) {
        self.inner.closing.set(true);
        self.stop_waiting_for_others();
        // A new leader may be waiting for the store.
        self.inner.change_notifier.notify_waiters();
        self.inner.resume();
        self.inner.finished.wait().await;
        self.inner.reject_all_requests(stopping());
    }

    /// At shutdown, fails all requests of a replicated partition, since the other replicas may
    /// never respond.
    #[doc(hidden)]
    pub fn stop_waiting_for_others(&self) {
        if !self.inner.replica.borrow().is_single_replica() {
            self.inner.reject_all_requests(stopping());
        }
    }

    /// Rejects pending and future requests because the topic was deleted.
    #[doc(hidden)]
    pub fn forget_deleted(&self) {
        self.inner.closing.set(true);
        self.inner.reject_all_requests(ApiError::new(
            ErrorCode::UnknownTopicOrPartition,
            "the topic was deleted",
        ));
    }

    /// Rejects pending and future requests because the replica was reassigned to another broker.
    #[doc(hidden)]
    pub fn forget_moved(&self, leader: Option<RouteHint>) {
        self.inner.closing.set(true);
        self.inner.replica.borrow_mut().step_down(leader);
        self.inner.reject_all_requests(not_leader(leader));
    }

    #[doc(hidden)]
    #[inline]
    pub fn offsets(&self) -> PartitionOffsets {
        self.inner.replica.borrow().offsets()
    }

    /// Whether the partition's writer is appending or truncating.
    #[doc(hidden)]
    pub fn is_writing(&self) -> bool {
        self.inner.is_writing.get()
    }
}

impl PartitionInner {
    #[inline]
    fn prefetch(&self) {
        prefetch_bytes(
            std::ptr::from_ref(self),
            std::mem::offset_of!(Self, mailbox),
        );
        self.log.prefetch();
    }

    /// Runs `look` on the log's leader epoch history.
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

    /// Like [`PartitionInner::with_leader_epochs`], from the log start offset that clients see.
    fn with_reader_epochs<T>(&self, look: impl FnOnce(LeaderEpochs<'_>) -> T) -> T {
        let remote = self.remote_range();
        self.with_leader_epochs(|mut epochs| {
            epochs.log_start = remote.map_or(epochs.log_start, |it| it.start.min(epochs.log_end));
            look(epochs)
        })
    }

    fn count_sent(&self, Sent { bytes, records }: Sent) {
        self.metrics.fetch_bytes.add(bytes);
        self.metrics.fetch_records.add(records);
        self.traffic.fetch_bytes.add(bytes);
        self.traffic.fetch_records.add(records);
    }

    fn rejected<T>(&self, rejection: ApiError) -> Outcome<T> {
        self.replica.borrow().rejected(rejection)
    }

    /// Fails unless the partition is the leader and is not closing.
    fn check_accepts_produces(&self) -> Result<(), ApiError> {
        self.replica.borrow().check_leads()?;
        match self.closing.get() {
            true => Err(stopping()),
            false => Ok(()),
        }
    }

    /// Updates the replica with the log's current offsets and sends the resulting responses.
    fn advance(&self) {
        with_completions(|completions| self.advance_with(completions));
        self.resume();
    }

    fn advance_with(&self, completions: &mut PartitionCompletions) {
        let mut replica = self.replica.borrow_mut();
        let marks = log_offsets(&self.log, replica.durability());
        if replica.settled_start() < marks.log_start_offset
            && let Some(in_sync) = replica.isr_mut()
        {
            in_sync.is_start_in_doubt = self.is_start_in_doubt();
        }
        replica.advance(marks, completions);
        let high_watermark = replica.offsets().high_watermark;
        self.log.set_high_watermark(high_watermark);
        self.log.note_acknowledged(match replica.epoch_start() {
            Some(_) => high_watermark,
            None => marks.durable_end_offset,
        });
        observer::emit(|| ObservedEvent::PartitionOffsets {
            log: Rc::clone(&self.log),
            marks: replica.offsets(),
            reported_start: replica.settled_start(),
            leads: replica.epoch_start().is_some(),
        });
        self.change_notifier.notify_waiters();
        if let Some(failure) = self.shard_log.failure() {
            replica.reject_waiting_produces(&reject_failed(&failure), completions);
        }
        drop(replica);
        self.report_to_fetch_listeners();
    }

    fn reject_all_requests(&self, rejection: ApiError) {
        let mut completions = PartitionCompletions::default();
        self.replica
            .borrow_mut()
            .close(rejection.clone(), &mut completions);
        send_completions(&mut completions);
        self.drop_remote_log();
        self.reject_queued_commands(&rejection);
        self.resume();
    }

    /// Rejects the queued produces and follower commands, and cancels pending verifications.
    fn reject_queued_commands(&self, rejection: &ApiError) {
        for produce in self.mailbox.take_all() {
            self.reject(produce.reply, rejection.clone());
        }
        while let Some(step) = self.mailbox.pop_follower_command() {
            let _ = step.reply.send(Err(rejection.clone()));
        }
        self.verifications.borrow_mut().clear();
        self.change_notifier.notify_waiters();
        self.report_to_fetch_listeners();
    }
}

#[inline]
fn send_completions(completions: &mut PartitionCompletions) {
    for (reply, outcome) in completions.produces.drain(..) {
        reply.complete(outcome);
    }
}

#[inline]
fn log_offsets(log: &PartitionLog, durability: Durability) -> LogOffsets {
    LogOffsets {
        log_start_offset: log.log_start_offset(),
        log_end_offset: log.log_end_offset(),
        durable_end_offset: log.durable_end_offset(durability),
        flushed_end_offset: log.end_offset_at(Durability::Sync),
        first_unstable_offset: log.first_unstable_offset(),
    }
}

fn stopping() -> ApiError {
    ApiError::new(ErrorCode::NotLeaderOrFollower, "the broker is stopping")
}

fn reject_failed(failure: &LogFailure) -> ApiError {
    ApiError::new(ErrorCode::KafkaStorageError, failure.to_string())
}
