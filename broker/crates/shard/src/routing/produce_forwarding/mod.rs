//! Forwards acks=0 produces to their partition's leader on another broker.
//!
//! Such a producer gets no error, so it learns of a new leader late and never resends. The shard
//! that the partition maps to queues its produces, even without a replica, and a task sends them with
//! one call at a time, which keeps their order. A produce is sent again only if it was certainly not
//! appended. The receiver never forwards it further, so it cannot circle.
//!
//! The listener has checked access and charged quotas. The leader validates the batches.

mod calls;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use corelog_peer::LinkError;
use corelog_protocol::{ErrorCode, RouteHint};
use corelog_replica::partition::{
    Origin, Outcome, Partition, ProduceCommand, ProduceProtocol, ProduceTicket, not_leader,
};
use corelog_runtime::{Instant, Notify, now, sleep, spawn_unboxed};
use corelog_telemetry::metrics::Counter;
use corelog_types::{ApiError, TopicPartition};

pub(crate) use self::calls::ForwardProduces;
use self::calls::{ForwardedBatches, NOT_APPENDED, not_appended};
use crate::canary::{Canary, is_planted};
use crate::state::ShardState;

/// How long a produce may wait for a broker to take the leadership, and then for its response.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(30);
/// How long it waits for a leader that cannot be reached. It may hold up its connection meanwhile.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(5);
const INITIAL_BACKOFF: Duration = Duration::from_millis(2);
const MAX_BACKOFF: Duration = Duration::from_millis(100);
/// A call takes no further produce beyond this size.
const CALL_BYTES: usize = 1 << 20;
/// With this much queued on the shard, a connection that adds more stops reading.
const FULL_BYTES: usize = 4 << 20;

#[derive(Default)]
pub(crate) struct ProduceForwarding {
    /// A partition has an entry while its task runs.
    queues: RefCell<BTreeMap<TopicPartition, VecDeque<QueuedForward>>>,
    /// The size of the produces that are queued or in a call.
    bytes: Cell<usize>,
    /// New produces beyond this fail. Backpressure alone would not limit those of closed connections.
    pub(crate) max_bytes: Cell<usize>,
    capacity_freed: Notify,
    pub(crate) forwarded: Counter,
    pub(crate) failed: Counter,
}

struct QueuedForward {
    command: ProduceCommand,
    protocol: ProduceProtocol,
    ticket: ProduceTicket,
    queued_at: Instant,
}

impl QueuedForward {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.command.batches.len()
    }
}

impl ProduceForwarding {
    pub(crate) fn is_full(&self) -> bool {
        self.bytes.get() >= FULL_BYTES
    }

    #[inline]
    pub(crate) fn has_queue(&self, id: TopicPartition) -> bool {
        self.queues.borrow().contains_key(&id)
    }

    pub(crate) async fn wait_for_capacity(&self) {
        while self.is_full() {
            self.capacity_freed.notified().await;
        }
    }

    /// Takes the produces for one call. If there are none, the partition's task must end.
    fn take_next(&self, id: TopicPartition) -> Option<Vec<QueuedForward>> {
        let mut queues = self.queues.borrow_mut();
        let (queue, mut taken, mut bytes) = (queues.get_mut(&id)?, Vec::new(), 0);
        while bytes < CALL_BYTES
            && let Some(produce) = queue.pop_front()
        {
            bytes += produce.bytes();
            taken.push(produce);
        }
        if taken.is_empty() {
            queues.remove(&id);
            return None;
        }
        Some(taken)
    }

    fn release(&self, produce: &QueuedForward) {
        self.bytes.set(self.bytes.get() - produce.bytes());
        if !self.is_full() {
            self.capacity_freed.notify_waiters();
        }
    }

    fn fail(&self, produce: QueuedForward, rejection: ApiError) {
        let (partition, reason) = (produce.command.topic_partition, &rejection.message);
        tracing::debug!(%partition, %reason, "a produce with acks=0 was not forwarded");
        self.failed.increment();
        self.release(&produce);
        produce.ticket.reject(rejection);
    }

    /// Fails the produces that have waited for `limit`, and leaves the others.
    fn expire(&self, produces: &mut Vec<QueuedForward>, limit: Duration, rejection: &ApiError) {
        for produce in produces.extract_if(.., |it| it.queued_at.elapsed() >= limit) {
            self.fail(produce, rejection.clone());
        }
    }
}

impl ShardState {
    /// Whether an acks=0 produce goes to [`Self::forward_produce`]. `id` must map to this shard, and
    /// `open` is its replica here.
    #[inline]
    pub(crate) fn must_forward(&self, id: TopicPartition, open: Option<&Partition>) -> bool {
        // Even if this broker leads again, nothing may overtake the queue.
        self.produce_forwarding.has_queue(id)
            || open.is_none_or(|it| it.epoch_if_leader().is_none()) && self.is_led_elsewhere(id)
    }

    #[cold]
    fn is_led_elsewhere(&self, id: TopicPartition) -> bool {
        let leader = self.leader_of(&self.latest_image(), id);
        leader.is_some_and(|it| it.broker != self.broker_id())
            && !is_planted(Canary::AcksZeroNotForwarded)
    }

    /// Queues an acks=0 produce. If another broker appends it, its outcome has that broker as its hint.
    #[cold]
    pub(crate) fn forward_produce(
        self: &Rc<Self>,
        command: ProduceCommand,
        protocol: ProduceProtocol,
        ticket: ProduceTicket,
    ) {
        let forwarding = &self.produce_forwarding;
        if forwarding.bytes.get() >= forwarding.max_bytes.get() {
            forwarding.failed.increment();
            return ticket.reject(not_forwarded("too many are waiting (shard.memory.bytes)"));
        }
        self.enqueue_forward(command, protocol, ticket);
    }

    fn enqueue_forward(
        self: &Rc<Self>,
        command: ProduceCommand,
        protocol: ProduceProtocol,
        ticket: ProduceTicket,
    ) {
        let (forwarding, id) = (&self.produce_forwarding, command.topic_partition);
        let produce = QueuedForward {
            command,
            protocol,
            ticket,
            queued_at: now(),
        };
        forwarding.bytes.update(|it| it + produce.bytes());
        let mut queues = forwarding.queues.borrow_mut();
        let has_task = queues.contains_key(&id);
        queues.entry(id).or_default().push_back(produce);
        drop(queues);
        if !has_task {
            spawn_unboxed(forward_in_order(Rc::clone(self), id)).detach();
        }
    }

    /// Takes over the acks=0 produces in the mailbox of a leader whose epoch is about to end. They
    /// are in memory already, so no limit applies.
    pub(crate) fn forward_waiting_produces(self: &Rc<Self>, partition: &Partition) {
        partition.take_acks_zero(|command, origin, protocol, ticket| match origin {
            Origin::Forwarded => ticket.reject(not_appended()),
            _ => self.enqueue_forward(command, protocol, ticket),
        });
    }

    /// Makes one call, and leaves in `produces` those that are to be sent again.
    async fn send_produces(
        &self,
        leader: RouteHint,
        partition: TopicPartition,
        produces: &mut Vec<QueuedForward>,
    ) {
        let forwarding = &self.produce_forwarding;
        let to_wire =
            |it: &QueuedForward| ForwardedBatches::new(it.command.batches.clone(), it.protocol);
        let call = ForwardProduces {
            partition,
            produces: produces.iter().map(to_wire).collect(),
        };
        let mut results = match self.call(leader, &call, FORWARD_TIMEOUT).await {
            Ok(results) => results.into_iter(),
            Err(error) => {
                let limit = match error {
                    LinkError::Refused(_) | LinkError::NotSent(_) => UNREACHABLE_TIMEOUT,
                    // The leader is of an older version, or may have appended them.
                    LinkError::Rejected(_) | LinkError::Closed(_) | LinkError::TimedOut => {
                        Duration::ZERO
                    }
                };
                let why = format!("the call to broker {} failed: {error}", leader.broker);
                return forwarding.expire(produces, limit, &not_forwarded(&why));
            }
        };
        for produce in std::mem::take(produces) {
            match results.next().map(|it| it.map_err(ApiError::from)) {
                Some(Ok(appended)) => {
                    forwarding.forwarded.increment();
                    forwarding.release(&produce);
                    produce.ticket.complete(Outcome {
                        result: Ok(appended.into()),
                        marks: None,
                        hint: Some(leader),
                    });
                }
                Some(Err(rejection)) if rejection.code == NOT_APPENDED => produces.push(produce),
                Some(Err(rejection)) => forwarding.fail(produce, rejection),
                None => forwarding.fail(produce, not_forwarded("its response omits them")),
            }
        }
    }
}

/// Empties a partition's queue, towards whichever broker leads at each attempt.
async fn forward_in_order(shard: Rc<ShardState>, id: TopicPartition) {
    let forwarding = &shard.produce_forwarding;
    let timed_out = not_forwarded("no leader has accepted them in time");
    while let Some(mut produces) = forwarding.take_next(id) {
        let mut backoff = INITIAL_BACKOFF;
        loop {
            forwarding.expire(&mut produces, FORWARD_TIMEOUT, &timed_out);
            if let Some((partition, _)) = shard.replicas.led(id) {
                for produce in produces.drain(..) {
                    forwarding.release(&produce);
                    let (command, protocol) = (produce.command.map(Into::into), produce.protocol);
                    partition.submit(command, Origin::Client, protocol, produce.ticket, false);
                }
            }
            let leader = shard.leader_of(&shard.latest_image(), id);
            match leader {
                None => forwarding.expire(&mut produces, Duration::ZERO, &not_leader(None)),
                Some(leader) if leader.broker != shard.broker_id() && !produces.is_empty() => {
                    shard.send_produces(leader, id, &mut produces).await;
                }
                Some(_) => {}
            }
            if produces.is_empty() {
                break;
            }
            sleep(backoff).await;
            backoff = MAX_BACKOFF.min(backoff * 2);
        }
    }
}

fn not_forwarded(why: &str) -> ApiError {
    let message = format!(
        "this broker does not lead the partition, and could not forward the records to its leader: {why}"
    );
    ApiError::new(ErrorCode::NotLeaderOrFollower, message)
}
