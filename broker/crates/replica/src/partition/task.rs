//! What a partition does later: appends that wait, completions, and timeouts.
//!
//! A produce is appended by its caller unless it has to wait. A task exists only while the mailbox
//! has work, and another until the deadlines have passed. Responses follow the log at the end of
//! the event loop iteration in which it advances, so a blocked append does not delay those to
//! earlier ones.

use std::cell::Cell;
use std::rc::Rc;

use corelog_protocol::Acks;
use corelog_runtime::{Instant, Task, TurnHook, now, sleep_until, spawn, spawn_unboxed, yield_now};
use corelog_types::ApiError;

use super::appending::{WaitingAppend, append, append_marker, finish_append, not_appended_in_time};
use super::batches::BatchesRef;
use super::following::run_follower_command;
use super::mailbox::{Origin, ParkedFor, QueuedFollowerCommand, QueuedProduce};
use super::reply::ProduceTicket;
use super::unknown_producers::refuse;
use super::{PartitionCompletions, PartitionInner, send_completions};

/// Bytes appended before yielding to the shard's other tasks.
const YIELD_BYTES: usize = 1 << 20;

/// Capacity of the completion list to retain; a larger list is freed.
const RETAINED_COMPLETIONS: usize = 64;

thread_local! {
    /// An empty list. A shard's partitions share it, so that it stays in the CPU's cache.
    static COMPLETIONS: Cell<PartitionCompletions> =
        const { Cell::new(PartitionCompletions { produces: Vec::new() }) };
}

#[derive(Default)]
pub(super) struct PartitionTasks {
    has_writer: Cell<bool>,
    /// The writer has made the partition's last append.
    appends_ended: Cell<bool>,
    is_cancelled: Cell<bool>,
    is_hook_scheduled: Cell<bool>,
}

#[derive(Default)]
pub(super) struct TaskHandles {
    writer: Cell<Option<Task<()>>>,
    timer: Cell<Option<Task<()>>>,
}

/// An operation that modifies the log.
enum Work {
    Append(WaitingAppend),
    Produce(QueuedProduce),
    FollowerCommand(QueuedFollowerCommand),
    MoveLogEnd,
}

impl TurnHook for PartitionInner {
    fn is_scheduled(&self) -> &Cell<bool> {
        &self.tasks.is_hook_scheduled
    }

    /// The log has changed.
    fn run(self: Rc<Self>) {
        let is_finished = self.closing.get() && self.finished.is_set();
        if !is_finished && !self.tasks.is_cancelled.get() {
            self.advance();
        }
    }
}

impl PartitionInner {
    /// Appends the produce at once if `may_append` and nothing is ahead of it. Otherwise it joins the
    /// mailbox.
    pub(super) fn append_or_enqueue(
        self: &Rc<Self>,
        produce: QueuedProduce<BatchesRef<'_>>,
        may_append: bool,
    ) {
        let is_next = self.is_writer_idle() && self.takes_produces();
        if may_append && is_next && !self.must_wait(&produce) {
            match append(self, produce) {
                // Notify now, so that replication starts before the local fsync.
                None => self.change_notifier.notify_waiters(),
                Some(waiting) => self.start_writer(Work::Append(waiting)),
            }
        } else {
            self.mailbox.push(produce.into_owned());
            self.resume();
        }
        self.arm_timer();
    }

    /// Whether a new append would be the next.
    #[inline]
    pub(super) fn is_writer_idle(&self) -> bool {
        let tasks = &self.tasks;
        !tasks.has_writer.get() && !tasks.appends_ended.get() && self.mailbox.is_idle()
    }

    fn must_wait<B>(&self, produce: &QueuedProduce<B>) -> bool {
        matches!(produce.origin, Origin::Marker(_))
            || self.is_held(produce.command.acks)
            || produce.command.acks != Acks::All && self.check_lease().is_err()
    }

    pub(super) fn takes_produces(&self) -> bool {
        self.produce_pauses.get() == 0
            && !self.is_mailbox_held()
            && !self.replica.borrow().waits_for_followers()
    }

    /// Must follow whatever may give the mailbox work, or let a closing partition finish.
    #[inline]
    pub(super) fn resume(&self) {
        if !self.tasks.has_writer.get() && (!self.mailbox.is_idle() || self.closing.get()) {
            self.start_writer_or_finish();
        }
    }

    fn start_writer_or_finish(&self) {
        let tasks = &self.tasks;
        let has_work = self.mailbox.has_follower_commands()
            || self.mailbox.has_produces() && self.takes_produces();
        if has_work && !tasks.appends_ended.get() {
            return self.spawn_writer(None);
        }
        if self.closing.get() {
            tasks.appends_ended.set(true);
            if !self.replica.borrow().has_waiting_produces() {
                self.finished.set();
            }
        }
    }

    /// Has the writer move the end of a new leader's log, before all other work.
    pub(super) fn start_anew_first(&self) {
        self.must_start_anew.set(true);
        if !self.tasks.has_writer.get() && !self.tasks.appends_ended.get() {
            self.spawn_writer(None);
        }
    }

    /// Continues an append that was admitted.
    fn start_writer(&self, first: Work) {
        self.begin_writing(&first);
        self.spawn_writer(Some(first));
    }

    fn spawn_writer(&self, first: Option<Work>) {
        let inner = self.this.upgrade().expect("a method runs");
        self.tasks.has_writer.set(true);
        self.task_handles
            .writer
            .set(Some(spawn_unboxed(write_in_order(inner, first))));
    }

    fn begin_writing(&self, work: &Work) {
        self.is_writing.set(true);
        let is_acks_zero = match work {
            Work::Append(waiting) => waiting.acks() == Acks::None,
            Work::Produce(produce) => produce.command.acks == Acks::None,
            Work::FollowerCommand(_) | Work::MoveLogEnd => false,
        };
        self.acks_zero_write_began.set(is_acks_zero.then(now));
        self.appending_bytes.set(match work {
            Work::Append(waiting) => waiting.bytes(),
            Work::Produce(produce) => produce.command.batches.len(),
            Work::FollowerCommand(_) | Work::MoveLogEnd => 0,
        });
    }

    fn next_work(&self) -> Option<Work> {
        if self.must_start_anew.take() {
            return Some(Work::MoveLogEnd);
        }
        let produce = self.takes_produces().then(|| self.mailbox.pop()).flatten();
        let command = || {
            self.mailbox
                .pop_follower_command()
                .map(Work::FollowerCommand)
        };
        produce.map(Work::Produce).or_else(command)
    }

    pub(super) fn cancel_tasks(&self) {
        self.tasks.is_cancelled.set(true);
        self.tasks.appends_ended.set(true);
        let TaskHandles { writer, timer } = &self.task_handles;
        drop((writer.take(), timer.take()));
    }

    pub(super) fn reject(&self, ticket: ProduceTicket, rejection: ApiError) {
        self.last_refusal.record(rejection.code);
        ticket.complete(self.rejected(rejection));
    }

    /// Must follow whatever may add a deadline. A stream of requests with increasing deadlines starts
    /// the timer once.
    #[inline]
    fn arm_timer(self: &Rc<Self>) {
        if let Some(deadline) = self.earliest_deadline()
            && self
                .timer_deadline
                .get()
                .is_none_or(|armed| deadline < armed)
            && !self.tasks.is_cancelled.get()
        {
            self.timer_deadline.set(Some(deadline));
            self.task_handles
                .timer
                .set(Some(spawn(expire_when_due(Rc::clone(self)))));
        }
    }

    #[inline]
    fn earliest_deadline(&self) -> Option<Instant> {
        let waiting = self.replica.borrow().earliest_deadline();
        match (waiting, self.mailbox.earliest_deadline()) {
            (Some(a), Some(b)) => Some(a.min(b)),
            (deadline, None) | (None, deadline) => deadline,
        }
    }

    fn expire(&self) {
        let now = now();
        with_completions(|it| self.replica.borrow_mut().expire(now, it));
        for produce in self.mailbox.take_expired(now) {
            refuse(self, produce, not_appended_in_time());
        }
        self.resume();
    }
}

/// Lends `act` an empty list, and then completes the tickets in it.
#[inline]
pub(super) fn with_completions(act: impl FnOnce(&mut PartitionCompletions)) {
    COMPLETIONS.with(|spare| {
        let mut completions = spare.take();
        act(&mut completions);
        if !completions.produces.is_empty() {
            send_completions(&mut completions);
        }
        if completions.produces.capacity() <= RETAINED_COMPLETIONS {
            spare.set(completions);
        }
    });
}

/// Empties the mailbox, one append after the other.
async fn write_in_order(inner: Rc<PartitionInner>, mut first: Option<Work>) {
    let mut bytes_since_yield = 0;
    while let Some(work) = first.take().or_else(|| inner.next_work()) {
        inner.begin_writing(&work);
        let refused_at = inner.last_refusal.time();
        // Boxed, so that each kind of work takes only the memory of its own future.
        match work {
            Work::Append(waiting) => Box::pin(finish_append(&inner, waiting)).await,
            Work::Produce(produce) => Box::pin(append_queued(&inner, produce)).await,
            Work::FollowerCommand(command) => Box::pin(run_follower_command(&inner, command)).await,
            Work::MoveLogEnd => {
                Box::pin(inner.truncate_before_leading()).await;
                Box::pin(inner.start_at_remote_end()).await;
            }
        }
        // The batches behind a refused one have waited for this work too.
        inner.last_refusal.renew_unless_at(refused_at);
        // Notify now, so that replication starts before the local fsync.
        inner.change_notifier.notify_waiters();
        inner.is_writing.set(false);
        inner.arm_timer();
        if inner.epoch_start_pending.get() {
            inner.begin_epoch();
        }
        bytes_since_yield += inner.appending_bytes.take();
        if bytes_since_yield >= YIELD_BYTES {
            bytes_since_yield = 0;
            yield_now().await;
        }
    }
    inner.tasks.has_writer.set(false);
    if let Some(this_task) = inner.task_handles.writer.take() {
        this_task.detach();
    }
    inner.resume();
}

async fn append_queued(inner: &Rc<PartitionInner>, produce: QueuedProduce) {
    match &produce.origin {
        Origin::Marker(marker) => {
            return append_marker(inner, marker, produce.command, produce.reply).await;
        }
        Origin::Mirror(range) => {
            return Box::pin(inner.append_mirrored(**range, produce.command, produce.reply)).await;
        }
        _ => {}
    }
    // Its producer would not send it again after an error.
    if produce.command.acks == Acks::None && inner.is_offered() {
        return inner.mailbox.park(ParkedFor::LeaderTransfer, produce);
    }
    // acks=all does not wait for the lease: a deposed leader cannot get the ISR's acknowledgements.
    if produce.command.acks != Acks::All
        && let Err(rejection) = inner.wait_for_lease().await
    {
        return refuse(inner, produce, rejection);
    }
    if let Some(waiting) = append(inner, produce.map(BatchesRef::Owned)) {
        finish_append(inner, waiting).await;
    }
}

/// Fails the requests that time out. Ends when none has a deadline.
async fn expire_when_due(inner: Rc<PartitionInner>) {
    while let Some(deadline) = inner.timer_deadline.get() {
        sleep_until(deadline).await;
        inner.expire();
        inner.timer_deadline.set(inner.earliest_deadline());
    }
    if let Some(this_task) = inner.task_handles.timer.take() {
        this_task.detach();
    }
}
