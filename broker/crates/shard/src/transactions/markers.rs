//! Sends commit and abort markers to their partitions and retries until each is written, like
//! Kafka's `TransactionMarkerChannelManager`.
//!
//! An iteration's markers for one shard, local or remote, go in one message and share an fsync. No
//! marker may be written after its transaction is complete: it could end the next one, which under
//! V1 has the same epoch. Within this broker a marker is resent only after it has failed. For other
//! brokers and for coordinator failover, see [`rounds`](super::rounds).

use std::collections::{BTreeMap, VecDeque};
use std::task::{Context, Poll};
use std::time::Duration;

use corelog_coordinator::transaction::Ending;
use corelog_metadata::{MetadataImage, shard_of};
use corelog_protocol::{BrokerId, ErrorCode, LeaderEpoch, RouteHint, ShardId};
use corelog_runtime::{Instant, Task, now, spawn};
use corelog_types::{Marker, Refusal, TopicPartition, TransactionalId};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::rounds::state_of;
use crate::Router;
use crate::state::ShardState;

/// Backoff after the first failure. It doubles with each further one.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// Shortens the backoff while leaders or coordinators move or replicas are down. Producers are
/// waiting, retries are cheap, and the condition is brief.
const HASTE_OF_A_MOVE: u32 = 25;
/// A warning is logged once a marker's total backoff reaches this.
const LONG_WAIT: Duration = Duration::from_secs(3);
/// Limits a call to about a megabyte, however many markers a load finds pending.
const MARKERS_PER_CALL: usize = 8192;

/// One coordinator's pending markers: at most one per partition of each transaction.
pub(super) struct Markers {
    /// The coordinator's partition and epoch.
    ledger: (TopicPartition, LeaderEpoch),
    under_way: FuturesUnordered<Task<Vec<Attempt>>>,
    /// Failed markers, by retry time.
    refused: BTreeMap<Instant, Vec<Errand>>,
    /// Written markers not yet reported to the state machine.
    written: VecDeque<(TransactionalId, TopicPartition)>,
}

/// One marker for one partition.
struct Errand {
    id: TransactionalId,
    partition: TopicPartition,
    marker: Marker,
    /// The backoff after its next failure.
    pause: Duration,
    /// Total backoff so far; `None` once the warning has been logged.
    waited: Option<Duration>,
}

type Attempt = (Errand, Result<(), Refusal>);

/// Where a marker goes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Destination {
    Here(ShardId),
    There(BrokerId, ShardId),
    /// Its partition has no leader.
    Nowhere,
}

impl Markers {
    pub(super) fn new(ledger: (TopicPartition, LeaderEpoch), shard: &ShardState) -> Self {
        // The previous coordinator may still have calls in flight.
        shard.transactions.rounds.begin_next();
        Self {
            ledger,
            under_way: FuturesUnordered::new(),
            refused: BTreeMap::new(),
            written: VecDeque::new(),
        }
    }

    /// Sends the markers of newly decided transactions, and the retries that are due.
    pub(super) fn send(&mut self, endings: Vec<Ending>, router: &Router) {
        let image = router.image();
        let mut together = BTreeMap::<Destination, Vec<Errand>>::new();
        let mut add = |mut errand: Errand| {
            let state = state_of(errand.partition, &image);
            let can_move = state.filter(|it| it.replicas.len() > 1);
            errand.marker.leader_epoch = can_move.map(|it| it.leader_epoch);
            let to = destination(errand.partition, &image, &router.shard);
            together.entry(to).or_default().push(errand);
        };
        for ending in endings {
            for partition in ending.partitions {
                add(Errand {
                    id: ending.id.clone(),
                    partition,
                    marker: ending.marker,
                    pause: FIRST_PAUSE,
                    waited: Some(Duration::ZERO),
                });
            }
        }
        while let Some(due) = self.refused.first_entry().filter(|it| *it.key() <= now()) {
            due.remove().into_iter().for_each(&mut add);
        }
        for (to, mut errands) in together {
            let begin = |errands| {
                let attempt = attempt(router.clone(), self.ledger, to, errands);
                self.under_way.push(spawn(attempt));
            };
            while matches!(to, Destination::There(..)) && errands.len() > MARKERS_PER_CALL {
                begin(errands.split_off(errands.len() - MARKERS_PER_CALL));
            }
            begin(errands);
        }
    }

    /// When the next retry is due.
    pub(super) fn next_retry(&self) -> Option<Instant> {
        self.refused.first_key_value().map(|(due, _)| *due)
    }

    /// Collects completed attempts. Ready if any marker has been written.
    pub(super) fn poll_written(&mut self, context: &mut Context<'_>) -> Poll<()> {
        while let Poll::Ready(Some(attempts)) = self.under_way.poll_next_unpin(context) {
            let now = now();
            for (errand, result) in attempts {
                match result {
                    Ok(()) => self.written.push_back((errand.id, errand.partition)),
                    Err(refusal) => self.postpone(errand, &refusal, now),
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
    pub(super) async fn settle(mut self) {
        while self.under_way.next().await.is_some() {}
    }

    fn postpone(&mut self, mut errand: Errand, refusal: &Refusal, now: Instant) {
        let pause = errand.pause;
        errand.pause = (pause * 2).min(LONGEST_PAUSE);
        // Warn once, and only if the failure persists for a few seconds.
        if errand.waited.take_if(|it| *it >= LONG_WAIT).is_some() {
            tracing::warn!(
                transactional_id = %errand.id,
                partition = %errand.partition,
                "a transaction cannot end, and its producer waits, until the partition takes its \
                 marker or its topic is deleted: {}",
                refusal.message
            );
        }
        let pause = match refusal.code {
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
            | ErrorCode::NetworkException => pause / HASTE_OF_A_MOVE,
            _ => pause,
        };
        errand.waited = errand.waited.map(|it| it + pause);
        self.refused.entry(now + pause).or_default().push(errand);
    }
}

fn destination(id: TopicPartition, image: &MetadataImage, from: &ShardState) -> Destination {
    match from.leader_of(image, id) {
        Some(to) if to.broker == from.broker_id => Destination::Here(to.shard),
        Some(to) => Destination::There(to.broker, to.shard),
        None if image.topic_by_id(id.topic_id).is_some() => Destination::Nowhere,
        // The topic was deleted. The local shard may still have the partition open, and reports
        // success once it is gone.
        None => Destination::Here(shard_of(id.topic_id, id.partition, from.shards)),
    }
}

async fn attempt(
    router: Router,
    ledger: (TopicPartition, LeaderEpoch),
    to: Destination,
    errands: Vec<Errand>,
) -> Vec<Attempt> {
    let markers = errands.iter().map(|it| (it.partition, it.marker)).collect();
    let results = match to {
        Destination::Here(shard) => {
            let (id, epoch) = ledger;
            let can_move = state_of(id, &router.image()).is_some_and(|it| it.replicas.len() > 1);
            let round = can_move.then(|| (id, router.shard.transactions.rounds.present(epoch)));
            Ok(router.end_transactions_in(round, shard, markers).await)
        }
        Destination::There(broker, shard) => {
            let to = RouteHint { broker, shard };
            // Boxed, so that the remote call does not enlarge every attempt's future.
            Box::pin(router.end_transactions_at(to, ledger, markers)).await
        }
        Destination::Nowhere => Err(Refusal::new(
            ErrorCode::LeaderNotAvailable,
            "the partition has no leader: start the broker that holds it",
        )),
    };
    let results = results.unwrap_or_else(|refusal| vec![Err(refusal); errands.len()]);
    assert_eq!(results.len(), errands.len(), "each marker has an answer");
    errands.into_iter().zip(results).collect()
}
