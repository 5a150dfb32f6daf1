//! The task of one (broker, shard), and its list of ready partitions. The task connects when a
//! partition is ready, and runs a [`Sender`] until that connection closes.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use corelog_protocol::native::{ProducePartition, ProduceRequest};
use corelog_protocol::{Acks, TopicId};
use tracing::debug;

use super::accumulator::Accumulator;
use super::sender::Sender;
use super::settle::deny_queued;
use super::shared::Shared;
use crate::cluster::Node;
use crate::connection::Connection;
use crate::error::ConnectionError;

/// The value of `wait_ticks` at which a node counts as unresponsive.
const UNRESPONSIVE_TICKS: u32 = 3;

/// The ready list of one node: its partitions that have batches to send.
pub(super) struct NodeQueue {
    pub(super) node: Node,
    acks: Acks,
    ready: Mutex<ReadyList>,
    /// 0 when idle. While waiting for a response or connection, 1 plus the timer sweeps since the
    /// last progress.
    wait_ticks: AtomicU32,
    /// The connection that the task is using.
    connection: Mutex<Option<Connection>>,
}

#[derive(Default)]
pub(super) struct ReadyList {
    pub(super) partitions: VecDeque<Arc<Accumulator>>,
    /// Set while the task waits for a partition.
    waker: Option<Waker>,
}

impl NodeQueue {
    pub(super) fn new(node: Node, acks: Acks) -> Self {
        Self {
            node,
            acks,
            ready: Mutex::default(),
            wait_ticks: AtomicU32::new(0),
            connection: Mutex::new(None),
        }
    }

    /// Adds a partition to the ready list. The caller must have called `claim_listing`.
    pub(super) fn push(&self, accumulator: Arc<Accumulator>) {
        let mut ready = self.ready();
        ready.partitions.push_back(accumulator);
        let waker = ready.waker.take();
        drop(ready);
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// The length of the ready list, once it is not empty.
    #[inline]
    pub(super) fn poll_ready(&self, context: &Context<'_>) -> Poll<usize> {
        let mut ready = self.ready();
        if !ready.partitions.is_empty() {
            return Poll::Ready(ready.partitions.len());
        }
        // Only the node's task calls this, so a waker that is set is current.
        ready.waker.get_or_insert_with(|| context.waker().clone());
        Poll::Pending
    }

    /// Whether batches sent to `other` could overtake the completed ones of this node. With `acks=0`,
    /// a batch is complete while it may still be in the socket.
    pub(super) fn may_be_overtaken_by(&self, other: &Self) -> bool {
        self.acks == Acks::None && self.node.broker == other.node.broker
    }

    /// Waits until the partition has received what was sent to it here, and then resumes it. A
    /// produce without batches takes the same way, and its rejection is the confirmation.
    pub(super) async fn confirm_arrival(
        self: Arc<Self>,
        accumulator: Arc<Accumulator>,
        topic_id: TopicId,
        shared: Arc<Shared>,
    ) {
        let timeout = shared.settings.connection.request_timeout;
        let request = ProduceRequest {
            acks: Acks::Leader,
            timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
            transactional_id: None,
            partitions: &[ProducePartition {
                topic_id,
                partition: accumulator.partition().partition,
                leader_epoch: None,
                length: 0,
            }],
        };
        let connection = self.connection().clone();
        if let Some(Ok(pending)) = connection.map(|it| it.send(&request))
            && let Err(error) = pending.wait().await
        {
            debug!(node = %self.node, %error, "a partition's former shard does not respond");
        }
        accumulator.leave_former_shard();
        shared.list(&accumulator);
    }

    /// Fails the in-flight requests, because the broker is no longer live.
    pub(super) fn abandon(&self) {
        self.connection().iter().for_each(Connection::abandon);
    }

    /// Counts a timer sweep. Returns whether the node has made no progress for two full sweep
    /// intervals.
    pub(super) fn is_silent(&self) -> bool {
        let relaxed = Ordering::Relaxed;
        let count = |ticks: u32| (ticks > 0).then(|| ticks.saturating_add(1));
        let before = self.wait_ticks.try_update(relaxed, relaxed, count);
        before.is_ok_and(|ticks| ticks >= UNRESPONSIVE_TICKS)
    }

    /// Whether the node is unresponsive or unreachable.
    pub(super) fn is_unresponsive(&self) -> bool {
        self.wait_ticks.load(Ordering::Relaxed) >= UNRESPONSIVE_TICKS
    }

    pub(super) fn waits(&self) {
        self.wait_ticks.fetch_max(1, Ordering::Relaxed);
    }

    pub(super) fn waited(&self) {
        self.wait_ticks.store(0, Ordering::Relaxed);
    }

    /// Drops rerouted partitions from the ready list, and returns whether any remain.
    fn has_ready_partitions(self: &Arc<Self>) -> bool {
        let ready = &mut self.ready().partitions;
        ready.retain(|accumulator| accumulator.is_routed_to(self));
        !ready.is_empty()
    }

    /// Handles a failed connect; the connection slot applies the backoff. Requests metadata since
    /// leaders may have moved, and clears the routes if the broker is no longer live.
    fn unreachable(self: &Arc<Self>, error: &ConnectionError, shared: &Arc<Shared>) {
        debug!(node = %self.node, %error, "cannot reach a partition leader");
        self.wait_ticks
            .fetch_max(UNRESPONSIVE_TICKS, Ordering::Relaxed);
        shared.want_metadata();
        if error.is_access_denied() {
            let accumulators = self.ready().partitions.clone();
            for accumulator in accumulators.iter().filter(|it| it.is_routed_to(self)) {
                deny_queued(accumulator, error, shared);
            }
        }
        if matches!(error, ConnectionError::UnknownBroker { .. }) {
            let accumulators = std::mem::take(&mut self.ready().partitions);
            for accumulator in accumulators {
                accumulator.forget_route(self);
                shared.list(&accumulator);
            }
        }
    }

    pub(super) fn ready(&self) -> MutexGuard<'_, ReadyList> {
        self.ready.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn connection(&self) -> MutexGuard<'_, Option<Connection>> {
        self.connection
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// Runs until the producer is shut down.
pub(super) async fn run(queue: Arc<NodeQueue>, shared: Arc<Shared>) {
    // After an idle connection closes, the task reconnects with nothing to send. That detects a
    // dead broker before keyless records are assigned to its partitions.
    let mut is_probing = false;
    loop {
        if queue.has_ready_partitions() {
            is_probing = false;
        } else if !is_probing {
            queue.waited();
            poll_fn(|context| queue.poll_ready(context)).await;
            continue;
        }
        queue.waits();
        match shared.cluster.node(queue.node).await {
            Ok(connection) => {
                queue.waited();
                *queue.connection() = Some(connection.clone());
                let was_idle = Sender::run(connection, &queue, &shared).await;
                *queue.connection() = None;
                // Without responses, this is the only sign that a leader has moved.
                if shared.settings.acks == Acks::None {
                    shared.want_metadata();
                }
                let broker = queue.node.broker;
                is_probing = was_idle && shared.cluster.image().has_other_brokers(broker);
            }
            Err(ConnectionError::UnknownBroker { .. }) if is_probing => is_probing = false,
            Err(error) => queue.unreachable(&error, &shared),
        }
    }
}
