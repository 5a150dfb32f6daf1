//! DescribeTopics: configuration from the image, offsets and sizes from the partitions that this broker leads.

use corelog_config::{ConfigDescription, ValueSource};
use corelog_listener::native::metadata::{
    find, leader_shard, name_and_id, names_unknown_topic, visible_topics,
};
use corelog_listener::{Access, duplicates};
use corelog_metadata::{MetadataImage, PartitionImage, TopicImage};
use corelog_protocol::native::messages::{
    ConfigEntry, ConfigSource, DescribeTopicsRequest, DescribeTopicsResponse, PartitionDescription,
    TopicDescription, TopicSelector,
};
use corelog_protocol::{ErrorCode, Offset, PartitionIndex};
use corelog_replica::partition::DescribeOutcome;
use corelog_security::{Operation, ResourceType};
use corelog_shard::UnprovenLeaderships;
use corelog_types::TopicPartition;

pub(super) async fn handle(
    access: &Access,
    request: DescribeTopicsRequest,
) -> DescribeTopicsResponse {
    let router = access.router();
    let is_behind = names_unknown_topic(access, request.topics.as_deref())
        && !router.catch_up_with_metadata().await;
    let image = router.image();
    let found: Vec<Result<&TopicImage, _>> = match request.topics {
        None => visible_topics(access, &image).map(Ok).collect(),
        Some(mut selectors) => {
            duplicates::limit(&mut selectors, TopicSelector::clone);
            let find =
                |selector| find(access, &image, &selector).map_err(|error| (selector, error));
            selectors.into_iter().map(find).collect()
        }
    };
    let unproven = router
        .unproven_leaderships(found.iter().flatten().copied())
        .await;
    let led = found.iter().flatten().flat_map(|topic| {
        let led = topic
            .indexed_partitions()
            .filter(|(_, partition)| is_led(access, partition));
        led.map(|(partition, _)| TopicPartition {
            topic_id: topic.id,
            partition,
        })
    });
    let mut outcomes = router.describe(led.collect()).await.into_iter();
    let topics = found.into_iter().map(|topic| match topic {
        Ok(topic) => describe(access, &image, topic, &unproven, &mut outcomes),
        Err((selector, error)) => unknown(selector, error, is_behind),
    });
    DescribeTopicsResponse {
        topics: topics.collect(),
    }
}

fn is_led(access: &Access, partition: &PartitionImage) -> bool {
    partition.leader == Some(access.router().broker_id())
}

/// Takes one of `outcomes` for each partition that this broker leads.
fn describe(
    access: &Access,
    image: &MetadataImage,
    topic: &TopicImage,
    unproven: &UnprovenLeaderships,
    outcomes: &mut impl Iterator<Item = DescribeOutcome>,
) -> TopicDescription {
    let partitions = topic
        .indexed_partitions()
        .map(|(index, partition)| {
            let outcome = is_led(access, partition).then(|| outcomes.next()).flatten();
            let mut described = describe_partition(image, topic, (index, partition), outcome);
            described
                .leader
                .take_if(|_| unproven.contains(topic.id, index));
            described
        })
        .collect();
    TopicDescription {
        error: ErrorCode::None,
        error_message: None,
        name: topic.name.to_string(),
        id: topic.id,
        internal: topic.internal,
        configs: visible_configs(access, image, topic),
        partitions,
    }
}

/// A reader learns how long tombstones last: it cannot otherwise tell whether it has missed one.
fn visible_configs(access: &Access, image: &MetadataImage, topic: &TopicImage) -> Vec<ConfigEntry> {
    let allowed = access.operations(ResourceType::Topic, &topic.name);
    let mut configs = configs(image, topic);
    if !allowed.contains(Operation::DescribeConfigs) {
        configs.retain(|it| it.name == "delete.retention.ms" && allowed.contains(Operation::Read));
    }
    configs
}

/// Offsets are zero where the partition could not be asked: another broker leads it, it is being
/// opened, or its log directory failed.
fn describe_partition(
    image: &MetadataImage,
    topic: &TopicImage,
    (index, partition): (PartitionIndex, &PartitionImage),
    outcome: Option<DescribeOutcome>,
) -> PartitionDescription {
    let marks = outcome.as_ref().and_then(|outcome| outcome.marks);
    let size = outcome.and_then(|outcome| outcome.result.ok());
    PartitionDescription {
        index,
        leader: partition.leader,
        leader_shard: leader_shard(image, topic.id, index, partition.leader),
        leader_epoch: partition.leader_epoch,
        replicas: partition.replicas.to_vec(),
        in_sync_replicas: partition.in_sync_replicas.to_vec(),
        log_start_offset: marks.map_or(Offset::ZERO, |marks| marks.log_start_offset),
        high_watermark: marks.map_or(Offset::ZERO, |marks| marks.high_watermark),
        last_stable_offset: marks.map_or(Offset::ZERO, |marks| marks.last_stable_offset),
        log_end_offset: size.map_or(Offset::ZERO, |size| size.log_end_offset),
        size_bytes: size.map_or(0, |size| size.size_bytes),
    }
}

/// A topic's effective configs and their sources.
pub(super) fn configs(image: &MetadataImage, topic: &TopicImage) -> Vec<ConfigEntry> {
    image
        .describe_topic(topic)
        .into_iter()
        .map(config_entry)
        .collect()
}

pub(super) fn config_entry(config: ConfigDescription) -> ConfigEntry {
    ConfigEntry {
        name: config.name.to_owned(),
        value: config.value,
        source: config_source(config.source),
        read_only: config.read_only,
    }
}

pub(super) fn config_source(source: ValueSource) -> ConfigSource {
    match source {
        ValueSource::Default => ConfigSource::Default,
        ValueSource::Broker | ValueSource::AllBrokers | ValueSource::ThisBroker => {
            ConfigSource::Broker
        }
        ValueSource::Topic => ConfigSource::Topic,
    }
}

fn unknown(selector: TopicSelector, error: ErrorCode, is_behind: bool) -> TopicDescription {
    let (name, id) = name_and_id(selector);
    let error = match error {
        ErrorCode::UnknownTopicOrPartition if is_behind => ErrorCode::LeaderNotAvailable,
        error => error,
    };
    TopicDescription {
        error,
        error_message: Some(error.message().to_owned()),
        name,
        id,
        internal: false,
        configs: Vec::new(),
        partitions: Vec::new(),
    }
}
