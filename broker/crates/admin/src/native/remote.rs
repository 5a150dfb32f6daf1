//! DescribeRemoteLogs, from this broker's image, and RestoreTopic, forwarded to the controller.

use std::collections::HashSet;

use corelog_listener::Access;
use corelog_metadata::command::{NewTopic, RestoredTopic};
use corelog_metadata::{DroppedLog, LogId, MetadataImage, RemoteRange, TopicImage};
use corelog_protocol::native::messages::{
    DescribeRemoteLogsRequest, DescribeRemoteLogsResponse, DroppedRemoteLog, RemotePartition,
    RestoreTopicRequest, RestoreTopicResponse, TieredTopic,
};
use corelog_security::{CLUSTER_NAME, Operation, ResourceType};
use corelog_types::ApiError;

use crate::errors::{command_error, item_error};
use crate::operations::cluster::ClusterAdmin;

/// # Errors
/// The client may not describe a topic that it names, or the cluster if it names none. A list of
/// all is never cut to its rights, because a log that is not in it would seem to be an orphan.
pub(super) fn describe(
    access: &Access,
    request: DescribeRemoteLogsRequest,
) -> Result<DescribeRemoteLogsResponse, ApiError> {
    if request.topics.is_empty() {
        access.check_cluster(Operation::Describe)?;
    }
    for name in &request.topics {
        access.check_topic(Operation::Describe, name)?;
    }
    let image = access.router().image();
    let named: HashSet<&str> = request.topics.iter().map(String::as_str).collect();
    let is_wanted = |name: &str| named.is_empty() || named.contains(name);
    let topics = image.topics();
    let topics = topics.filter(|it| it.config.remote_storage_enable && is_wanted(&it.name));
    let dropped = image.remote.dropped().filter(|it| is_wanted(&it.topic));

    let mut response = DescribeRemoteLogsResponse::default();
    response.cluster_id = image.cluster_id.to_string();
    if access.may(
        Operation::DescribeConfigs,
        ResourceType::Cluster,
        CLUSTER_NAME,
    ) {
        response.store_url = image.remote_store_url(access.config());
    }
    response.topics = topics.map(|it| tiered_topic(&image, it)).collect();
    response.dropped = dropped.map(dropped_log).collect();
    Ok(response)
}

fn tiered_topic(image: &MetadataImage, topic: &TopicImage) -> TieredTopic {
    let partitions = topic.indexed_partitions().filter_map(|(index, _)| {
        let range = image.remote.range(topic.id, index)?;
        let mut it = RemotePartition::default();
        (it.index, it.last_epoch) = (index, range.last_epoch);
        (it.start_offset, it.end_offset) = (range.start, range.end);
        Some(it)
    });
    let mut it = TieredTopic::default();
    (it.name, it.id) = (topic.name.to_string(), topic.id);
    it.log_id = image.remote.log_id(topic.id).map(LogId::get);
    it.partitions = partitions.collect();
    it
}

fn dropped_log(log: &DroppedLog) -> DroppedRemoteLog {
    let mut it = DroppedRemoteLog::default();
    (it.topic, it.log_id) = (log.topic.clone(), log.log_id.get());
    (it.dropped_at_ms, it.emptied_at_ms) = (log.dropped_at_ms, log.emptied_at_ms);
    it
}

/// # Errors
/// The client may not alter the cluster, or the controller rejects the topic.
pub(super) async fn restore(
    access: &Access,
    request: RestoreTopicRequest,
) -> Result<RestoreTopicResponse, ApiError> {
    let ranges = request.partitions.iter().map(|it| {
        let (start, end, last_epoch) = (it.start_offset, it.end_offset, it.last_epoch);
        (
            it.index,
            RemoteRange {
                start,
                end,
                last_epoch,
            },
        )
    });
    let topic = RestoredTopic {
        topic: NewTopic {
            name: request.topic.name,
            partitions: request.topic.partitions,
            replication_factor: request.topic.replication_factor,
            configs: request.topic.configs,
            ..NewTopic::default()
        },
        log_id: LogId::new(request.log_id),
        leader_epoch: request.leader_epoch,
        ranges: ranges.collect(),
    };
    let admin = ClusterAdmin::new(access)?;
    let restored = admin.restore_topic(topic, request.validate_only).await;
    let mut response = RestoreTopicResponse::default();
    response.id = restored.map_err(command_error)?.map_err(item_error)?;
    Ok(response)
}
