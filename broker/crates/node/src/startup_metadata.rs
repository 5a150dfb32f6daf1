//! Derives from the metadata what recovery must know of each partition.

use std::sync::Arc;

use corelog_collections::InsertAll;
use corelog_config::BrokerConfig;
use corelog_log::{
    AbsenceReason, KnownTopics, Recovered, RecoveryError, RecoveryRules, Replayers,
    recover_with_rules,
};
use corelog_metadata::MetadataImage;
use corelog_protocol::BrokerId;
use corelog_runtime::{Progress, Storage};
use corelog_types::TopicPartition;
use futures_util::future::LocalBoxFuture;

use crate::Import;

/// What shard 0 needs before it replays the journals.
pub struct StartupMetadata {
    /// At least as new as any image that a shard applied in an earlier run.
    pub image: Arc<MetadataImage>,
    /// Other nodes have confirmed the image, so a topic missing from it does not exist.
    pub is_confirmed: bool,
    pub import: Import,
}

impl StartupMetadata {
    /// Replays all journals. `topics` are the [`known_topics`] of this image.
    pub fn replay_journals<'a>(
        &'a self,
        storage: &'a Storage,
        replayers: Replayers,
        topics: &'a KnownTopics,
        config: &'a BrokerConfig,
        progress: &'a Progress,
    ) -> LocalBoxFuture<'a, Result<Recovered, RecoveryError>> {
        Box::pin(async move {
            let absence = |id| absence_in(self, config.broker_id, id);
            let rules = recovery_rules(&self.image, self.is_confirmed, config);
            let replicated = topics.partitions.keys().copied().filter(|id| {
                let partition = self.image.partition(id.topic_id, id.partition);
                partition.is_some_and(|(_, state)| state.replicas.len() > 1)
            });
            let replicated = replicated.insert_all();
            recover_with_rules(
                storage,
                replayers,
                topics,
                &replicated,
                &absence,
                progress,
                rules,
            )
            .await
        })
    }
}

/// The partitions with a replica on `broker`, and the deleted topics.
pub fn known_topics(image: &MetadataImage, broker: BrokerId) -> KnownTopics {
    let mut known = KnownTopics {
        deleted: image.deleted_topic_ids().insert_all(),
        ..KnownTopics::default()
    };
    for topic in image.topics() {
        for (index, partition) in topic.indexed_partitions() {
            if partition.replicas.contains(&broker) {
                let id = TopicPartition {
                    topic_id: topic.id,
                    partition: index,
                };
                known.partitions.insert(id, topic.partition_dir_name(index));
            }
        }
    }
    known
}

/// Why a partition is not among the [`known_topics`], if the metadata can tell.
fn absence_in(
    known: &StartupMetadata,
    broker: BrokerId,
    id: TopicPartition,
) -> Option<AbsenceReason> {
    let Some(topic) = known.image.topic_by_id(id.topic_id) else {
        return known.is_confirmed.then_some(AbsenceReason::TopicGone);
    };
    let folder = topic.partition_dir_name(id.partition);
    Some(match topic.partition(id.partition) {
        None if !known.is_confirmed => AbsenceReason::NotInTopic { folder },
        Some(state) if known.is_confirmed && state.has_released(broker) => {
            AbsenceReason::Released { folder }
        }
        Some(_) | None => AbsenceReason::Elsewhere { folder },
    })
}

fn recovery_rules(
    image: &MetadataImage,
    is_confirmed: bool,
    config: &BrokerConfig,
) -> RecoveryRules {
    let partitions = image.topics().flat_map(|it| it.partitions.iter());
    let held: Vec<_> = partitions
        .filter(|it| it.replicas.contains(&config.broker_id))
        .collect();
    // A cluster member without replicas has nothing to lose.
    let has_others = image.brokers.len() > 1 || config.lists_other_nodes();
    let is_spare = has_others && held.is_empty();
    let is_redundant = held.iter().all(|state| {
        let others = state
            .in_sync_replicas
            .iter()
            .filter(|it| **it != config.broker_id);
        others.count() >= 2 && state.unproven_since().is_none()
    });
    RecoveryRules {
        is_redundant: is_confirmed && is_redundant,
        keeps_manifests: image.compares_logs(),
        has_replicas: is_spare || held.iter().any(|it| it.replicas.len() > 1),
    }
}
