//! DescribeTopicPartitions (KIP-966): paginated partition metadata.

use std::collections::BTreeSet;

use corelog_collections::InsertAll;
use corelog_listener::CloseReason;
use corelog_listener::kafka::{RequestContext, Response, authorized_operations};
use corelog_metadata::topic_name::check_name;
use corelog_metadata::{MetadataImage, PartitionImage, TopicImage};
use corelog_protocol::kafka::messages::describe_topic_partitions::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use corelog_protocol::kafka::messages::{
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
};
use corelog_protocol::{ErrorCode, PartitionIndex};
use corelog_security::Operation;
use corelog_shard::UnprovenLeaderships;

/// `max.request.partition.size.limit` of Kafka.
const PARTITIONS_MAX: usize = 2000;

pub(super) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: DescribeTopicPartitionsRequest<'_> = context.decode()?;
    let image = context.router().image();
    let access = context.access();
    let all = || {
        let names = image.topics().map(|topic| &*topic.name);
        names
            .filter(|name| access.may_describe_topic(name))
            .insert_all()
    };
    let mut names: BTreeSet<&str> = match &*request.topics {
        [] => all(),
        topics => topics.iter().map(|topic| topic.name).insert_all(),
    };
    let mut first = 0;
    if let Some(cursor) = &request.cursor {
        if cursor.partition_index < 0 {
            return Err(CloseReason::InvalidRequest {
                api: context.api,
                what: format!("the cursor's partition is {}", cursor.partition_index),
            });
        }
        names = names.split_off(cursor.topic_name);
        if names.first() == Some(&cursor.topic_name) {
            first = cursor.partition_index as usize;
        }
    }
    let found = names.iter().filter_map(|name| image.topic(name));
    let router = context.router();
    let unproven = router
        .unproven_leaderships(found.map(|topic| &**topic))
        .await;
    let limit = usize::try_from(request.response_partition_limit).unwrap_or(0);
    let mut remaining = limit.clamp(1, PARTITIONS_MAX);
    let mut topics = Vec::new();
    let mut next_cursor = None;
    for name in names {
        let topic = match access.topic_by_name(&image, Operation::Describe, name) {
            Ok(topic) => topic,
            Err(code) => {
                topics.push(missing(context, name, code));
                first = 0;
                continue;
            }
        };
        if remaining == 0 {
            next_cursor = Some((name, 0));
            break;
        }
        let partitions = topic.indexed_partitions().skip(first).take(remaining);
        let partitions: Vec<_> = partitions
            .map(|it| describe(context, &image, topic, it, &unproven))
            .collect();
        let end = first + partitions.len();
        remaining -= partitions.len();
        first = 0;
        topics.push(DescribeTopicPartitionsResponseTopic {
            name: Some(name),
            topic_id: topic.id,
            is_internal: topic.internal,
            partitions,
            topic_authorized_operations: authorized_operations::of_topic(
                context.access(),
                name,
                true,
            ),
            ..Default::default()
        });
        if end < topic.partitions.len() {
            next_cursor = Some((name, end as i32));
            break;
        }
    }
    let response = DescribeTopicPartitionsResponse {
        topics,
        next_cursor: next_cursor.map(|(topic_name, partition_index)| {
            Box::new(Cursor {
                topic_name,
                partition_index,
            })
        }),
        ..Default::default()
    };
    Ok(context.reply_to_lookup(&response, !unproven.is_empty()))
}

fn missing<'a>(
    context: &RequestContext,
    name: &'a str,
    code: ErrorCode,
) -> DescribeTopicPartitionsResponseTopic<'a> {
    let code = match code {
        ErrorCode::UnknownTopicOrPartition if check_name(name).is_err() => {
            ErrorCode::InvalidTopicException
        }
        code => context.unless_unproven(code, ErrorCode::LeaderNotAvailable),
    };
    DescribeTopicPartitionsResponseTopic {
        error_code: context.record_error(code),
        topic_authorized_operations: authorized_operations::of_topic(context.access(), name, true),
        name: Some(name),
        ..Default::default()
    }
}

fn describe(
    context: &RequestContext,
    image: &MetadataImage,
    topic: &TopicImage,
    (index, partition): (PartitionIndex, &PartitionImage),
    unproven: &UnprovenLeaderships,
) -> DescribeTopicPartitionsResponsePartition {
    let map = context.nodes(image);
    let mut nodes = map.of_partition(topic.id, index, partition);
    nodes.leader.take_if(|_| unproven.contains(topic.id, index));
    DescribeTopicPartitionsResponsePartition {
        error_code: nodes.error().code(),
        partition_index: index.get(),
        leader_id: nodes.leader.unwrap_or(-1),
        leader_epoch: partition.leader_epoch.get(),
        replica_nodes: nodes.replicas,
        isr_nodes: nodes.in_sync,
        eligible_leader_replicas: Some(map.of_replicas(topic.id, index, &partition.eligible)),
        last_known_elr: Some(map.of_replicas(
            topic.id,
            index,
            partition.last_known_leader.as_slice(),
        )),
        offline_replicas: nodes.offline,
    }
}
