//! A broker whose metadata may be stale does not name itself to clients as a leader or coordinator.
//!
//! A broker is *outdated* while the cluster may change without its knowledge: it asks to be fenced,
//! or no majority of voters has confirmed its metadata for a session timeout. It then claims only
//! the partitions whose followers still renew its lease, so that those serve on without a quorum.
//! Nor does it deny that a topic exists. Lookups in both protocols ask here.
//!
//! For an unknown topic, an outdated broker returns `LEADER_NOT_AVAILABLE` or
//! `COORDINATOR_NOT_AVAILABLE`.

use std::collections::BTreeSet;
use std::time::Duration;

use corelog_collections::{DynSort, InsertAll};
use corelog_metadata::{PartitionImage, TopicImage};
use corelog_protocol::{ErrorCode, PartitionIndex, TopicId};
use corelog_replica::partition::quorum_gives_lease;
use corelog_runtime::{now, timeout};
use corelog_types::{ApiError, TopicPartition};
use futures_util::future::LocalBoxFuture;

use crate::coordination::coordinator_log::{CoordinatorLocation, unavailable};
use crate::routing::router::Router;

/// A shard that takes longer to report its leases proves nothing.
const SHARD_TIMEOUT: Duration = Duration::from_millis(500);

/// Partitions that this broker leads by its image, and must report without a leader.
#[derive(Debug, Default)]
pub struct UnprovenLeaderships(BTreeSet<TopicPartition>);

impl UnprovenLeaderships {
    pub fn contains(&self, topic_id: TopicId, partition: PartitionIndex) -> bool {
        self.0.contains(&TopicPartition {
            topic_id,
            partition,
        })
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Router {
    /// Whether another broker may have newer metadata that will not arrive here.
    pub fn is_outdated(&self) -> bool {
        let confirmations = self.shard.replicas.quorum_confirmations().borrow();
        confirmations.is_outdated(now)
            && !quorum_gives_lease(&confirmations, now())
            && self.with_image(|image| image.brokers.len() > 1)
    }

    /// Whether `error` denies a topic or partition that may only be too new for this broker.
    pub fn is_unproven_absence(&self, error: ErrorCode) -> bool {
        matches!(
            error,
            ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId
        ) && self.is_outdated()
    }

    /// Empty at once, unless the broker is outdated.
    pub async fn unproven_leaderships<'a>(
        &self,
        topics: impl Iterator<Item = &'a TopicImage>,
    ) -> UnprovenLeaderships {
        if !self.is_outdated() {
            return UnprovenLeaderships::default();
        }
        let led = self.replaceable_leaderships(topics.collect());
        UnprovenLeaderships(self.without_lease(led).await)
    }

    /// Passes the result of a coordinator lookup, unless it names this broker without proof.
    pub async fn proven_coordinator(
        &self,
        found: Result<CoordinatorLocation, ApiError>,
    ) -> Result<CoordinatorLocation, ApiError> {
        let location = found?;
        let id = location.partition;
        let needs_proof = self.is_outdated()
            && self.with_image(|image| {
                let state = image.partition(id.topic_id, id.partition);
                state.is_some_and(|(_, state)| self.is_replaceable_leader(state))
            });
        match needs_proof && !self.without_lease(vec![id]).await.is_empty() {
            true => Err(unavailable(
                "this broker may have been replaced as the coordinator",
            )),
            false => Ok(location),
        }
    }

    fn replaceable_leaderships(&self, mut topics: Vec<&TopicImage>) -> Vec<TopicPartition> {
        topics.dyn_sort_by_key(|it| it.id);
        topics.dedup_by_key(|it| it.id);
        let mut led = Vec::new();
        for topic in topics {
            let partitions = topic.indexed_partitions();
            let replaceable = partitions.filter(|(_, state)| self.is_replaceable_leader(state));
            led.extend(replaceable.map(|(partition, _)| TopicPartition {
                topic_id: topic.id,
                partition,
            }));
        }
        led
    }

    fn is_replaceable_leader(&self, partition: &PartitionImage) -> bool {
        partition.leader == Some(self.broker_id()) && partition.isr_and_elr().nth(1).is_some()
    }

    fn without_lease(
        &self,
        led: Vec<TopicPartition>,
    ) -> LocalBoxFuture<'_, BTreeSet<TopicPartition>> {
        Box::pin(async move {
            let mut unproven: BTreeSet<_> = led.iter().copied().insert_all();
            // A fault ends all leases, and may be a shard that does not respond.
            let confirmations = self.shard.replicas.quorum_confirmations();
            let may_have_leases = confirmations.borrow().gives_lease(now());
            if may_have_leases
                && let Ok(outcomes) = timeout(SHARD_TIMEOUT, self.describe(led.clone())).await
            {
                for (id, _) in led.iter().zip(outcomes).filter(|(_, it)| it.result.is_ok()) {
                    unproven.remove(id);
                }
            }
            tracing::debug!(
                led = led.len(),
                unproven = unproven.len(),
                "a lookup while outdated"
            );
            unproven
        })
    }
}
