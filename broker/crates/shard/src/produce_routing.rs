//! Routes the partitions of a produce request, and executes the parts that other shards forward.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::ErrorCode;
use corelog_replica::partition::{
    Batches, ProduceCommand, ProduceOutcome, ProduceProtocol, Produced,
};
use corelog_runtime::{oneshot, spawn, timeout};
use corelog_types::{ApiError, TransactionalProducer};
use futures_util::future::{join, join_all};

use super::message::ShardMessage;
use super::pending_produce::{Backpressure, PendingProduce};
use super::router::{PartitionLocation, Router, not_leader_outcome};
use super::serve::local_partition;
use super::split_request::{ForwardedPart, SentPart, SplitRequest};
use super::state::ShardState;

/// After this long, a request's other parts are awaited too. Their replies free forwarder slots,
/// which a stalled partition must not keep from the producers of other shards.
const SLOW_PART: Duration = Duration::from_millis(20);

/// A produce request that is being routed: see [`Router::route_produce`].
pub struct ProduceRouting<'a> {
    router: &'a Router,
    protocol: ProduceProtocol,
    txn_producer: Option<TransactionalProducer>,
    on_backpressure: &'a dyn Fn(Backpressure),
    others: SplitRequest<ProduceCommand, oneshot::Sender<ProduceOutcome>>,
}

impl Router {
    /// Routes the partitions that `request` enqueues. Offsets are assigned in call order, which is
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
    ) -> PendingProduce {
        self.route_produce(ProduceProtocol::Native, txn_producer, drop, |it| {
            it.enqueue(command.map(Into::into))
        })
    }
}

impl ProduceRouting<'_> {
    pub fn enqueue(&mut self, command: ProduceCommand<Batches>) -> PendingProduce {
        let (shard, id) = (&self.router.shard, command.topic_partition);
        if shard.coordinators.owns_topic(id.topic_id) {
            return PendingProduce::rejected(ApiError::new(
                ErrorCode::InvalidTopicException,
                "clients cannot produce to an internal topic",
            ));
        }
        match self.router.find(id) {
            PartitionLocation::Local(partition) => {
                let origin = shard.coordinators.origin(self.txn_producer.clone());
                let produce = partition.produce_batches(command, origin, self.protocol);
                if let Some(mailbox) = produce.backpressure() {
                    (self.on_backpressure)(Backpressure::of_mailbox(mailbox));
                }
                PendingProduce::local(produce)
            }
            PartitionLocation::OtherShard(owner) => {
                shard.metrics.mesh_hops.increment();
                let (reply, response) = oneshot::channel();
                self.others
                    .push(owner, command.map(Batches::into_bytes), reply);
                PendingProduce::forwarded(response)
            }
            PartitionLocation::NotLeader(leader) => {
                PendingProduce::completed(not_leader_outcome(leader))
            }
            PartitionLocation::Unavailable(rejection) => PendingProduce::rejected(rejection),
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
        spawn(async move {
            let complete = async |part: SentPart<oneshot::Sender<ProduceOutcome>, Produced>| {
                for (reply, outcome) in part.outcomes().await {
                    let _ = reply.send(outcome);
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

/// Enqueues the produces before it returns, and replies once each has completed or timed out.
pub(super) fn serve_produce(
    shard: &ShardState,
    ForwardedPart { commands, reply }: ForwardedPart<ProduceCommand, Produced>,
    protocol: ProduceProtocol,
    txn_producer: Option<&TransactionalProducer>,
) {
    let enqueue = |command: ProduceCommand| match local_partition(shard, command.topic_partition) {
        Ok(partition) => {
            let origin = shard.coordinators.origin(txn_producer.cloned());
            PendingProduce::local(partition.produce_batches(
                command.map(Into::into),
                origin,
                protocol,
            ))
        }
        Err(rejection) => PendingProduce::rejected(rejection),
    };
    let pending: Vec<_> = commands.into_iter().map(enqueue).collect();
    spawn(async move {
        let mut outcomes = Vec::with_capacity(pending.len());
        for produce in pending {
            outcomes.push(produce.await);
        }
        let _ = reply.send(outcomes);
    })
    .detach();
}
