//! Sender tasks, one per (broker, shard), which drain ready partitions into pipelined Produce
//! requests.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use corelog_protocol::Acks;
use corelog_protocol::native::{
    ApiKey, FrameLimits, ProducePartition, ProduceRequest, ProduceResponse,
};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::debug;

use super::accumulator::{Accumulator, DrainResult, Route};
use super::batch::SealedBatch;
use super::settle::{deny_queued, expire_in_flight, fail, handle_oversized, settle, timeout};
use super::shared::Shared;
use crate::cluster::Node;
use crate::connection::Connection;
use crate::error::{ConnectionError, RequestError};

/// An upper bound on a Produce request's metadata, excluding partitions and the transactional id.
const REQUEST_METADATA_BYTES: u32 = 64;
/// An upper bound on the encoding overhead of a transactional id.
const ID_METADATA_BYTES: usize = 16;
/// An upper bound on the metadata per partition.
const PARTITION_METADATA_BYTES: u32 = 48;

/// The value of `wait_ticks` at which a node counts as unresponsive.
const UNRESPONSIVE_TICKS: u32 = 3;

/// The failure reason for a possibly written batch that follows a failed one.
const LOST_ORDER: &str = "an earlier batch failed, and this one may have been written";

/// The ready list of one node: its partitions that have batches to send.
pub(super) struct NodeQueue {
    pub(super) node: Node,
    ready: Mutex<VecDeque<Arc<Accumulator>>>,
    wake: Notify,
    /// 0 when idle. While waiting for a response or connection, 1 plus the timer sweeps since the
    /// last progress.
    wait_ticks: AtomicU32,
    /// Signals that the broker is no longer live, and that its in-flight batches have a new leader.
    pub(super) given_up: Notify,
}

impl NodeQueue {
    pub(super) fn new(node: Node) -> Self {
        Self {
            node,
            ready: Mutex::new(VecDeque::new()),
            wake: Notify::new(),
            wait_ticks: AtomicU32::new(0),
            given_up: Notify::new(),
        }
    }

    /// Adds a partition to the ready list. The caller must have called `claim_listing`.
    pub(super) fn push(&self, accumulator: Arc<Accumulator>) {
        self.ready().push_back(accumulator);
        self.wake.notify_one();
    }

    /// Counts a timer sweep. Returns whether the node has made no progress for two full sweep
    /// intervals.
    pub(super) fn is_silent(&self) -> bool {
        let relaxed = Ordering::Relaxed;
        let count = |ticks: u32| (ticks > 0).then(|| ticks.saturating_add(1));
        let before = self.wait_ticks.fetch_update(relaxed, relaxed, count);
        before.is_ok_and(|ticks| ticks >= UNRESPONSIVE_TICKS)
    }

    /// Whether the node is unresponsive or unreachable.
    pub(super) fn is_unresponsive(&self) -> bool {
        self.wait_ticks.load(Ordering::Relaxed) >= UNRESPONSIVE_TICKS
    }

    fn waits(&self) {
        self.wait_ticks.fetch_max(1, Ordering::Relaxed);
    }

    fn waited(&self) {
        self.wait_ticks.store(0, Ordering::Relaxed);
    }

    /// Drops rerouted partitions from the ready list, and returns whether any remain.
    fn has_ready_partitions(self: &Arc<Self>) -> bool {
        let mut ready = self.ready();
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
            let accumulators = self.ready().clone();
            for accumulator in accumulators.iter().filter(|it| it.is_routed_to(self)) {
                deny_queued(accumulator, error, shared);
            }
        }
        if matches!(error, ConnectionError::UnknownBroker { .. }) {
            let accumulators: Vec<Arc<Accumulator>> = self.ready().drain(..).collect();
            for accumulator in accumulators {
                accumulator.forget_route(self);
                shared.list(&accumulator);
            }
        }
    }

    fn ready(&self) -> std::sync::MutexGuard<'_, VecDeque<Arc<Accumulator>>> {
        self.ready.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One partition's batches in an in-flight request.
pub(super) struct InFlightBatches {
    pub(super) accumulator: Arc<Accumulator>,
    /// Consecutive. Empty only if all have expired.
    pub(super) batches: Vec<SealedBatch>,
    /// The records that precede `batches` in the request, and have expired in flight.
    pub(super) expired_records: i64,
    pub(super) route: Route,
}

impl InFlightBatches {
    fn payload(&self) -> impl Iterator<Item = &Bytes> {
        self.batches.iter().map(SealedBatch::finished)
    }

    fn size(&self) -> usize {
        self.payload().map(Bytes::len).sum()
    }
}

pub(super) struct CompletedRequest {
    pub(super) sent: Vec<InFlightBatches>,
    pub(super) result: Result<ProduceResponse, RequestError>,
}

/// Runs until the producer is shut down.
pub(super) async fn run(queue: Arc<NodeQueue>, shared: Arc<Shared>) {
    let mut in_flight: FuturesUnordered<BoxFuture<'static, CompletedRequest>> =
        FuturesUnordered::new();
    let mut connection: Option<Connection> = None;
    loop {
        if connection.as_ref().is_some_and(|it| !it.is_open()) {
            // Complete the closed connection's requests before sending more, to preserve
            // per-partition order.
            while let Some(response) = in_flight.next().await {
                settle(response, &queue, &shared);
            }
            connection = None;
        }
        while in_flight.len() < shared.settings.max_in_flight && queue.has_ready_partitions() {
            queue.waits();
            let open = match &connection {
                Some(open) => open,
                None => match shared.cluster.node(queue.node).await {
                    Ok(opened) => {
                        queue.waited();
                        connection.insert(opened)
                    }
                    Err(error) => {
                        queue.unreachable(&error, &shared);
                        continue;
                    }
                },
            };
            let sent = collect(&queue, open.send_limits(), &shared);
            if !sent.is_empty() {
                in_flight.push(send(open, sent, &shared));
            }
        }
        match in_flight.is_empty() {
            true => queue.waited(),
            false => queue.waits(),
        }
        tokio::select! {
            biased;
            Some(response) = in_flight.next(), if !in_flight.is_empty() => {
                queue.waited();
                settle(response, &queue, &shared);
            }
            () = queue.wake.notified(), if in_flight.len() < shared.settings.max_in_flight => {}
            () = queue.given_up.notified(), if !in_flight.is_empty() => {
                let is_gone = !shared.cluster.image().brokers.contains_key(&queue.node.broker);
                connection.iter().filter(|_| is_gone).for_each(Connection::abandon);
            }
            () = closed_in_multi_broker_cluster(connection.as_ref(), &shared), if in_flight.is_empty() => {
                connection = reconnect_idle(&queue, &shared).await;
            }
        }
    }
}

/// Resolves when the connection closes. Never resolves in a single-broker cluster.
async fn closed_in_multi_broker_cluster(connection: Option<&Connection>, shared: &Shared) {
    match connection.filter(|it| shared.cluster.image().has_other_brokers(it.broker())) {
        Some(connection) => connection.ended().await,
        None => std::future::pending().await,
    }
}

/// Reconnects after an idle connection closes, to detect a dead broker before keyless records are
/// assigned to its partitions.
async fn reconnect_idle(queue: &Arc<NodeQueue>, shared: &Arc<Shared>) -> Option<Connection> {
    queue.waits();
    while !queue.has_ready_partitions() {
        match shared.cluster.node(queue.node).await {
            Ok(connection) => return Some(connection),
            Err(ConnectionError::UnknownBroker { .. }) => break,
            Err(error) => queue.unreachable(&error, shared),
        }
    }
    None
}

/// Drains ready partitions for one request, up to `max.request.size` and the broker's frame limits.
fn collect(
    queue: &Arc<NodeQueue>,
    limits: FrameLimits,
    shared: &Arc<Shared>,
) -> Vec<InFlightBatches> {
    shared.yield_due.store(false, Ordering::Relaxed);
    let mut sent = Vec::new();
    let max_payload = usize::try_from(limits.max_payload).unwrap_or(usize::MAX);
    let mut capacity = shared.settings.max_request_bytes.min(max_payload);
    let max_partitions = max_partitions(&limits, shared.transactional_id());
    // A partition may add several batches, up to its fair share of the request.
    let share = capacity / queue.ready().len().max(1);
    // Partitions with more to send go to the back of the list.
    let mut again = Vec::new();
    loop {
        let Some(accumulator) = queue.ready().pop_front() else {
            break;
        };
        // A single batch may exceed `max.request.size`: it was checked uncompressed, and codecs can
        // add to it.
        match accumulator.take(
            queue,
            capacity,
            share,
            sent.is_empty(),
            shared.identity.current(),
        ) {
            DrainResult::Batches {
                batches,
                route,
                more,
            } => {
                if more {
                    again.push(Arc::clone(&accumulator));
                }
                let part = InFlightBatches {
                    accumulator,
                    batches,
                    expired_records: 0,
                    route,
                };
                let size = part.size();
                if size > max_payload {
                    handle_oversized(part, max_payload, shared);
                    continue;
                }
                capacity = capacity.saturating_sub(size);
                sent.push(part);
            }
            DrainResult::UnfinishedBatch(unfinished) => {
                accumulator.finish(unfinished, &shared.memory);
                shared.list(&accumulator);
            }
            DrainResult::TooLarge => {
                queue.ready().push_front(accumulator);
                break;
            }
            DrainResult::Nothing => {}
            DrainResult::NeedsEpochAbove(old) => {
                if !shared.bump_epoch(old) {
                    shared.list(&accumulator);
                }
            }
            DrainResult::Uncertain(batches) => {
                for batch in batches {
                    let error = timeout(&accumulator, &batch, Some(LOST_ORDER.to_owned()));
                    fail(batch, error, shared);
                }
                shared.list(&accumulator);
            }
            DrainResult::Elsewhere => shared.list(&accumulator),
        }
        if capacity == 0 || sent.len() >= max_partitions {
            break;
        }
    }
    queue.ready().extend(again);
    sent
}

/// The maximum number of partitions per request; at least 1.
fn max_partitions(limits: &FrameLimits, transactional_id: Option<&str>) -> usize {
    let id_bytes = transactional_id.map_or(0, |id| id.len() + ID_METADATA_BYTES);
    let capacity = limits.max_metadata.saturating_sub(REQUEST_METADATA_BYTES);
    let capacity = capacity.saturating_sub(u32::try_from(id_bytes).unwrap_or(u32::MAX));
    usize::try_from(capacity / PARTITION_METADATA_BYTES).map_or(usize::MAX, |most| most.max(1))
}

/// Queues a Produce request, and returns a future for its result.
fn send(
    connection: &Connection,
    sent: Vec<InFlightBatches>,
    shared: &Arc<Shared>,
) -> BoxFuture<'static, CompletedRequest> {
    let partitions: Vec<ProducePartition> = sent
        .iter()
        .map(|part| ProducePartition {
            topic_id: part.route.topic_id,
            partition: part.accumulator.partition().partition,
            leader_epoch: part.route.leader_epoch,
            length: u32::try_from(part.size()).expect("a frame takes less"),
        })
        .collect();
    let settings = &shared.settings;
    let request = ProduceRequest {
        acks: settings.acks,
        timeout_ms: u32::try_from(settings.connection.request_timeout.as_millis())
            .unwrap_or(u32::MAX),
        transactional_id: shared.transactional_id(),
        partitions: &partitions,
    };
    let payload: Vec<Bytes> = sent
        .iter()
        .flat_map(InFlightBatches::payload)
        .cloned()
        .collect();
    shared.metrics.requests.add(1);
    if settings.acks == Acks::None {
        let written = connection.send_one_way(&request, payload);
        return complete(sent, shared, async move {
            match written {
                Ok(written) => match written.wait().await {
                    Ok(()) => Ok(ProduceResponse {
                        partitions: Vec::new(),
                    }),
                    Err(error) => Err(error.into()),
                },
                Err(error) => Err(error.into()),
            }
        });
    }
    let pending = connection.send(&request, payload);
    let connection = connection.clone();
    complete(sent, shared, async move {
        match pending {
            Ok(pending) => match pending.wait().await {
                Ok(frame) => connection
                    .decode::<ProduceResponse>(ApiKey::Produce, &frame.metadata)
                    .map_err(RequestError::from),
                Err(error) => Err(error),
            },
            Err(error) => Err(error.into()),
        }
    })
}

/// Awaits a request's `result`. A quota can delay it for minutes, so batches expire meanwhile.
fn complete(
    mut sent: Vec<InFlightBatches>,
    shared: &Arc<Shared>,
    result: impl Future<Output = Result<ProduceResponse, RequestError>> + Send + 'static,
) -> BoxFuture<'static, CompletedRequest> {
    let shared = Arc::clone(shared);
    Box::pin(async move {
        let mut result = pin!(result);
        while let Some(opened) = oldest_opened(&sent) {
            let deadline = opened + shared.settings.delivery_timeout;
            match tokio::time::timeout_at(deadline, result.as_mut()).await {
                Ok(result) => return CompletedRequest { sent, result },
                Err(_elapsed) => expire_in_flight(&mut sent, opened, &shared),
            }
        }
        let result = result.await;
        CompletedRequest { sent, result }
    })
}

fn oldest_opened(sent: &[InFlightBatches]) -> Option<Instant> {
    let firsts = sent.iter().filter_map(|it| it.batches.first());
    firsts.map(|it| it.opened).min()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_protocol::native::{FRAME_HEADER_BYTES, FrameKind, encode_frame};
    use corelog_protocol::{LeaderEpoch, PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn a_request_that_names_as_many_partitions_as_allowed_fits_its_frame() {
        let long = "x".repeat(999);
        let ids = [None, Some("x"), Some(&*long)];
        for (count, transactional_id) in [1, 2, 3, 1000]
            .into_iter()
            .flat_map(|it| ids.map(|id| (it, id)))
        {
            let partition = ProducePartition {
                topic_id: TopicId::random(),
                partition: PartitionIndex::new(i32::MAX),
                leader_epoch: Some(LeaderEpoch::new(i32::MAX)),
                length: u32::MAX,
            };
            let request = ProduceRequest {
                acks: Acks::All,
                timeout_ms: u32::MAX,
                transactional_id,
                partitions: &vec![partition; count],
            };
            let frame = encode_frame(FrameKind::Request, 1, &request, 0).unwrap();
            let metadata = u32::try_from(frame.len() - FRAME_HEADER_BYTES).unwrap();
            let limits = FrameLimits {
                max_metadata: metadata,
                ..FrameLimits::default()
            };
            assert!(
                max_partitions(&limits, transactional_id) <= count,
                "{metadata} bytes"
            );
        }
    }
}
