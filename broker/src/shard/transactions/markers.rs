//! Brings the markers of decided transactions to their partitions, until each has its own.
//!
//! All that one turn has for a core goes there in one message, and shares a flush. A marker is sent again
//! only after it was refused, so none is under way once its transaction is complete: it could end the next
//! one, which by the first protocol has the same epoch.

use std::collections::{BTreeMap, VecDeque};
use std::task::{Context, Poll};
use std::time::Duration;

use corelog_protocol::ShardId;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use crate::log::TopicPartition;
use crate::metadata::shard_of;
use crate::partition::{Marker, Refusal, TransactionalId};
use crate::runtime::{Instant, Task, now, spawn};
use crate::shard::Router;
use crate::transaction::Ending;

/// The pause after a first refusal. It doubles with each further one.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

/// The markers of one coordinator. There are no more than its transactions have partitions.
#[derive(Default)]
pub(super) struct Markers {
    under_way: FuturesUnordered<Task<Vec<Attempt>>>,
    /// By when they are sent again.
    refused: BTreeMap<Instant, Vec<Errand>>,
    /// The machine has not heard of these yet.
    written: VecDeque<(TransactionalId, TopicPartition)>,
}

/// One marker for one partition.
struct Errand {
    id: TransactionalId,
    partition: TopicPartition,
    marker: Marker,
    /// After its next refusal.
    pause: Duration,
}

type Attempt = (Errand, Result<(), Refusal>);

impl Markers {
    /// Sends the markers of these endings, and those whose pause is over.
    pub(super) fn send(&mut self, endings: Vec<Ending>, router: &Router) {
        let mut by_shard = BTreeMap::<ShardId, Vec<Errand>>::new();
        let mut add = |errand: Errand| {
            let id = errand.partition;
            let shard = shard_of(id.topic_id, id.partition, router.shards());
            by_shard.entry(shard).or_default().push(errand);
        };
        for ending in endings {
            for partition in ending.partitions {
                add(Errand {
                    id: ending.id.clone(),
                    partition,
                    marker: ending.marker,
                    pause: FIRST_PAUSE,
                });
            }
        }
        while let Some(due) = self.refused.first_entry().filter(|it| *it.key() <= now()) {
            due.remove().into_iter().for_each(&mut add);
        }
        for (shard, errands) in by_shard {
            let attempt = attempt(router.clone(), shard, errands);
            self.under_way.push(spawn(attempt));
        }
    }

    /// When a marker that was refused is to be sent again.
    pub(super) fn next_retry(&self) -> Option<Instant> {
        self.refused.first_key_value().map(|(due, _)| *due)
    }

    /// Takes in the answers that have come. Ready if a marker is written.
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

    /// Returns when none is under way.
    pub(super) async fn settle(mut self) {
        while self.under_way.next().await.is_some() {}
    }

    fn postpone(&mut self, mut errand: Errand, refusal: &Refusal, now: Instant) {
        let pause = errand.pause;
        errand.pause = (pause * 2).min(LONGEST_PAUSE);
        // Once, when it has not passed within a few seconds.
        if pause < LONGEST_PAUSE && errand.pause == LONGEST_PAUSE {
            tracing::warn!(
                transactional_id = %errand.id,
                partition = %errand.partition,
                "a transaction cannot end, and its producer waits, until the partition takes its \
                 marker or its topic is deleted: {}",
                refusal.message
            );
        }
        self.refused.entry(now + pause).or_default().push(errand);
    }
}

async fn attempt(router: Router, shard: ShardId, errands: Vec<Errand>) -> Vec<Attempt> {
    let markers = errands.iter().map(|it| (it.partition, it.marker));
    let results = router.end_transactions(shard, markers.collect()).await;
    assert_eq!(results.len(), errands.len(), "each marker has an answer");
    errands.into_iter().zip(results).collect()
}
