//! Sends commit and abort markers to their partitions and retries until each is written, like
//! Kafka's `TransactionMarkerChannelManager`.
//!
//! An iteration's markers for one shard, local or remote, go in one message and share an fsync. No
//! marker may be written after its transaction is complete: it could end the next one, which under
//! V1 has the same epoch. Within this broker a marker is resent only after it has failed. For other
//! brokers and for coordinator failover, see [`marker_fencing`](super::marker_fencing).

use std::collections::{BTreeMap, VecDeque};
use std::task::{Context, Poll};
use std::time::Duration;

use corelog_coordinator::transaction::PreparedTransaction;
use corelog_metadata::MetadataImage;
use corelog_protocol::{BrokerId, ErrorCode, LeaderEpoch, RouteHint, ShardId};
use corelog_runtime::{Instant, Task, now, spawn};
use corelog_types::{ApiError, Marker, TopicPartition, TransactionalId};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::marker_fencing::partition_image;
use crate::Router;
use crate::state::ShardState;

/// Backoff after the first failure. It doubles with each further one.
const INITIAL_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// Shortens the backoff while leaders or coordinators move or replicas are down. Producers are
/// waiting, retries are cheap, and the condition is brief.
const FAILOVER_BACKOFF_DIVISOR: u32 = 25;
/// A warning is logged once a marker's total backoff reaches this.
const LONG_WAIT: Duration = Duration::from_secs(3);
/// Limits a call to about a megabyte, however many markers a load finds pending.
const MARKERS_PER_CALL: usize = 8192;

/// One coordinator's pending markers: at most one per partition of each transaction.
pub(super) struct MarkerSender {
    /// The coordinator's partition and epoch.
    coordinator_log: (TopicPartition, LeaderEpoch),
    in_flight: FuturesUnordered<Task<Vec<Attempt>>>,
    /// Failed markers, by retry time.
    retries: BTreeMap<Instant, Vec<PendingMarker>>,
    /// Written markers not yet reported to the state machine.
    written: VecDeque<(TransactionalId, TopicPartition)>,
}

/// One marker for one partition.
struct PendingMarker {
    id: TransactionalId,
    partition: TopicPartition,
    marker: Marker,
    /// The backoff after its next failure.
    backoff: Duration,
    /// Total backoff so far; `None` once the warning has been logged.
    total_backoff: Option<Duration>,
}

type Attempt = (PendingMarker, Result<(), ApiError>);

/// Where a marker goes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Destination {
    Local(ShardId),
    Remote(BrokerId, ShardId),
    /// Its partition has no leader.
    Unavailable,
}

impl MarkerSender {
    pub(super) fn new(coordinator_log: (TopicPartition, LeaderEpoch), shard: &ShardState) -> Self {
        // The previous coordinator may still have calls in flight.
        shard
            .coordinators
            .transactions()
            .marker_fencing
            .begin_next();
        Self {
            coordinator_log,
            in_flight: FuturesUnordered::new(),
            retries: BTreeMap::new(),
            written: VecDeque::new(),
        }
    }

    /// Sends the markers of newly decided transactions, and the retries that are due.
    pub(super) fn send(
        &mut self,
        prepared_transactions: Vec<PreparedTransaction>,
        router: &Router,
    ) {
        let image = router.image();
        let mut by_destination = BTreeMap::<Destination, Vec<PendingMarker>>::new();
        let mut add = |mut pending: PendingMarker| {
            let state = partition_image(pending.partition, &image);
            let is_replicated = state.filter(|it| it.replicas.len() > 1);
            pending.marker.leader_epoch = is_replicated.map(|it| it.leader_epoch);
            let to = destination(pending.partition, &image, &router.shard);
            by_destination.entry(to).or_default().push(pending);
        };
        for prepared in prepared_transactions {
            for partition in prepared.partitions {
                add(PendingMarker {
                    id: prepared.id.clone(),
                    partition,
                    marker: prepared.marker,
                    backoff: INITIAL_BACKOFF,
                    total_backoff: Some(Duration::ZERO),
                });
            }
        }
        while let Some(due) = self.retries.first_entry().filter(|it| *it.key() <= now()) {
            due.remove().into_iter().for_each(&mut add);
        }
        for (to, mut pending_markers) in by_destination {
            let begin = |pending_markers| {
                let attempt = attempt(router.clone(), self.coordinator_log, to, pending_markers);
                self.in_flight.push(spawn(attempt));
            };
            while matches!(to, Destination::Remote(..)) && pending_markers.len() > MARKERS_PER_CALL
            {
                begin(pending_markers.split_off(pending_markers.len() - MARKERS_PER_CALL));
            }
            begin(pending_markers);
        }
    }

    /// When the next retry is due.
    pub(super) fn next_retry(&self) -> Option<Instant> {
        self.retries.first_key_value().map(|(due, _)| *due)
    }

    /// Collects completed attempts. Ready if any marker has been written.
    pub(super) fn poll_written(&mut self, context: &mut Context<'_>) -> Poll<()> {
        while let Poll::Ready(Some(attempts)) = self.in_flight.poll_next_unpin(context) {
            let now = now();
            for (pending, result) in attempts {
                match result {
                    Ok(()) => self.written.push_back((pending.id, pending.partition)),
                    Err(rejection) => self.schedule_retry(pending, &rejection, now),
                }
            }
        }
        match self.written.is_empty() {
            true => Poll::Pending,
            false => Poll::Ready(()),
        }
    }

    pub(super) fn take_written(&mut self) -> Option<(TransactionalId, TopicPartition)> {
        self.written.pop_front()
    }

    /// Waits until no attempt is in flight on this broker.
    pub(super) async fn drain(mut self) {
        while self.in_flight.next().await.is_some() {}
    }

    fn schedule_retry(&mut self, mut pending: PendingMarker, rejection: &ApiError, now: Instant) {
        let backoff = pending.backoff;
        pending.backoff = (backoff * 2).min(MAX_BACKOFF);
        // Warn once, and only if the failure persists for a few seconds.
        if pending
            .total_backoff
            .take_if(|it| *it >= LONG_WAIT)
            .is_some()
        {
            tracing::warn!(
                transactional_id = %pending.id,
                partition = %pending.partition,
                "a transaction cannot end, and its producer waits, until the partition takes its \
                 marker or its topic is deleted: {}",
                rejection.message
            );
        }
        let backoff = match rejection.code {
            ErrorCode::NotLeaderOrFollower
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::UnknownLeaderEpoch
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::NotEnoughReplicas
            | ErrorCode::NotEnoughReplicasAfterAppend
            | ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::ConcurrentTransactions
            | ErrorCode::TransactionCoordinatorFenced
            | ErrorCode::UnknownTopicId
            | ErrorCode::NetworkException => backoff / FAILOVER_BACKOFF_DIVISOR,
            _ => backoff,
        };
        pending.total_backoff = pending.total_backoff.map(|it| it + backoff);
        self.retries.entry(now + backoff).or_default().push(pending);
    }
}

fn destination(id: TopicPartition, image: &MetadataImage, from: &ShardState) -> Destination {
    match from.leader_of(image, id) {
        Some(to) if to.broker == from.broker_id() => Destination::Local(to.shard),
        Some(to) => Destination::Remote(to.broker, to.shard),
        None if image.topic_by_id(id.topic_id).is_some() => Destination::Unavailable,
        // The topic was deleted. The local shard may still have the partition open, and reports
        // success once it is gone.
        None => Destination::Local(from.owner_of(id)),
    }
}

async fn attempt(
    router: Router,
    coordinator_log: (TopicPartition, LeaderEpoch),
    to: Destination,
    pending_markers: Vec<PendingMarker>,
) -> Vec<Attempt> {
    let markers = pending_markers
        .iter()
        .map(|it| (it.partition, it.marker))
        .collect();
    let results = match to {
        Destination::Local(shard) => {
            let (id, epoch) = coordinator_log;
            let is_replicated =
                partition_image(id, &router.image()).is_some_and(|it| it.replicas.len() > 1);
            let fencing_token = is_replicated.then(|| {
                (
                    id,
                    router
                        .shard
                        .coordinators
                        .transactions()
                        .marker_fencing
                        .current(epoch),
                )
            });
            Ok(router
                .write_txn_markers_local(fencing_token, shard, markers)
                .await)
        }
        Destination::Remote(broker, shard) => {
            let to = RouteHint { broker, shard };
            // Boxed, so that the remote call does not enlarge every attempt's future.
            Box::pin(router.write_txn_markers_remote(to, coordinator_log, markers)).await
        }
        Destination::Unavailable => Err(ApiError::new(
            ErrorCode::LeaderNotAvailable,
            "the partition has no leader: start the broker that holds it",
        )),
    };
    let results = results.unwrap_or_else(|rejection| vec![Err(rejection); pending_markers.len()]);
    assert_eq!(
        results.len(),
        pending_markers.len(),
        "each marker has a result"
    );
    pending_markers.into_iter().zip(results).collect()
}
