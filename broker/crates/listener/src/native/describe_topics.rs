//! DescribeTopics: configuration from the image, offsets and sizes from the partitions that this broker leads.

use std::rc::Rc;

use corelog_config::{ConfigDescription, ValueSource};
use corelog_metadata::{MetadataImage, PartitionImage, TopicImage};
use corelog_protocol::native::messages::{
    ConfigEntry, ConfigSource, DescribeTopicsRequest, DescribeTopicsResponse, PartitionDescription,
    TopicDescription, TopicSelector,
};
use corelog_protocol::{ErrorCode, Offset, PartitionIndex};
use corelog_replica::partition::DescribeOutcome;
use corelog_security::{Operation, ResourceType};
use corelog_types::TopicPartition;
use futures_util::{StreamExt, stream};

use super::metadata::{find, leader_shard, name_and_id, names_unknown_topic, visible_topics};
use crate::access::Access;
use crate::duplicates;

/// How many of a topic's partitions are queried concurrently.
const CONCURRENT_PARTITIONS: usize = 64;

pub(super) async fn handle(
    access: Rc<Access>,
    request: DescribeTopicsRequest,
) -> DescribeTopicsResponse {
    let router = access.router();
    let is_behind = names_unknown_topic(&access, request.topics.as_deref())
        && !router.catch_up_with_metadata().await;
    let image = router.image();
    let mut topics = Vec::new();
    match request.topics {
        None => {
            for topic in visible_topics(&access, &image) {
                topics.push(describe(&access, &image, topic).await);
            }
        }
        Some(mut selectors) => {
            duplicates::limit(&mut selectors, TopicSelector::clone);
            for selector in selectors {
                topics.push(match find(&access, &image, &selector) {
                    Ok(topic) => describe(&access, &image, topic).await,
                    Err(error) => unknown(selector, error, is_behind),
                });
            }
        }
    }
    DescribeTopicsResponse { topics }
}

async fn describe(access: &Access, image: &MetadataImage, topic: &TopicImage) -> TopicDescription {
    let router = access.router();
    let partitions = stream::iter(topic.indexed_partitions())
        .map(|(index, partition)| async move {
            let topic_partition = TopicPartition {
                topic_id: topic.id,
                partition: index,
            };
            let outcome = match partition.leader == Some(router.broker_id()) {
                true => Some(router.describe(topic_partition).await),
                false => None,
            };
            describe_partition(image, topic, (index, partition), outcome)
        })
        .buffered(CONCURRENT_PARTITIONS)
        .collect()
        .await;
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
