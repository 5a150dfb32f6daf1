//! DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets.

use corelog_listener::groups::CONCURRENT_GROUPS;
use corelog_listener::kafka::{RequestContext, Response};
use corelog_listener::{CloseReason, duplicates};
use corelog_protocol::kafka::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsResponsePartition as AlteredPartition,
    AlterShareGroupOffsetsResponseTopic as AlteredTopic,
};
use corelog_protocol::kafka::messages::delete_share_group_offsets::DeleteShareGroupOffsetsResponseTopic as DeletedTopic;
use corelog_protocol::kafka::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequestTopic as NamedTopic,
    DescribeShareGroupOffsetsResponseGroup as DescribedGroup,
    DescribeShareGroupOffsetsResponsePartition as DescribedPartition,
    DescribeShareGroupOffsetsResponseTopic as DescribedTopic,
};
use corelog_protocol::kafka::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse,
};
use corelog_protocol::{ErrorCode, LeaderEpoch, TopicId};
use corelog_security::Operation;
use corelog_types::ApiError;
use futures_util::{StreamExt, stream};

use crate::errors::error_code;
use crate::operations::share_groups::{self, OffsetReset, Progress};

pub(super) async fn describe(context: &RequestContext) -> Result<Response, CloseReason> {
    let mut request: DescribeShareGroupOffsetsRequest<'_> = context.decode()?;
    duplicates::limit(&mut request.groups, |group| group.group_id);
    let results: Vec<_> = stream::iter(&request.groups)
        .map(|group| {
            let named = group
                .topics
                .as_ref()
                .map(|topics| topics.iter().map(|it| it.topic_name).collect());
            share_groups::describe_offsets(context.access(), group.group_id, named)
        })
        .buffered(CONCURRENT_GROUPS)
        .collect()
        .await;
    let groups = request.groups.iter().zip(&results).map(|(group, result)| {
        let mut described = DescribedGroup {
            group_id: group.group_id,
            ..Default::default()
        };
        let progress = match result {
            Ok(progress) => &progress[..],
            // As in Kafka, an unknown group merely has no offsets.
            Err(error) if error.code == ErrorCode::GroupIdNotFound => &[],
            Err(error) => {
                (described.error_code, described.error_message) = error_parts(context, Some(error));
                return described;
            }
        };
        described.topics = match &group.topics {
            Some(topics) => topics
                .iter()
                .map(|it| named_topic(context, it, progress))
                .collect(),
            None => all_topics(progress),
        };
        described
    });
    Ok(context.reply(&DescribeShareGroupOffsetsResponse {
        groups: groups.collect(),
        ..Default::default()
    }))
}

fn all_topics(progress: &[Progress]) -> Vec<DescribedTopic<'_>> {
    let topics = progress.chunk_by(|one, next| one.offset.topic == next.offset.topic);
    let topics = topics.map(|partitions| DescribedTopic {
        topic_name: &partitions[0].offset.topic,
        topic_id: partitions[0].offset.partition.topic_id,
        partitions: partitions.iter().map(described_partition).collect(),
    });
    topics.collect()
}

fn named_topic<'a>(
    context: &RequestContext,
    topic: &NamedTopic<'a>,
    progress: &[Progress],
) -> DescribedTopic<'a> {
    let name = topic.topic_name;
    let error = error_code(&context.access().check_topic(Operation::Describe, name));
    let partitions = topic.partitions.iter().map(|&index| {
        let found = progress.binary_search_by_key(&(name, index), |it| {
            (&it.offset.topic, it.offset.partition.partition.get())
        });
        match found {
            Ok(at) if !error.is_error() => described_partition(&progress[at]),
            _ => DescribedPartition {
                partition_index: index,
                start_offset: -1,
                error_code: context.record_error(error),
                ..Default::default()
            },
        }
    });
    DescribedTopic {
        topic_name: name,
        topic_id: visible_id(context, name),
        partitions: partitions.collect(),
    }
}

fn described_partition(Progress { offset, lag }: &Progress) -> DescribedPartition<'static> {
    DescribedPartition {
        partition_index: offset.partition.partition.get(),
        start_offset: offset.start_offset.get(),
        leader_epoch: LeaderEpoch::to_sentinel(offset.leader_epoch),
        lag: lag.unwrap_or(-1),
        ..Default::default()
    }
}

pub(super) async fn alter(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: AlterShareGroupOffsetsRequest<'_> = context.decode()?;
    let mut reset = OffsetReset::new(context.access(), request.group_id);
    let mut responses = Vec::new();
    for topic in &request.topics {
        let partitions = topic.partitions.iter().map(|it| {
            let error =
                error_code(&reset.add(topic.topic_name, it.partition_index, it.start_offset));
            AlteredPartition {
                partition_index: it.partition_index,
                error_code: context.record_error(error),
                // A message would repeat the topic's name for each partition.
                error_message: None,
            }
        });
        responses.push(AlteredTopic {
            topic_name: topic.topic_name,
            topic_id: visible_id(context, topic.topic_name),
            partitions: partitions.collect(),
        });
    }
    let error = reset.apply().await.err();
    if error.is_some() {
        responses.clear();
    }
    let (error_code, error_message) = error_parts(context, error.as_ref());
    Ok(context.reply(&AlterShareGroupOffsetsResponse {
        error_code,
        error_message,
        responses,
        ..Default::default()
    }))
}

pub(super) async fn delete(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: DeleteShareGroupOffsetsRequest<'_> = context.decode()?;
    let mut topics: Vec<&str> = request.topics.iter().map(|it| it.topic_name).collect();
    duplicates::limit(&mut topics, |name| *name);
    let results = share_groups::delete_offsets(context.access(), request.group_id, &topics).await;
    let responses = topics.iter().zip(results.iter().flatten());
    let responses = responses.map(|(name, result)| {
        let (error_code, error_message) = error_parts(context, result.as_ref().err());
        DeletedTopic {
            topic_name: name,
            topic_id: visible_id(context, name),
            error_code,
            error_message,
        }
    });
    let (error_code, error_message) = error_parts(context, results.as_ref().err());
    Ok(context.reply(&DeleteShareGroupOffsetsResponse {
        error_code,
        error_message,
        responses: responses.collect(),
        ..Default::default()
    }))
}

/// The zero id if the topic does not exist, or the client may not know that it does.
fn visible_id(context: &RequestContext, name: &str) -> TopicId {
    let id = context.router().image().topic(name).map(|topic| topic.id);
    id.filter(|_| context.access().may_describe_topic(name))
        .unwrap_or_default()
}

fn error_parts<'a>(
    context: &RequestContext,
    error: Option<&'a ApiError>,
) -> (i16, Option<&'a str>) {
    let code = error.map_or(ErrorCode::None, |it| it.code);
    (context.record_error(code), error.map(|it| &*it.message))
}
