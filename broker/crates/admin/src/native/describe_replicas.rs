//! DescribeReplicas: assignments from the metadata image, and local replicas' offsets from the
//! shards.

use std::collections::BTreeSet;

use corelog_collections::InsertAll;
use corelog_config::THROTTLED_REPLICAS;
use corelog_listener::Access;
use corelog_listener::native::metadata::{find, name_and_id, visible_topics};
use corelog_metadata::{BrokerRegistration, TopicImage, shard_of};
use corelog_protocol::native::messages::{
    BrokerStanding, DescribeReplicasRequest, DescribeReplicasResponse, PartitionDamage,
    PartitionReplicas, ReplicaShard, ReplicasWithDamage, TopicReplicas, TopicSelector,
};
use corelog_protocol::{BrokerId, ErrorCode};
use corelog_shard::{ReplicaLogs, Router};
use corelog_types::TopicPartition;

pub(super) async fn handle(
    access: &Access,
    request: DescribeReplicasRequest,
) -> ReplicasWithDamage {
    let router = access.router();
    let image = router.image();
    let topics: Vec<Result<&TopicImage, (TopicSelector, ErrorCode)>> = match request.topics {
        None => visible_topics(access, &image).map(Ok).collect(),
        Some(selectors) => {
            // Deduplicate, so that repeating a large topic cannot amplify the response.
            let mut named = BTreeSet::new();
            let found = selectors
                .into_iter()
                .map(|it| find(access, &image, &it).map_err(|error| (it, error)));
            let found = found.filter(|it| it.as_ref().map_or(true, |it| named.insert(it.id)));
            found.collect()
        }
    };
    let (logs, quarantine) = match request.with_logs {
        true => {
            let ids = topics.iter().flatten().map(|topic| topic.id);
            (
                router.replica_logs(ids.insert_all()).await,
                router.quarantine().await,
            )
        }
        false => (ReplicaLogs::new(), None),
    };
    let broker = router.broker_id();
    let known = topics.iter().flatten();
    let damage: Vec<PartitionDamage> = known
        .flat_map(|topic| damage_of(topic, broker, &logs))
        .collect();
    let sees_cluster = access.may_describe_cluster();
    // The reason why a replica is offline names the broker's files.
    let known = topics.iter().flatten();
    let known = known.filter(|_| request.with_logs && sees_cluster);
    let shards = Vec::from_iter(known.flat_map(|topic| shards_of(topic, router, &logs)));
    let topics = topics.into_iter();
    let disk = router.free_space().filter(|_| sees_cluster);
    let mut response = ReplicasWithDamage::from(DescribeReplicasResponse {
        broker,
        feature_level: image.feature_level,
        disk_bytes: disk.map(|disk| disk.total_bytes),
        disk_free_bytes: disk.map(|disk| disk.bytes),
        brokers: image
            .brokers
            .values()
            .filter(|_| sees_cluster)
            .map(standing)
            .collect(),
        topics: topics
            .map(|topic| match topic {
                Ok(topic) => describe(topic, &logs),
                Err((selector, error)) => unknown(selector, error),
            })
            .collect(),
    });
    response.quarantine = quarantine.filter(|_| sees_cluster);
    response.damage = damage;
    response.shards = shards;
    response.disk_used_bytes = router.disk_used_bytes().filter(|_| sees_cluster);
    response
}

/// The partitions that await replicas, or whose local replica is corrupt or cannot be opened.
fn damage_of(topic: &TopicImage, broker: BrokerId, logs: &ReplicaLogs) -> Vec<PartitionDamage> {
    let partitions = topic.indexed_partitions().map(|(index, partition)| {
        let own = logs.get(&TopicPartition {
            topic_id: topic.id,
            partition: index,
        });
        let is_damaged = own.is_some_and(|it| it.is_damaged || it.log.is_none());
        let mut damage = PartitionDamage::new(topic.id, index);
        damage.awaited = partition.missing_log_reporters().collect();
        damage.damaged = Vec::from_iter(is_damaged.then_some(broker));
        damage
    });
    partitions
        .filter(|it| !it.awaited.is_empty() || !it.damaged.is_empty())
        .collect()
}

fn shards_of(topic: &TopicImage, router: &Router, logs: &ReplicaLogs) -> Vec<ReplicaShard> {
    let partitions = topic.indexed_partitions();
    let own = partitions.filter(|(_, it)| it.replicas.contains(&router.broker_id()));
    let shards = own.map(|(index, partition)| {
        let mut it = ReplicaShard::default();
        (it.topic_id, it.index) = (topic.id, index);
        it.slot = partition.slot().map(|slot| slot.0);
        it.assigned_shard = shard_of(topic.id, index, partition.slot(), router.shards());
        if let Some(local) = logs.get(&TopicPartition {
            topic_id: topic.id,
            partition: index,
        }) {
            it.shard = local.log.map(|_| local.shard);
            it.obstacle = local.obstacle.as_deref().map(str::to_owned);
        }
        it
    });
    shards.collect()
}

fn standing(broker: &BrokerRegistration) -> BrokerStanding {
    BrokerStanding {
        id: broker.id,
        fenced: broker.fenced,
        draining: broker.draining || (broker.stopping && !broker.fenced),
        rack: broker.rack.clone(),
        highest_feature_level: broker.features.highest,
    }
}

fn describe(topic: &TopicImage, logs: &ReplicaLogs) -> TopicReplicas {
    let partitions = topic.indexed_partitions().map(|(index, partition)| {
        let id = TopicPartition {
            topic_id: topic.id,
            partition: index,
        };
        PartitionReplicas {
            index,
            leader: partition.leader,
            leader_epoch: partition.leader_epoch,
            min_in_sync: u16::try_from(topic.min_in_sync(partition)).unwrap_or(u16::MAX),
            replicas: partition.replicas.to_vec(),
            in_sync: partition.in_sync_replicas.to_vec(),
            eligible: partition.eligible.to_vec(),
            adding: partition.adding.to_vec(),
            removing: partition.removing.to_vec(),
            last_known_leader: partition.last_known_leader,
            successor: partition.successor,
            recovering_since: partition.recovering_since,
            logs: Vec::from_iter(logs.get(&id).and_then(|it| it.log)),
        }
    });
    let mut lists = THROTTLED_REPLICAS
        .iter()
        .filter_map(|it| topic.configs.get(*it));
    TopicReplicas {
        error: ErrorCode::None,
        name: topic.name.to_string(),
        id: topic.id,
        internal: topic.internal,
        throttled: lists.any(|list| !list.is_empty()),
        partitions: partitions.collect(),
    }
}

fn unknown(selector: TopicSelector, error: ErrorCode) -> TopicReplicas {
    let (name, id) = name_and_id(selector);
    TopicReplicas {
        error,
        name,
        id,
        internal: false,
        throttled: false,
        partitions: Vec::new(),
    }
}
