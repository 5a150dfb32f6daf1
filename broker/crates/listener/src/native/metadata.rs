//! Metadata: live brokers, topics, leaders and shards, from this shard's image.

use corelog_metadata::{MetadataImage, PartitionImage, TopicImage, shard_of};
use corelog_protocol::native::messages::{
    BrokerInfo, MetadataRequest, MetadataResponse, PartitionMetadata, TopicMetadata, TopicSelector,
};
use corelog_protocol::{BrokerId, Durability, ErrorCode, PartitionIndex, ShardId, TopicId};
use corelog_shard::Router;

use crate::duplicates;
use crate::local_address::LocalAddress;

pub(super) fn handle(
    router: &Router,
    local_address: &LocalAddress,
    request: MetadataRequest,
) -> MetadataResponse {
    let image = router.image();
    let brokers = image
        .live_brokers()
        .map(|broker| {
            let (host, port) = local_address.native_address(broker);
            BrokerInfo {
                id: broker.id,
                host,
                port,
                shards: broker.shards,
            }
        })
        .collect();
    let topics = match request.topics {
        None => image
            .topics()
            .map(|topic| describe(router, &image, topic))
            .collect(),
        Some(mut selectors) => {
            duplicates::limit(&mut selectors, TopicSelector::clone);
            selectors
                .into_iter()
                .map(|selector| match find(&image, &selector) {
                    Some(topic) => describe(router, &image, topic),
                    None => unknown(selector),
                })
                .collect()
        }
    };
    MetadataResponse {
        cluster_id: image.cluster_id.to_string(),
        controller: Some(router.broker_id()),
        metadata_offset: image.offset,
        metadata_epoch: image.epoch,
        brokers,
        topics,
    }
}

/// Handles a request that [names an unknown topic](names_unknown_topic). A broker with stale
/// metadata cannot know that the topic does not exist, so it returns the retriable
/// LEADER_NOT_AVAILABLE.
pub(super) async fn respond_after_catching_up(
    router: Router,
    local_address: LocalAddress,
    request: MetadataRequest,
) -> MetadataResponse {
    let is_behind = !router.catch_up_with_metadata().await;
    let mut response = handle(&router, &local_address, request);
    for topic in &mut response.topics {
        if is_behind && topic.error == ErrorCode::UnknownTopicOrPartition {
            topic.error = ErrorCode::LeaderNotAvailable;
        }
    }
    response
}

/// Whether a topic is missing from this shard's image but may be known to another broker.
pub(super) fn names_unknown_topic(router: &Router, topics: Option<&[TopicSelector]>) -> bool {
    let image = router.image();
    let mut selectors = topics.unwrap_or_default().iter();
    image.brokers.len() > 1 && selectors.any(|it| find(&image, it).is_none())
}

/// The topic that a selector names.
pub(super) fn find<'a>(
    image: &'a MetadataImage,
    selector: &TopicSelector,
) -> Option<&'a TopicImage> {
    let topic = match selector {
        TopicSelector::Name(name) => image.topic(name),
        TopicSelector::Id(id) => image.topic_by_id(*id),
    };
    topic.map(|topic| &**topic)
}

/// The error code, name and id to report for an unknown topic.
pub(super) fn missing(selector: TopicSelector) -> (ErrorCode, String, TopicId) {
    match selector {
        TopicSelector::Name(name) => (ErrorCode::UnknownTopicOrPartition, name, TopicId::ZERO),
        TopicSelector::Id(id) => (ErrorCode::UnknownTopicId, String::new(), id),
    }
}

/// The shard that owns a partition on its leader; shard 0 where there is no leader to ask.
pub(super) fn leader_shard(
    image: &MetadataImage,
    topic_id: TopicId,
    index: PartitionIndex,
    leader: Option<BrokerId>,
) -> ShardId {
    match leader.and_then(|leader| image.brokers.get(&leader)) {
        Some(broker) => shard_of(topic_id, index, broker.shards),
        None => ShardId::new(0),
    }
}

fn describe(router: &Router, image: &MetadataImage, topic: &TopicImage) -> TopicMetadata {
    let leader = |it: &PartitionImage| it.leader.filter(|_| !router.is_replaced_as_leader(it));
    let partition = |(index, partition): (PartitionIndex, &PartitionImage)| PartitionMetadata {
        error: match leader(partition) {
            Some(_) => ErrorCode::None,
            None => ErrorCode::LeaderNotAvailable,
        },
        index,
        leader: leader(partition),
        leader_shard: leader_shard(image, topic.id, index, partition.leader),
        leader_epoch: partition.leader_epoch,
        replicas: partition.replicas.to_vec(),
        in_sync_replicas: partition.in_sync_replicas.to_vec(),
    };
    TopicMetadata {
        error: ErrorCode::None,
        name: topic.name.to_string(),
        id: topic.id,
        durability: topic.config.durability,
        internal: topic.internal,
        partitions: topic.indexed_partitions().map(partition).collect(),
    }
}

fn unknown(selector: TopicSelector) -> TopicMetadata {
    let (error, name, id) = missing(selector);
    TopicMetadata {
        error,
        name,
        id,
        durability: Durability::default(),
        internal: false,
        partitions: Vec::new(),
    }
}
