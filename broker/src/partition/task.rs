//! The task of one partition: appends in order on one side, answers on the other.
//!
//! Both sides run in the same task, so one wake-up serves both, and an append that waits for room
//! does not keep finished ones from being answered.

use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use corelog_protocol::{ErrorCode, Offset, Timestamp};
use futures_util::future::join;

use super::append_rules::Writer;
use super::batches::Batches;
use super::enlisting::admit;
use super::mailbox::{Origin, QueuedProduce};
use super::producers::{Held, judge};
use super::replica::{Appended, Retry};
use super::reply::ProduceReply;
use super::request::{Outcome, ProduceCommand, Produced, Refusal};
use super::rewriting::{Rewriting, rewritten};
use super::transaction_request::Marker;
use super::{PartitionAnswers, Shared, refuse_failed, send, wake_readers};
use crate::log::{AppendError, Producers};
use crate::runtime::{
    Alarm, Elapsed, Instant, Permit, beside, now, pend_once, timeout, unix_millis, yield_now,
};

/// Bytes appended before the task lets the others of its core run.
const BYTES_PER_TURN: usize = 1 << 20;

/// Answers kept allocated for the next round; a larger list is given back.
const KEPT_ANSWERS: usize = 64;

/// Wakes the partition's task: for a produce, for an earlier deadline, for its end.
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

pub(super) async fn run(shared: Rc<Shared>) {
    join(append_in_order(&shared), answer(&shared)).await;
    shared.finished.set();
}

/// Empties the mailbox, one append after the other. Ends when the partition is closing.
async fn append_in_order(shared: &Rc<Shared>) {
    let mut turn_bytes = 0;
    while let Some(produce) = next_produce(shared).await {
        shared.appending.set(produce.command.batches.len());
        match produce.origin {
            Origin::Marker(marker) => {
                append_marker(shared, &marker, produce.command, produce.reply).await;
            }
            _ => append(shared, produce).await,
        }
        turn_bytes += shared.appending.take();
        if turn_bytes >= BYTES_PER_TURN {
            turn_bytes = 0;
            yield_now().await;
        }
    }
    shared.appends_ended.set(true);
}

fn next_produce(shared: &Shared) -> impl Future<Output = Option<QueuedProduce>> + '_ {
    poll_fn(|context| {
        if let Some(produce) = shared.mailbox.pop() {
            return Poll::Ready(Some(produce));
        }
        if shared.closing.get() {
            return Poll::Ready(None);
        }
        shared.waker.register(context);
        Poll::Pending
    })
}

async fn append(shared: &Rc<Shared>, produce: QueuedProduce) {
    let command = &produce.command;
    let metrics = &shared.metrics;
    let writer = match produce.origin {
        Origin::Coordinator => Writer::Coordinator,
        _ => Writer::Client,
    };
    let time = Timestamp::new(unix_millis());
    let checked = if command.deadline <= now() {
        Err(not_appended_in_time())
    } else if let Some(failure) = shared.shard_log.failure() {
        Err(refuse_failed(&failure))
    } else {
        let replica = shared.replica.borrow();
        replica.check_append(command.leader_epoch, writer, &command.batches, time)
    };
    let checked = match checked {
        Ok(checked) => checked,
        Err(refusal) => return shared.refuse(produce.reply, refusal),
    };
    let is_transactional = checked.has_transactional;
    let admitted = match is_transactional {
        true => admit(shared, produce),
        false => Some(produce),
    };
    let Some(QueuedProduce { command, reply, .. }) = admitted else {
        return;
    };
    let held = if checked.has_sequences {
        let judge = |producers: &mut Producers| judge(producers, &command.batches);
        match shared.log.with_producers(judge) {
            Ok(held) => held,
            Err(refusal) => return shared.refuse(reply, refusal),
        }
    } else {
        Held::Nothing
    };
    let (mut batches, first) = match held {
        Held::Nothing => (command.batches, None),
        Held::First { held, rest_from } => {
            let rest = command.batches.into_bytes().slice(rest_from..);
            (rest.into(), Some(held))
        }
        Held::All(held) => return answer_retry(shared, &command, held, is_transactional, reply),
    };
    let _rewriting;
    if checked.rewriting != Rewriting::None {
        let received = batches.into_bytes();
        let rewritten = rewrite(shared, checked.rewriting, received, time, command.deadline);
        (_rewriting, batches) = match rewritten.await {
            Ok((permit, stored)) => (permit, Bytes::from(stored).into()),
            Err(refusal) => return shared.refuse(reply, refusal),
        };
    }
    let bytes = batches.len() as u64;
    let base_offset = shared.log.log_end_offset();
    let leader_epoch = shared.replica.borrow().leader_epoch();
    let appended = match (batches, checked.append_time) {
        (Batches::Berthed(berth), None) => shared.log.append_berth(berth, leader_epoch).await,
        (batches, time) => {
            let append = shared.log.append(&batches, base_offset, leader_epoch, time);
            append.await.map(drop)
        }
    };
    let end_offset = shared.log.log_end_offset();
    let produced = (end_offset > base_offset).then(|| Produced {
        base_offset,
        last_offset: Offset::new(end_offset.get() - 1),
        log_append_time: checked.append_time,
    });
    let appended = match (appended, produced) {
        (Ok(_), Some(produced)) => {
            let records = (end_offset.get() - base_offset.get()).unsigned_abs();
            metrics.produce_records.add(records);
            shared.traffic.produce_records.add(records);
            // The answer begins with what an earlier attempt brought into the log.
            let produced = match first {
                Some(first) => Produced {
                    last_offset: produced.last_offset,
                    ..first
                },
                None => produced,
            };
            Appended {
                produced,
                bytes,
                is_transactional,
            }
        }
        (Ok(_), None) => unreachable!("a checked produce holds records"),
        (Err(error), part) => {
            if let Some(produced) = part {
                let part = Appended {
                    produced,
                    bytes,
                    is_transactional,
                };
                shared.replica.borrow_mut().appended_in_part(part);
            }
            return shared.refuse(reply, refuse_append(&error));
        }
    };
    metrics.produce_bytes.add(bytes);
    shared.traffic.produce_bytes.add(bytes);
    let mut answers = PartitionAnswers::default();
    shared.replica.borrow_mut().appended(
        appended,
        command.acks,
        command.deadline,
        reply,
        &mut answers,
    );
    send(&mut answers);
}

/// Appends a marker if its transaction is open. No rule of the topic applies to it.
async fn append_marker(
    shared: &Shared,
    marker: &Marker,
    command: ProduceCommand<Batches>,
    reply: ProduceReply,
) {
    if let Some(failure) = shared.shard_log.failure() {
        return shared.refuse(reply, refuse_failed(&failure));
    }
    let mut answers = PartitionAnswers::default();
    if shared.marker_passes(marker) {
        let offset = shared.log.log_end_offset();
        let leader_epoch = shared.replica.borrow().leader_epoch();
        let append = shared
            .log
            .append(&command.batches, offset, leader_epoch, None);
        if let Err(error) = append.await {
            return shared.refuse(reply, refuse_append(&error));
        }
        let appended = Appended {
            produced: Produced {
                base_offset: offset,
                last_offset: offset,
                log_append_time: None,
            },
            bytes: command.batches.len() as u64,
            is_transactional: true,
        };
        let mut replica = shared.replica.borrow_mut();
        replica.appended(
            appended,
            command.acks,
            command.deadline,
            reply,
            &mut answers,
        );
    } else {
        let mut replica = shared.replica.borrow_mut();
        replica.marker_not_needed(command.deadline, reply, &mut answers);
    }
    send(&mut answers);
}

/// The batches as they are stored. One produce at a time is compressed anew, until it is appended: what comes out may
/// take much more memory than what came.
async fn rewrite(
    shared: &Shared,
    rewriting: Rewriting,
    batches: Bytes,
    time: Timestamp,
    deadline: Instant,
) -> Result<(Option<Permit>, Vec<u8>), Refusal> {
    if rewriting == Rewriting::Quick {
        let rules = shared.replica.borrow().rules().clone();
        let stored = rewritten(&rules, &batches, time, batches.len())?;
        return Ok((None, stored));
    }
    let left = deadline.duration_since(now());
    let permit = timeout(left, shared.shard_log.rewrites()).await;
    let permit = permit.map_err(|Elapsed| not_appended_in_time())?;
    let rules = shared.replica.borrow().rules().clone();
    let most = shared.shard_log.largest_append();
    let stored = beside(move || rewritten(&rules, &batches, time, most));
    let stored = stored.await.map_err(not_rewritten)??;
    // Whoever was told that it is late sends it again.
    match deadline <= now() {
        true => Err(not_appended_in_time()),
        false => Ok((Some(permit), stored)),
    }
}

/// Answers for batches that are in the log already, when they are as durable as a new one would
/// have to be.
fn answer_retry(
    shared: &Shared,
    command: &ProduceCommand<Batches>,
    held: Produced,
    is_transactional: bool,
    reply: ProduceReply,
) {
    shared.metrics.produce_retries.add(1);
    let mut answers = PartitionAnswers::default();
    if is_transactional {
        let mut replica = shared.replica.borrow_mut();
        replica.retried_in_transaction(held, command.deadline, reply, &mut answers);
    } else {
        let mut replica = shared.replica.borrow_mut();
        let durable_end = shared.log.end_offset_at(replica.durability());
        let retry = Retry {
            held,
            durable_end,
            acks: command.acks,
            deadline: command.deadline,
        };
        replica.retried(retry, reply, &mut answers);
    }
    send(&mut answers);
    // The answering side of the task minds the deadline.
    shared.waker.wake();
}

/// Answers produces and wakes fetches as the log gets on, and when their time is over. Ends when
/// the partition is closing and nobody waits for an append any more.
async fn answer(shared: &Shared) {
    let mut answers = PartitionAnswers::default();
    let mut alarm = Alarm::default();
    // A failed log gets no further; asking it for changes would return at once for ever.
    let mut failed = false;
    loop {
        let event = {
            let mut changed = pin!(shared.log.changed());
            poll_fn(|context| {
                if !failed && changed.as_mut().poll(context).is_ready() {
                    return Poll::Ready(Event::LogChanged);
                }
                if alarm
                    .poll_until(context, shared.earliest_deadline())
                    .is_ready()
                {
                    return Poll::Ready(Event::DeadlineReached);
                }
                if shared.may_end() {
                    return Poll::Ready(Event::Closed);
                }
                shared.waker.register(context);
                Poll::Pending
            })
            .await
        };
        match event {
            Event::LogChanged => {
                failed = shared.shard_log.failure().is_some();
                shared.advance_with(&mut answers);
                if !answers.fetches.is_empty() && !answers.produces.is_empty() {
                    // Records go out before their acknowledgements, and have one task more on their way.
                    wake_readers(&mut answers);
                    pend_once().await;
                }
                send(&mut answers);
            }
            Event::DeadlineReached => shared.expire(&mut answers),
            Event::Closed => return,
        }
        if answers.produces.capacity() > KEPT_ANSWERS {
            answers = PartitionAnswers::default();
        }
    }
}

enum Event {
    LogChanged,
    DeadlineReached,
    Closed,
}

impl Shared {
    pub(super) fn refuse(&self, reply: ProduceReply, refusal: Refusal) {
        let marks = self.replica.borrow().marks();
        reply.send(Outcome::refused(refusal, Some(marks)));
    }

    fn earliest_deadline(&self) -> Option<Instant> {
        let waiting = self.replica.borrow().earliest_deadline();
        match (waiting, self.mailbox.earliest_deadline()) {
            (Some(a), Some(b)) => Some(a.min(b)),
            (deadline, None) | (None, deadline) => deadline,
        }
    }

    fn expire(&self, answers: &mut PartitionAnswers) {
        let now = now();
        let marks = {
            let mut replica = self.replica.borrow_mut();
            replica.expire(now, answers);
            replica.marks()
        };
        send(answers);
        for produce in self.mailbox.take_expired(now) {
            produce
                .reply
                .send(Outcome::refused(not_appended_in_time(), Some(marks)));
        }
    }

    fn may_end(&self) -> bool {
        self.appends_ended.get() && !self.replica.borrow().has_waiting_produces()
    }
}

fn not_appended_in_time() -> Refusal {
    Refusal::new(
        ErrorCode::RequestTimedOut,
        "the records were not appended: those before them, or the coordinator of their \
         transaction, took until the deadline",
    )
}

fn not_rewritten(error: io::Error) -> Refusal {
    let reason = format!("nothing can be compressed for the topic's compression.type: {error}");
    // No thread could be started, which passes: producers try again.
    Refusal::new(ErrorCode::KafkaStorageError, reason)
}

fn refuse_append(error: &AppendError) -> Refusal {
    let code = match error {
        AppendError::TooLarge { .. } => ErrorCode::RecordListTooLarge,
        AppendError::Stopped(_) | AppendError::DiskFull { .. } => ErrorCode::KafkaStorageError,
        AppendError::Malformed(_) => ErrorCode::CorruptMessage,
        AppendError::Deleted => ErrorCode::UnknownTopicOrPartition,
    };
    Refusal::new(code, error.to_string())
}
