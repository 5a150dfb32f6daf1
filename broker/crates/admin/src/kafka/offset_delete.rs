//! Handles OffsetDelete requests (KIP-496).

use corelog_listener::CloseReason;
use corelog_listener::groups::group_id_or_none;
use corelog_listener::kafka::{RequestContext, Response};
use corelog_protocol::kafka::messages::offset_delete::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use corelog_protocol::kafka::messages::{OffsetDeleteRequest, OffsetDeleteResponse};
use corelog_protocol::{ErrorCode, PartitionIndex};
use corelog_types::{ApiError, GroupId};

use crate::operations::groups::{self, PartitionsByTopic, check_batch_size};

pub(super) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: OffsetDeleteRequest<'_> = context.decode()?;
    let outcome = match parse_deletion(&request) {
        Ok((group, topics)) => {
            groups::delete_offsets(context.access(), group, topics)
                .await
                .0
        }
        Err(rejection) => Err(rejection),
    };
    let deleted = match outcome {
        Ok(deleted) => deleted,
        Err(rejection) => {
            return Ok(context.reply(&OffsetDeleteResponse {
                error_code: context.record_error(rejection.code),
                ..Default::default()
            }));
        }
    };
    let image = context.router().image();
    let topics = request.topics.iter().zip(deleted).map(|(topic, deleted)| {
        let known = image.topic(topic.name);
        OffsetDeleteResponseTopic {
            name: topic.name,
            partitions: topic
                .partitions
                .iter()
                .map(|partition| {
                    let exists =
                        known.is_some_and(|it| it.has_partition(partition.partition_index));
                    let error = match &deleted {
                        Err(error) => error.code,
                        Ok(()) if exists => ErrorCode::None,
                        Ok(()) => ErrorCode::UnknownTopicOrPartition,
                    };
                    OffsetDeleteResponsePartition {
                        partition_index: partition.partition_index,
                        error_code: context.record_error(error),
                    }
                })
                .collect(),
        }
    });
    Ok(context.reply(&OffsetDeleteResponse {
        topics: topics.collect(),
        ..Default::default()
    }))
}

fn parse_deletion(
    request: &OffsetDeleteRequest<'_>,
) -> Result<(GroupId, PartitionsByTopic), ApiError> {
    let sizes = request.topics.iter();
    check_batch_size(
        request.group_id,
        sizes.map(|topic| (topic.name, topic.partitions.len())),
    )?;
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter();
        let valid = partitions.filter_map(|it| PartitionIndex::from_sentinel(it.partition_index));
        (topic.name.to_owned(), valid.collect())
    });
    Ok((group_id_or_none(request.group_id)?, topics.collect()))
}
