//! Sender tasks, one per (broker, shard), which drain ready partitions into pipelined Produce
//! requests.

use std::collections::VecDeque;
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
use tracing::debug;

use super::batch::SealedBatch;
use super::lane::{Lane, Route, Taken};
use super::settle::{fail, refuse_unsendable, settle, timeout};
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
const SILENT: u32 = 3;

/// The failure reason for a possibly written batch that follows a failed one.
const LOST_ORDER: &str = "an earlier batch failed, and this one may have been written";

/// The ready list of one node: its partitions that have batches to send.
pub(super) struct NodeQueue {
    pub(super) node: Node,
    ready: Mutex<VecDeque<Arc<Lane>>>,
    wake: Notify,
    /// 0 when idle. While waiting for a response or connection, 1 plus the timer sweeps since the
    /// last progress.
    silence: AtomicU32,
    /// Signals that the broker is no longer live, and that its in-flight batches have a new leader.
    pub(super) given_up: Notify,
}

impl NodeQueue {
    pub(super) fn new(node: Node) -> Self {
        Self {
            node,
            ready: Mutex::new(VecDeque::new()),
            wake: Notify::new(),
            silence: AtomicU32::new(0),
            given_up: Notify::new(),
        }
    }

    /// Adds a partition to the ready list. The caller must have called `claim_listing`.
    pub(super) fn push(&self, lane: Arc<Lane>) {
        self.ready().push_back(lane);
        self.wake.notify_one();
    }

    /// Counts a timer sweep. Returns whether the node has made no progress for two full sweep
    /// intervals.
    pub(super) fn is_silent(&self) -> bool {
        let relaxed = Ordering::Relaxed;
        let count = |looks: u32| (looks > 0).then(|| looks.saturating_add(1));
        let before = self.silence.fetch_update(relaxed, relaxed, count);
        before.is_ok_and(|looks| looks >= SILENT)
    }

    /// Whether the node is unresponsive or unreachable.
    pub(super) fn is_missed(&self) -> bool {
        self.silence.load(Ordering::Relaxed) >= SILENT
    }

    fn waits(&self) {
        self.silence.fetch_max(1, Ordering::Relaxed);
    }

    fn waited(&self) {
        self.silence.store(0, Ordering::Relaxed);
    }

    /// Drops rerouted partitions from the ready list, and returns whether any remain.
    fn has_lanes(self: &Arc<Self>) -> bool {
        let mut ready = self.ready();
        ready.retain(|lane| lane.is_routed_to(self));
        !ready.is_empty()
    }

    /// Handles a failed connect; the connection slot applies the backoff. Requests metadata since
    /// leaders may have moved, and clears the routes if the broker is no longer live.
    fn unreachable(self: &Arc<Self>, error: &ConnectionError, shared: &Arc<Shared>) {
        debug!(node = %self.node, %error, "cannot reach a partition leader");
        self.silence.fetch_max(SILENT, Ordering::Relaxed);
        shared.want_metadata();
        if matches!(error, ConnectionError::UnknownBroker { .. }) {
            let lanes: Vec<Arc<Lane>> = self.ready().drain(..).collect();
            for lane in lanes {
                lane.forget_route(self);
                shared.list(&lane);
            }
        }
    }

    fn ready(&self) -> std::sync::MutexGuard<'_, VecDeque<Arc<Lane>>> {
        self.ready.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One partition's batches in an in-flight request.
pub(super) struct Shipped {
    pub(super) lane: Arc<Lane>,
    /// Consecutive, and never empty.
    pub(super) batches: Vec<SealedBatch>,
    pub(super) route: Route,
}

impl Shipped {
    fn payload(&self) -> impl Iterator<Item = &Bytes> {
        self.batches.iter().map(SealedBatch::finished)
    }

    fn size(&self) -> usize {
        self.payload().map(Bytes::len).sum()
    }
}

pub(super) struct Answer {
    pub(super) shipped: Vec<Shipped>,
    pub(super) result: Result<ProduceResponse, RequestError>,
}

/// Runs until the producer is shut down.
pub(super) async fn run(queue: Arc<NodeQueue>, shared: Arc<Shared>) {
    let mut under_way: FuturesUnordered<BoxFuture<'static, Answer>> = FuturesUnordered::new();
    let mut connection: Option<Connection> = None;
    loop {
        if connection.as_ref().is_some_and(|it| !it.is_open()) {
            // Complete the closed connection's requests before sending more, to preserve
            // per-partition order.
            while let Some(answer) = under_way.next().await {
                settle(answer, &queue, &shared);
            }
            connection = None;
        }
        while under_way.len() < shared.settings.max_in_flight && queue.has_lanes() {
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
            let shipped = collect(&queue, open.send_limits(), &shared);
            if !shipped.is_empty() {
                under_way.push(send(open, shipped, &shared));
            }
        }
        match under_way.is_empty() {
            true => queue.waited(),
            false => queue.waits(),
        }
        tokio::select! {
            biased;
            Some(answer) = under_way.next(), if !under_way.is_empty() => {
                queue.waited();
                settle(answer, &queue, &shared);
            }
            () = queue.wake.notified(), if under_way.len() < shared.settings.max_in_flight => {}
            () = queue.given_up.notified(), if !under_way.is_empty() => {
                let is_gone = !shared.cluster.image().brokers.contains_key(&queue.node.broker);
                connection.iter().filter(|_| is_gone).for_each(Connection::abandon);
            }
            () = ended_among_several(connection.as_ref(), &shared), if under_way.is_empty() => {
                connection = look_for(&queue, &shared).await;
            }
        }
    }
}

/// Resolves when the connection closes. Never resolves in a single-broker cluster.
async fn ended_among_several(connection: Option<&Connection>, shared: &Shared) {
    match connection.filter(|it| shared.cluster.image().has_others(it.broker())) {
        Some(connection) => connection.ended().await,
        None => std::future::pending().await,
    }
}

/// Reconnects after an idle connection closes, to detect a dead broker before keyless records are
/// assigned to its partitions.
async fn look_for(queue: &Arc<NodeQueue>, shared: &Arc<Shared>) -> Option<Connection> {
    queue.waits();
    while !queue.has_lanes() {
        match shared.cluster.node(queue.node).await {
            Ok(connection) => return Some(connection),
            Err(ConnectionError::UnknownBroker { .. }) => break,
            Err(error) => queue.unreachable(&error, shared),
        }
    }
    None
}

/// Drains ready partitions for one request, up to `max.request.size` and the broker's frame limits.
fn collect(queue: &Arc<NodeQueue>, limits: FrameLimits, shared: &Arc<Shared>) -> Vec<Shipped> {
    shared.yield_due.store(false, Ordering::Relaxed);
    let mut shipped = Vec::new();
    let max_payload = usize::try_from(limits.max_payload).unwrap_or(usize::MAX);
    let mut room = shared.settings.max_request_bytes.min(max_payload);
    let most_partitions = most_partitions(&limits, shared.transactional_id());
    // A partition may add several batches, up to its fair share of the request.
    let share = room / queue.ready().len().max(1);
    // Partitions with more to send go to the back of the list.
    let mut again = Vec::new();
    loop {
        let Some(lane) = queue.ready().pop_front() else {
            break;
        };
        // A single batch may exceed `max.request.size`: it was checked uncompressed, and codecs can
        // add to it.
        match lane.take(
            queue,
            room,
            share,
            shipped.is_empty(),
            shared.identity.current(),
        ) {
            Taken::Batches {
                batches,
                route,
                more,
            } => {
                if more {
                    again.push(Arc::clone(&lane));
                }
                let part = Shipped {
                    lane,
                    batches,
                    route,
                };
                let size = part.size();
                if size > max_payload {
                    refuse_unsendable(part, max_payload, shared);
                    continue;
                }
                room = room.saturating_sub(size);
                shipped.push(part);
            }
            Taken::Unfinished(unfinished) => {
                lane.finish(unfinished);
                shared.list(&lane);
            }
            Taken::TooLarge => {
                queue.ready().push_front(lane);
                break;
            }
            Taken::Nothing => {}
            Taken::NeedsEpochAbove(old) => {
                if !shared.raise_epoch(old) {
                    shared.list(&lane);
                }
            }
            Taken::Uncertain(batches) => {
                for batch in batches {
                    let error = timeout(&lane, &batch, Some(LOST_ORDER.to_owned()));
                    fail(batch, error, shared);
                }
                shared.list(&lane);
            }
            Taken::Elsewhere => shared.list(&lane),
        }
        if room == 0 || shipped.len() >= most_partitions {
            break;
        }
    }
    queue.ready().extend(again);
    shipped
}

/// The maximum number of partitions per request; at least 1.
fn most_partitions(limits: &FrameLimits, transactional_id: Option<&str>) -> usize {
    let id_bytes = transactional_id.map_or(0, |id| id.len() + ID_METADATA_BYTES);
    let room = limits.max_metadata.saturating_sub(REQUEST_METADATA_BYTES);
    let room = room.saturating_sub(u32::try_from(id_bytes).unwrap_or(u32::MAX));
    usize::try_from(room / PARTITION_METADATA_BYTES).map_or(usize::MAX, |most| most.max(1))
}

/// Queues a Produce request, and returns a future for its result.
fn send(
    connection: &Connection,
    shipped: Vec<Shipped>,
    shared: &Arc<Shared>,
) -> BoxFuture<'static, Answer> {
    let partitions: Vec<ProducePartition> = shipped
        .iter()
        .map(|part| ProducePartition {
            topic_id: part.route.topic_id,
            partition: part.lane.partition().partition,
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
    let payload: Vec<Bytes> = shipped.iter().flat_map(Shipped::payload).cloned().collect();
    shared.metrics.requests.add(1);
    if settings.acks == Acks::None {
        let written = connection.send_unanswered(&request, payload);
        return Box::pin(async move {
            let result = match written {
                Ok(written) => match written.wait().await {
                    Ok(()) => Ok(ProduceResponse {
                        partitions: Vec::new(),
                    }),
                    Err(error) => Err(error.into()),
                },
                Err(error) => Err(error.into()),
            };
            Answer { shipped, result }
        });
    }
    let pending = connection.send(&request, payload);
    let connection = connection.clone();
    Box::pin(async move {
        let result = match pending {
            Ok(pending) => match pending.wait().await {
                Ok(frame) => connection
                    .decode::<ProduceResponse>(ApiKey::Produce, &frame.metadata)
                    .map_err(RequestError::from),
                Err(error) => Err(error),
            },
            Err(error) => Err(error.into()),
        };
        Answer { shipped, result }
    })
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
                most_partitions(&limits, transactional_id) <= count,
                "{metadata} bytes"
            );
        }
    }
}
