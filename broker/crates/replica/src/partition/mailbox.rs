//! The FIFO queue of work for a partition's writer: on a leader the produces that cannot be appended
//! at once, on a follower replication commands.
//!
//! [`Mailbox::push`] never waits, so it fixes the order. A full mailbox still accepts a produce,
//! but the caller must then stop reading its connection until [`Mailbox::wait_for_capacity`] resolves. The
//! mailbox thus exceeds its limit by at most one request per connection, and no request overtakes
//! another.
//!
//! Produces that await transaction verification or a leader transfer are parked, in order. They still
//! count towards the limits and can time out, and they resume at the head of the queue.
//!
//! An idle mailbox releases its memory.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};

use corelog_protocol::Acks;
use corelog_runtime::{Instant, Notify, oneshot};
use corelog_types::{ApiError, Marker, ProducerIdAndEpoch};

use super::batches::{Batches, BatchesRef};
use super::mirror_batches::MirrorRange;
use super::replication::{FollowerCommand, FollowerPosition};
use super::reply::ProduceTicket;
use super::request::ProduceCommand;
use super::verification::TransactionContext;

/// The mailbox is also full at this many bytes: a few large requests are as much work as many small
/// ones.
pub(super) const MAILBOX_BYTES: usize = 8 << 20;

/// Queue capacity that an empty mailbox retains for the next burst.
const KEPT_COMMANDS: usize = 16;

pub(crate) struct QueuedProduce<B = Batches> {
    pub(crate) command: ProduceCommand<B>,
    pub(crate) reply: ProduceTicket,
    pub(crate) origin: Origin,
    pub(crate) protocol: ProduceProtocol,
}

impl<B> QueuedProduce<B> {
    pub(super) fn map<C>(self, change: impl FnOnce(B) -> C) -> QueuedProduce<C> {
        QueuedProduce {
            command: self.command.map(change),
            reply: self.reply,
            origin: self.origin,
            protocol: self.protocol,
        }
    }
}

impl QueuedProduce<BatchesRef<'_>> {
    pub(super) fn into_owned(self) -> QueuedProduce {
        self.map(BatchesRef::into_owned)
    }
}

pub(crate) struct QueuedFollowerCommand {
    pub(crate) step: FollowerCommand<Batches>,
    pub(crate) charge: Option<super::ReceivePermits>,
    pub(crate) reply: oneshot::Sender<Result<FollowerPosition, ApiError>>,
}

/// The source of a queued produce.
pub enum Origin {
    /// A client request without a transactional id.
    Client,
    /// Such a request at acks=0, which another broker has forwarded.
    Forwarded,
    Transaction(Box<TransactionContext>),
    /// The group coordinator, which also writes on behalf of verified transactional producers.
    Coordinator,
    /// A coordinator's own records, which belong to no transaction.
    CoordinatorLog,
    /// The batch is this marker.
    Marker(Box<Marker>),
    /// The batches are another cluster's. Only the partition's writer appends them.
    Mirror(Box<MirrorRange>),
}

/// The protocol whose rules apply to a produce. The broker's own appends follow the native ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProduceProtocol {
    Native,
    Kafka {
        /// `kafka.validate.compressed.batches`.
        validates_compressed: bool,
    },
}

/// What a parked produce waits for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ParkedFor {
    Verification(ProducerIdAndEpoch),
    /// The controller's decision on an offer.
    LeaderTransfer,
}

#[repr(C)]
pub(crate) struct Mailbox {
    // Only these are read while the mailbox is empty.
    /// The number of queued and parked produces.
    count: Cell<u32>,
    has_steps: Cell<bool>,

    // Seldom used.
    /// The mailbox is full at this many produces: `partition.mailbox.commands`.
    capacity: usize,
    produces: RefCell<VecDeque<QueuedProduce>>,
    parked: RefCell<BTreeMap<ParkedFor, Vec<QueuedProduce>>>,
    steps: RefCell<VecDeque<QueuedFollowerCommand>>,
    step_bytes: Cell<usize>,
    /// The size of the queued and parked produces.
    bytes: Cell<usize>,
    /// A lower bound on the produces' deadlines.
    earliest_deadline: Cell<Option<Instant>>,
    capacity_freed: Notify,
}

impl Mailbox {
    pub(crate) fn new(capacity: usize) -> Self {
        Self {
            capacity,
            produces: RefCell::default(),
            parked: RefCell::default(),
            steps: RefCell::default(),
            step_bytes: Cell::new(0),
            count: Cell::new(0),
            has_steps: Cell::new(false),
            bytes: Cell::new(0),
            earliest_deadline: Cell::new(None),
            capacity_freed: Notify::new(),
        }
    }

    /// Whether it has nothing but parked produces.
    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        !self.has_produces() && !self.has_follower_commands()
    }

    /// Whether it has no produce, not even a parked one.
    pub(crate) fn is_empty(&self) -> bool {
        self.count.get() == 0
    }

    pub(crate) fn has_produces(&self) -> bool {
        self.count.get() > 0 && !self.produces.borrow().is_empty()
    }

    /// The numbers of queued and of parked produces.
    pub(crate) fn counts(&self) -> (usize, usize) {
        let queued = self.produces.borrow().len();
        (queued, self.count.get() as usize - queued)
    }

    /// The acks of the produce that is next in the queue.
    pub(crate) fn next_acks(&self) -> Option<Acks> {
        self.produces.borrow().front().map(|it| it.command.acks)
    }

    pub(crate) fn has_follower_commands(&self) -> bool {
        self.has_steps.get()
    }

    pub(crate) fn push(&self, produce: QueuedProduce) {
        self.count_in(&produce);
        self.produces.borrow_mut().push_back(produce);
    }

    pub(crate) fn pop(&self) -> Option<QueuedProduce> {
        let mut produces = self.produces.borrow_mut();
        let produce = produces.pop_front()?;
        if produces.is_empty() && produces.capacity() > KEPT_COMMANDS {
            *produces = VecDeque::new();
        }
        drop(produces);
        self.count_out(&produce);
        Some(produce)
    }

    /// The replication stream's credit bounds the number and size of queued commands.
    pub(crate) fn push_step(&self, step: QueuedFollowerCommand) {
        self.step_bytes
            .set(self.step_bytes.get() + step.step.bytes());
        self.steps.borrow_mut().push_back(step);
        self.has_steps.set(true);
    }

    /// Payload bytes of the queued follower commands.
    pub(crate) fn step_bytes(&self) -> usize {
        self.step_bytes.get()
    }

    pub(crate) fn pop_follower_command(&self) -> Option<QueuedFollowerCommand> {
        let mut steps = self.steps.borrow_mut();
        let step = steps.pop_front()?;
        self.step_bytes
            .set(self.step_bytes.get() - step.step.bytes());
        if steps.is_empty() {
            debug_assert!(self.step_bytes.get() == 0, "an empty queue has no bytes");
            steps.shrink_to(KEPT_COMMANDS);
            self.has_steps.set(false);
        }
        Some(step)
    }

    pub(crate) fn park(&self, reason: ParkedFor, produce: QueuedProduce) {
        self.count_in(&produce);
        let mut parked = self.parked.borrow_mut();
        parked.entry(reason).or_default().push(produce);
    }

    /// Moves parked produces to the head of the queue, ahead of their producers' later ones.
    pub(crate) fn unpark(&self, reason: ParkedFor) {
        let back = self.parked.borrow_mut().remove(&reason);
        let mut produces = self.produces.borrow_mut();
        for produce in back.into_iter().flatten().rev() {
            produces.push_front(produce);
        }
    }

    /// Removes and returns the produces that are parked for `reason`.
    pub(crate) fn take_parked(&self, reason: ParkedFor) -> Vec<QueuedProduce> {
        let taken = self.parked.borrow_mut().remove(&reason);
        let taken = taken.unwrap_or_default();
        taken.iter().for_each(|produce| self.count_out(produce));
        taken
    }

    /// Payload bytes of the queued and parked produces.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.get()
    }

    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        let count = self.count.get() as usize;
        count > 0 && (count >= self.capacity || self.bytes.get() >= MAILBOX_BYTES)
    }

    /// Waits until the mailbox is no longer full.
    pub(crate) async fn wait_for_capacity(&self) {
        while self.is_full() {
            self.capacity_freed.notified().await;
        }
    }

    pub(crate) fn earliest_deadline(&self) -> Option<Instant> {
        match self.count.get() {
            0 => None,
            _ => self.earliest_deadline.get(),
        }
    }

    /// Removes and returns the produces whose deadline has passed.
    pub(crate) fn take_expired(&self, now: Instant) -> Vec<QueuedProduce> {
        self.take(|command| command.deadline <= now)
    }

    /// Removes and returns all produces, including parked ones.
    pub(crate) fn take_all(&self) -> Vec<QueuedProduce> {
        self.take(|_| true)
    }

    /// Removes and returns the matching produces, the parked ones first.
    pub(crate) fn take(
        &self,
        matches: impl Fn(&ProduceCommand<Batches>) -> bool,
    ) -> Vec<QueuedProduce> {
        let mut taken = Vec::new();
        let mut earliest: Option<Instant> = None;
        let mut keep = |produces: Vec<QueuedProduce>| {
            let (matching, kept): (Vec<_>, Vec<_>) =
                (produces.into_iter()).partition(|produce| matches(&produce.command));
            taken.extend(matching);
            let deadlines = kept.iter().map(|produce| produce.command.deadline);
            earliest = deadlines.chain(earliest).min();
            kept
        };
        self.parked.borrow_mut().retain(|_, parked| {
            *parked = keep(std::mem::take(parked));
            !parked.is_empty()
        });
        self.produces
            .replace(keep(self.produces.take().into()).into());
        self.earliest_deadline.set(earliest);
        taken.iter().for_each(|produce| self.count_out(produce));
        taken
    }

    fn count_in(&self, produce: &QueuedProduce) {
        let deadline = produce.command.deadline;
        let earliest = self.earliest_deadline.get();
        self.earliest_deadline
            .set(Some(earliest.map_or(deadline, |e| e.min(deadline))));
        self.count.set(self.count.get() + 1);
        self.bytes
            .set(self.bytes.get() + produce.command.batches.len());
    }

    fn count_out(&self, produce: &QueuedProduce) {
        let was_full = self.is_full();
        self.count.set(self.count.get() - 1);
        self.bytes
            .set(self.bytes.get() - produce.command.batches.len());
        if self.count.get() == 0 {
            debug_assert!(self.bytes.get() == 0, "an empty mailbox has no bytes");
            self.earliest_deadline.set(None);
        }
        if was_full && !self.is_full() {
            self.capacity_freed.notify_waiters();
        }
    }
}
