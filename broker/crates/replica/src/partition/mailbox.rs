//! The produces that wait for a partition's task, in the order in which they were handed over.
//!
//! Order is settled by [`Mailbox::push`], which never waits. At its bound the mailbox still takes
//! a command but says that it is full, and whoever pushed stops taking further requests off its
//! connection until [`Mailbox::room`] resolves. So the mailbox holds at most its bound plus one
//! request of each connection, and a later request can never overtake a waiting one.
//!
//! Batches whose producer is being enlisted stand aside, in their order. They count for the bounds and
//! have their deadlines as all others do, and come back to the head of the line.
//!
//! A follower has no produces, but the steps that its leader asks of it, in their order too.
//!
//! An idle mailbox keeps no memory.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};

use corelog_runtime::{Instant, Notify, oneshot};
use corelog_types::{Identity, Marker, Refusal};

use super::batches::Batches;
use super::enlisting::Claim;
use super::replication::{Position, Step};
use super::reply::ProduceReply;
use super::request::ProduceCommand;

/// Bytes of batches a mailbox takes before it says that it is full: a few large requests are as
/// much work as many small ones.
pub(super) const MAILBOX_BYTES: usize = 8 << 20;

/// Room for commands that an empty mailbox keeps for the next burst.
const KEPT_COMMANDS: usize = 16;

pub(crate) struct QueuedProduce {
    pub(crate) command: ProduceCommand<Batches>,
    pub(crate) reply: ProduceReply,
    pub(crate) origin: Origin,
}

pub(crate) struct QueuedStep {
    pub(crate) step: Step<Batches>,
    pub(crate) charge: Option<super::ShareCharge>,
    pub(crate) reply: oneshot::Sender<Result<Position, Refusal>>,
}

/// Who brought batches.
pub enum Origin {
    /// A client that named no transactional id.
    Client,
    Transaction(Box<Claim>),
    /// The coordinator of the partition's groups, also in the name of producers that it had enlisted.
    Coordinator,
    /// The batch is this marker.
    Marker(Box<Marker>),
}

pub(crate) struct Mailbox {
    /// Commands taken before the mailbox says that it is full: `partition.mailbox.commands`.
    capacity: usize,
    produces: RefCell<VecDeque<QueuedProduce>>,
    aside: RefCell<BTreeMap<Identity, Vec<QueuedProduce>>>,
    steps: RefCell<VecDeque<QueuedStep>>,
    step_bytes: Cell<usize>,
    /// Produces in line and aside, and their bytes.
    count: Cell<usize>,
    bytes: Cell<usize>,
    /// No later than the earliest deadline of a produce.
    earliest_deadline: Cell<Option<Instant>>,
    room: Notify,
}

impl Mailbox {
    pub(crate) fn new(capacity: usize) -> Self {
        Self {
            capacity,
            produces: RefCell::default(),
            aside: RefCell::default(),
            steps: RefCell::default(),
            step_bytes: Cell::new(0),
            count: Cell::new(0),
            bytes: Cell::new(0),
            earliest_deadline: Cell::new(None),
            room: Notify::new(),
        }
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

    /// The credit that the leader was given bounds how many wait, and their bytes.
    pub(crate) fn push_step(&self, step: QueuedStep) {
        self.step_bytes
            .set(self.step_bytes.get() + step.step.bytes());
        self.steps.borrow_mut().push_back(step);
    }

    /// Bytes of the batches in the steps that wait.
    pub(crate) fn step_bytes(&self) -> usize {
        self.step_bytes.get()
    }

    pub(crate) fn pop_step(&self) -> Option<QueuedStep> {
        let mut steps = self.steps.borrow_mut();
        let step = steps.pop_front()?;
        self.step_bytes
            .set(self.step_bytes.get() - step.step.bytes());
        if steps.is_empty() {
            steps.shrink_to(KEPT_COMMANDS);
        }
        Some(step)
    }

    /// Keeps a produce until its producer is enlisted.
    pub(crate) fn put_aside(&self, producer: Identity, produce: QueuedProduce) {
        self.count_in(&produce);
        let mut aside = self.aside.borrow_mut();
        aside.entry(producer).or_default().push(produce);
    }

    /// The producer's batches that stand aside come next, before its later ones.
    pub(crate) fn bring_back(&self, producer: Identity) {
        let back = self.aside.borrow_mut().remove(&producer);
        let mut produces = self.produces.borrow_mut();
        for produce in back.into_iter().flatten().rev() {
            produces.push_front(produce);
        }
    }

    /// Takes out the producer's batches that stand aside.
    pub(crate) fn take_aside(&self, producer: Identity) -> Vec<QueuedProduce> {
        let taken = self.aside.borrow_mut().remove(&producer);
        let taken = taken.unwrap_or_default();
        taken.iter().for_each(|produce| self.count_out(produce));
        taken
    }

    /// Bytes of the batches that wait.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.get()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.count.get() >= self.capacity || self.bytes.get() >= MAILBOX_BYTES
    }

    /// Resolves when the mailbox is below its bound.
    pub(crate) async fn room(&self) {
        while self.is_full() {
            self.room.notified().await;
        }
    }

    pub(crate) fn earliest_deadline(&self) -> Option<Instant> {
        self.earliest_deadline.get()
    }

    /// Takes out the produces whose deadline is over: the task has not come to them in time.
    pub(crate) fn take_expired(&self, now: Instant) -> Vec<QueuedProduce> {
        self.take(|deadline| deadline <= now)
    }

    /// Takes out all there are.
    pub(crate) fn take_all(&self) -> Vec<QueuedProduce> {
        self.take(|_| true)
    }

    fn take(&self, is_over: impl Fn(Instant) -> bool) -> Vec<QueuedProduce> {
        let mut taken = Vec::new();
        let mut earliest: Option<Instant> = None;
        let mut keep = |produces: Vec<QueuedProduce>| {
            let (over, kept): (Vec<_>, Vec<_>) =
                (produces.into_iter()).partition(|produce| is_over(produce.command.deadline));
            taken.extend(over);
            let deadlines = kept.iter().map(|produce| produce.command.deadline);
            earliest = deadlines.chain(earliest).min();
            kept
        };
        self.aside.borrow_mut().retain(|_, aside| {
            *aside = keep(std::mem::take(aside));
            !aside.is_empty()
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
            self.earliest_deadline.set(None);
        }
        if was_full && !self.is_full() {
            self.room.notify_waiters();
        }
    }
}
