//! Metadata: live brokers, topics, leaders and shards, from this shard's image.

use std::rc::Rc;

use corelog_metadata::{MetadataImage, PartitionImage, TopicImage};
use corelog_protocol::native::messages::{
    BrokerInfo, MetadataRequest, MetadataResponse, PartitionMetadata, TopicMetadata, TopicSelector,
};
use corelog_protocol::{BrokerId, Durability, ErrorCode, PartitionIndex, ShardId, TopicId};
use corelog_security::Operation;
use corelog_shard::UnprovenLeaderships;

use crate::access::Access;
use crate::duplicates;
use crate::local_address::LocalAddress;

pub(super) fn handle(
    access: &Access,
    local_address: &LocalAddress,
    request: MetadataRequest,
    unproven: &UnprovenLeaderships,
) -> MetadataResponse {
    let router = access.router();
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
        None => visible_topics(access, &image)
            .map(|topic| describe(unproven, &image, topic))
            .collect(),
        Some(mut selectors) => {
            duplicates::limit(&mut selectors, TopicSelector::clone);
            selectors
                .into_iter()
                .map(|selector| match find(access, &image, &selector) {
                    Ok(topic) => describe(unproven, &image, topic),
                    Err(error) => unknown(selector, error),
                })
                .collect()
        }
    };
    MetadataResponse {
        cluster_id: image.cluster_id.to_string(),
        controller: (!router.is_outdated()).then(|| router.broker_id()),
        metadata_offset: image.offset,
        metadata_epoch: image.epoch,
        brokers,
        topics,
    }
}

/// Handles a request that [names an unknown topic](names_unknown_topic), or reaches an outdated
/// broker. With stale metadata, an unknown topic gets the retriable LEADER_NOT_AVAILABLE.
pub(super) async fn respond_after_catching_up(
    access: Rc<Access>,
    local_address: LocalAddress,
    request: MetadataRequest,
) -> MetadataResponse {
    let is_behind = !access.router().catch_up_with_metadata().await;
    let (router, image) = (access.router(), access.router().image());
    let unproven = match &request.topics {
        None => {
            router
                .unproven_leaderships(visible_topics(&access, &image))
                .await
        }
        Some(selectors) => {
            let found = selectors.iter().filter_map(|selector| match selector {
                TopicSelector::Name(name) => image.topic(name),
                TopicSelector::Id(id) => image.topic_by_id(*id),
            });
            router.unproven_leaderships(found.map(|it| &**it)).await
        }
    };
    let mut response = handle(&access, &local_address, request, &unproven);
    for topic in &mut response.topics {
        if is_behind && topic.error == ErrorCode::UnknownTopicOrPartition {
            topic.error = ErrorCode::LeaderNotAvailable;
        }
    }
    response
}

/// Whether a topic is missing from this shard's image but may be known to another broker.
pub fn names_unknown_topic(access: &Access, topics: Option<&[TopicSelector]>) -> bool {
    let image = access.router().image();
    let mut selectors = topics.unwrap_or_default().iter();
    image.brokers.len() > 1
        && selectors.any(|it| match it {
            TopicSelector::Name(name) => {
                access.may_describe_topic(name) && image.topic(name).is_none()
            }
            TopicSelector::Id(id) => image.topic_by_id(*id).is_none(),
        })
}

/// The topic that a selector names.
pub fn find<'a>(
    access: &Access,
    image: &'a MetadataImage,
    selector: &TopicSelector,
) -> Result<&'a TopicImage, ErrorCode> {
    match selector {
        TopicSelector::Name(name) => access.topic_by_name(image, Operation::Describe, name),
        TopicSelector::Id(id) => access.topic_by_id(image, Operation::Describe, *id),
    }
}

pub fn visible_topics<'a>(
    access: &Access,
    image: &'a MetadataImage,
) -> impl Iterator<Item = &'a TopicImage> {
    let topics = image.topics().map(|topic| &**topic);
    topics.filter(|topic| access.may_describe_topic(&topic.name))
}

/// The name and id for the response about a topic that is unknown or denied.
pub fn name_and_id(selector: TopicSelector) -> (String, TopicId) {
    match selector {
        TopicSelector::Name(name) => (name, TopicId::ZERO),
        TopicSelector::Id(id) => (String::new(), id),
    }
}

/// The shard that owns a partition on its leader; shard 0 where there is no leader to ask.
pub fn leader_shard(
    image: &MetadataImage,
    topic_id: TopicId,
    index: PartitionIndex,
    leader: Option<BrokerId>,
) -> ShardId {
    match leader.and_then(|leader| image.brokers.get(&leader)) {
        Some(broker) => image.shard_of(topic_id, index, broker.shards),
        None => ShardId::new(0),
    }
}

fn describe(
    unproven: &UnprovenLeaderships,
    image: &MetadataImage,
    topic: &TopicImage,
) -> TopicMetadata {
    let leader =
        |index, it: &PartitionImage| it.leader.filter(|_| !unproven.contains(topic.id, index));
    let partition = |(index, partition): (PartitionIndex, &PartitionImage)| PartitionMetadata {
        error: match leader(index, partition) {
            Some(_) => ErrorCode::None,
            None => ErrorCode::LeaderNotAvailable,
        },
        index,
        leader: leader(index, partition),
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

fn unknown(selector: TopicSelector, error: ErrorCode) -> TopicMetadata {
    let (name, id) = name_and_id(selector);
    TopicMetadata {
        error,
        name,
        id,
        durability: Durability::default(),
        internal: false,
        partitions: Vec::new(),
    }
}
