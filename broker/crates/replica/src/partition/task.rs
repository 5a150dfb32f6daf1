//! The partition's task: one loop appends in order, and another completes pending requests.
//!
//! Both loops run in the same task, so one wake-up serves both, and a blocked append does not delay
//! the responses to earlier ones.

use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use corelog_runtime::{Alarm, Instant, now, yield_now, yield_to_ready_tasks};
use corelog_types::ApiError;
use futures_util::future::join;

use super::appending::{append, append_marker, not_appended_in_time};
use super::following::run_follower_command;
use super::mailbox::{Origin, QueuedFollowerCommand, QueuedProduce};
use super::reply::ProduceReply;
use super::request::Outcome;
use super::{PartitionCompletions, PartitionInner, send_completions};

/// Bytes appended before yielding to the shard's other tasks.
const YIELD_BYTES: usize = 1 << 20;

/// Capacity of the completion list to retain; a larger list is freed.
const RETAINED_COMPLETIONS: usize = 64;

/// Wakes the partition's task for new work, an earlier deadline, or shutdown.
#[derive(Default)]
pub(super) struct TaskWaker(RefCell<Option<Waker>>);

impl TaskWaker {
    pub(super) fn wake(&self) {
        let waker = self.0.borrow_mut().take();
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    fn register(&self, context: &Context<'_>) {
        let mut waker = self.0.borrow_mut();
        match &mut *waker {
            Some(waker) => waker.clone_from(context.waker()),
            None => *waker = Some(context.waker().clone()),
        }
    }
}

pub(super) async fn run(inner: Rc<PartitionInner>) {
    join(append_in_order(&inner), complete_delayed_operations(&inner)).await;
    inner.finished.set();
}

/// Empties the mailbox, one append after the other. Ends when the partition is closing.
async fn append_in_order(inner: &Rc<PartitionInner>) {
    let mut bytes_since_yield = 0;
    while let Some(work) = next_work(inner).await {
        inner.is_writing.set(true);
        match work {
            Work::Produce(produce) => {
                inner.appending_bytes.set(produce.command.batches.len());
                match produce.origin {
                    Origin::Marker(marker) => {
                        append_marker(inner, &marker, produce.command, produce.reply).await;
                    }
                    _ => append(inner, produce).await,
                }
                // Notify now, so that replication starts before the local fsync.
                inner.change_notifier.notify_waiters();
            }
            // Boxed, so that this future does not enlarge every partition's task.
            Work::FollowerCommand(command) => Box::pin(run_follower_command(inner, *command)).await,
        }
        inner.is_writing.set(false);
        if inner.epoch_start_pending.get() {
            inner.begin_epoch();
        }
        bytes_since_yield += inner.appending_bytes.take();
        if bytes_since_yield >= YIELD_BYTES {
            bytes_since_yield = 0;
            yield_now().await;
        }
    }
    inner.appends_ended.set(true);
}

/// An operation that modifies the log.
enum Work {
    Produce(QueuedProduce),
    FollowerCommand(Box<QueuedFollowerCommand>),
}

fn next_work(inner: &PartitionInner) -> impl Future<Output = Option<Work>> + '_ {
    poll_fn(|context| {
        if inner.produce_pauses.get() == 0
            && !inner.replica.borrow().waits_for_followers()
            && let Some(produce) = inner.mailbox.pop()
        {
            return Poll::Ready(Some(Work::Produce(produce)));
        }
        if let Some(command) = inner.mailbox.pop_follower_command() {
            return Poll::Ready(Some(Work::FollowerCommand(Box::new(command))));
        }
        if inner.closing.get() {
            return Poll::Ready(None);
        }
        inner.waker.register(context);
        Poll::Pending
    })
}

/// Completes produces and wakes fetches as the log advances or they time out. Ends when the
/// partition is closing and no produce is pending.
async fn complete_delayed_operations(inner: &PartitionInner) {
    let mut completions = PartitionCompletions::default();
    let mut alarm = Alarm::default();
    // On a failed log `changed` is always ready, so polling it would spin.
    let mut failed = false;
    loop {
        let event = {
            let mut changed = pin!(inner.log.changed());
            poll_fn(|context| {
                if !failed && changed.as_mut().poll(context).is_ready() {
                    return Poll::Ready(Event::LogChanged);
                }
                if alarm
                    .poll_until(context, inner.earliest_deadline())
                    .is_ready()
                {
                    return Poll::Ready(Event::DeadlineReached);
                }
                if inner.can_task_exit() {
                    return Poll::Ready(Event::Closed);
                }
                inner.waker.register(context);
                Poll::Pending
            })
            .await
        };
        match event {
            Event::LogChanged => {
                failed = inner.shard_log.failure().is_some();
                let has_woken_fetch = inner.advance_with(&mut completions);
                if has_woken_fetch && !completions.produces.is_empty() {
                    // Send records to consumers before the acknowledgements. Fetches need one more
                    // task hop, hence the yield.
                    yield_to_ready_tasks().await;
                }
                send_completions(&mut completions);
            }
            Event::DeadlineReached => inner.expire(&mut completions),
            Event::Closed => return,
        }
        if completions.produces.capacity() > RETAINED_COMPLETIONS {
            completions = PartitionCompletions::default();
        }
    }
}

enum Event {
    LogChanged,
    DeadlineReached,
    Closed,
}

impl PartitionInner {
    pub(super) fn reject(&self, reply: ProduceReply, rejection: ApiError) {
        reply.send(self.rejected(rejection));
    }

    fn earliest_deadline(&self) -> Option<Instant> {
        let waiting = self.replica.borrow().earliest_deadline();
        match (waiting, self.mailbox.earliest_deadline()) {
            (Some(a), Some(b)) => Some(a.min(b)),
            (deadline, None) | (None, deadline) => deadline,
        }
    }

    fn expire(&self, completions: &mut PartitionCompletions) {
        let now = now();
        let offsets = {
            let mut replica = self.replica.borrow_mut();
            replica.expire(now, completions);
            replica.offsets()
        };
        send_completions(completions);
        for produce in self.mailbox.take_expired(now) {
            produce
                .reply
                .send(Outcome::rejected(not_appended_in_time(), Some(offsets)));
        }
    }

    fn can_task_exit(&self) -> bool {
        self.appends_ended.get() && !self.replica.borrow().has_waiting_produces()
    }
}
