//! Routes the partitions of a produce request, and executes the parts that other shards forward.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::{Acks, ErrorCode};
use corelog_replica::partition::{
    BatchesRef, ProduceCommand, ProduceOutcome, ProduceOutcomes, ProduceProtocol, ProduceTicket,
    Produced, SubmittedProduce,
};
use corelog_runtime::remote::ReplySender;
use corelog_runtime::{TurnHook, spawn_unboxed, timeout};
use corelog_types::{ApiError, TopicPartition, TransactionalProducer};
use futures_util::future::{join, join_all};

use crate::canary::{Canary, is_planted};
use crate::routing::backpressure::Backpressure;
use crate::routing::router::{PartitionLocation, Router, not_leader_outcome};
use crate::routing::split_request::{ForwardedPart, SentPart, SplitRequest};
use crate::shard_moves::HeldProduce;
use crate::state::ShardState;
use crate::threads::message::ShardMessage;
use crate::threads::serve::local_partition;

/// After this long, a request's other parts are awaited too. Their replies free forwarder slots,
/// which a stalled partition must not keep from the producers of other shards.
const SLOW_PART: Duration = Duration::from_millis(20);

/// A request appends this much as it is routed. The partitions' writers append the rest, so that other
/// tasks get their turn.
pub(crate) const APPENDED_AT_ONCE: usize = 1 << 20;

/// A produce request that is being routed: see [`Router::route_produce`].
pub struct ProduceRouting<'a> {
    router: &'a Router,
    protocol: ProduceProtocol,
    txn_producer: Option<TransactionalProducer>,
    on_backpressure: &'a dyn Fn(Backpressure),
    others: SplitRequest<ProduceCommand, ProduceTicket>,
    local_bytes: usize,
}

impl Router {
    /// Routes the partitions that `request` submits. Offsets are assigned in call order, which is
    /// fixed when this returns. `txn_producer` is set if the request has a transactional id.
    ///
    /// `on_backpressure` is called for each mailbox or forwarder that is full. The connection must
    /// then read no further request until [`Backpressure::wait_for_capacity`] resolves. This pushes
    /// back on the producer and bounds the memory of queued requests.
    #[inline]
    pub fn route_produce<T>(
        &self,
        protocol: ProduceProtocol,
        txn_producer: Option<TransactionalProducer>,
        on_backpressure: impl Fn(Backpressure),
        request: impl FnOnce(&mut ProduceRouting<'_>) -> T,
    ) -> T {
        let mut routing = ProduceRouting {
            router: self,
            protocol,
            txn_producer,
            on_backpressure: &on_backpressure,
            others: SplitRequest::new(),
            local_bytes: 0,
        };
        let enqueued = request(&mut routing);
        if !routing.others.is_empty() {
            routing.forward();
        }
        enqueued
    }

    /// A request for one partition, from a caller that bounds its own requests in flight.
    pub fn produce(
        &self,
        command: ProduceCommand,
        txn_producer: Option<TransactionalProducer>,
    ) -> SubmittedProduce {
        SubmittedProduce::of(|ticket| {
            self.route_produce(ProduceProtocol::Native, txn_producer, drop, |it| {
                it.submit(command.map(Into::into), ticket);
            });
        })
    }
}

impl ProduceRouting<'_> {
    /// Has the CPU load the state of the `next` partition while it appends to the one before.
    pub fn prefetch(&self, next: TopicPartition) {
        self.router.shard.replicas.prefetch(next);
    }

    #[inline]
    pub fn submit(&mut self, command: ProduceCommand<BatchesRef<'_>>, ticket: ProduceTicket) {
        let (shard, id) = (&self.router.shard, command.topic_partition);
        if shard.coordinators.owns_topic(id.topic_id) {
            return ticket.reject(internal_topic());
        }
        if shard.moves.held.contains(id) && !is_planted(Canary::ProducesNotHeld) {
            return self.hold(command, ticket);
        }
        let mut location = self.router.find(id);
        if command.acks == Acks::None {
            let (owner, open) = match &location {
                PartitionLocation::Local(partition) => (shard.id(), Some(&**partition)),
                PartitionLocation::OtherShard(owner) => (*owner, None),
                _ => (shard.owner_of(id), None),
            };
            if owner == shard.id() {
                if shard.must_forward(id, open) {
                    return self.forward_to_leader(command, ticket);
                }
            } else if matches!(location, PartitionLocation::NotLeader(Some(_))) {
                // It must follow the earlier produces, which may still wait on that shard.
                location = PartitionLocation::OtherShard(owner);
            }
        }
        match location {
            PartitionLocation::Local(partition) => {
                let origin = shard.coordinators.origin(self.txn_producer.clone());
                if self.local_bytes > 0 {
                    // It arrives while the batches are validated.
                    partition.prefetch_append();
                }
                self.local_bytes += command.batches.len();
                let may_append = self.local_bytes <= APPENDED_AT_ONCE;
                partition.submit(command, origin, self.protocol, ticket, may_append);
                if let Some(mailbox) = partition.backpressure() {
                    (self.on_backpressure)(Backpressure::of_mailbox(mailbox));
                }
            }
            PartitionLocation::OtherShard(owner) => {
                shard.metrics.mesh_hops.increment();
                let command = command.map(|batches| batches.into_owned().into_bytes());
                self.others.push(owner, command, ticket);
            }
            PartitionLocation::NotLeader(leader) => ticket.complete(not_leader_outcome(leader)),
            PartitionLocation::Unavailable(rejection) => ticket.reject(rejection),
        }
    }

    #[cold]
    fn forward_to_leader(&self, command: ProduceCommand<BatchesRef<'_>>, ticket: ProduceTicket) {
        let shard = &self.router.shard;
        let command = command.map(|batches| batches.into_owned().into_bytes());
        shard.forward_produce(command, self.protocol, ticket);
        if shard.produce_forwarding.is_full() {
            (self.on_backpressure)(Backpressure::of_produce_forwarding(Rc::clone(shard)));
        }
    }

    #[cold]
    fn hold(&self, command: ProduceCommand<BatchesRef<'_>>, ticket: ProduceTicket) {
        let shard = &self.router.shard;
        let produce = HeldProduce {
            command: command.map(|batches| batches.into_owned().into_bytes()),
            protocol: self.protocol,
            txn_producer: self.txn_producer.clone(),
            ticket,
        };
        let held = &shard.moves.held;
        held.push(produce, shard.produce_forwarding.max_bytes.get());
        if held.is_full() {
            (self.on_backpressure)(Backpressure::of_held_produces(Rc::clone(shard)));
        }
    }

    fn forward(self) {
        let mut sent = Vec::new();
        for (owner, part) in self.others.into_parts() {
            let forwarder = self.router.shard.mesh.forwarders().request(owner);
            let txn_producer = self.txn_producer.clone();
            let message = |part| ShardMessage::Produce {
                part,
                protocol: self.protocol,
                txn_producer,
            };
            sent.push(part.send(forwarder, self.router.hint(owner), message));
            if forwarder.is_full() {
                (self.on_backpressure)(Backpressure::of_forwarder(Rc::clone(forwarder)));
            }
        }
        // A task, so that a client that does not read its responses holds no forwarder slots.
        spawn_unboxed(async move {
            let complete = async |part: SentPart<ProduceTicket, Produced>| {
                for (ticket, outcome) in part.outcomes().await {
                    ticket.complete(outcome);
                }
            };
            // Only an awaited reply wakes this shard, and the last part tends to finish last.
            while let Some(part) = sent.pop() {
                let mut last = pin!(complete(part));
                if sent.is_empty() {
                    last.await;
                } else if timeout(SLOW_PART, last.as_mut()).await.is_err() {
                    join(last, join_all(sent.drain(..).map(&complete))).await;
                }
            }
        })
        .detach();
    }
}

pub(crate) fn internal_topic() -> ApiError {
    ApiError::new(
        ErrorCode::InvalidTopicException,
        "clients cannot produce to an internal topic",
    )
}

/// Submits the produces before it returns, and replies once each has completed or timed out. Returns
/// their size.
pub(crate) fn serve_produce(
    shard: &Rc<ShardState>,
    ForwardedPart { commands, reply }: ForwardedPart<ProduceCommand, Produced>,
    protocol: ProduceProtocol,
    txn_producer: Option<&TransactionalProducer>,
) -> usize {
    let (outcomes, mut bytes) = (Rc::<ProduceOutcomes>::default(), 0);
    let mut commands = commands.into_iter();
    while let Some(command) = commands.next() {
        if let Some(next) = commands.as_slice().first() {
            shard.replicas.prefetch(next.topic_partition);
        }
        let id = command.topic_partition;
        let partition = local_partition(shard, id);
        if command.acks == Acks::None && shard.must_forward(id, partition.as_deref().ok()) {
            shard.forward_produce(command, protocol, outcomes.ticket());
            continue;
        }
        match partition {
            Ok(partition) => {
                let origin = shard.coordinators.origin(txn_producer.cloned());
                bytes += command.batches.len();
                let (command, may_append) = (command.map(Into::into), bytes <= APPENDED_AT_ONCE);
                partition.submit(command, origin, protocol, outcomes.ticket(), may_append);
            }
            Err(rejection) => outcomes.ticket().reject(rejection),
        }
    }
    outcomes.on_complete(Rc::new(ForwardedReply {
        outcomes: Rc::clone(&outcomes),
        reply: Cell::new(Some(reply)),
        is_scheduled: Cell::new(false),
    }));
    bytes
}

/// Returns a part's outcomes to the shard that forwarded it.
struct ForwardedReply {
    outcomes: Rc<ProduceOutcomes>,
    reply: Cell<Option<ReplySender<Vec<ProduceOutcome>>>>,
    is_scheduled: Cell<bool>,
}

impl TurnHook for ForwardedReply {
    fn is_scheduled(&self) -> &Cell<bool> {
        &self.is_scheduled
    }

    fn run(self: Rc<Self>) {
        let outcomes = (0..self.outcomes.slots()).map(|slot| self.outcomes.take(slot));
        if let Some(reply) = self.reply.take() {
            // The other shard may have stopped.
            let _ = reply.send(outcomes.collect());
        }
    }
}
