//! Handles OffsetDelete requests.

use corelog_listener::Access;
use corelog_listener::groups::{check_named_once, group_id};
use corelog_protocol::ErrorCode;
use corelog_protocol::native::messages::{
    OffsetDeleteRequest, OffsetDeleteResponse, OffsetDeleteTopicResponse, OffsetPartitionError,
};
use corelog_types::{ApiError, GroupId};

use super::error_parts;
use crate::operations::groups::{self, PartitionsByTopic};

pub(super) async fn handle(access: &Access, request: OffsetDeleteRequest) -> OffsetDeleteResponse {
    let error_response = |rejection: ApiError| {
        access.record_error(rejection.code);
        let (error, message) = error_parts(rejection);
        OffsetDeleteResponse::refused(error, message)
    };
    let (group, topics) = match parse_deletion(&request) {
        Ok(parsed) => parsed,
        Err(rejection) => return error_response(rejection),
    };
    let (result, hint) = groups::delete_offsets(access, group, topics).await;
    let mut response = match result {
        Ok(deleted) => OffsetDeleteResponse {
            error: ErrorCode::None,
            error_message: None,
            topics: deleted_by_topic(&request, deleted),
            hint: None,
        },
        Err(rejection) => error_response(rejection),
    };
    response.hint = hint;
    response
}

fn parse_deletion(request: &OffsetDeleteRequest) -> Result<(GroupId, PartitionsByTopic), ApiError> {
    let sizes = request.topics.iter();
    let sizes = sizes.map(|topic| (&*topic.name, topic.partitions.len()));
    groups::check_batch_size(&request.group, sizes)?;
    let named = request.topics.iter();
    let named = named.map(|topic| (&topic.name, topic.partitions.iter().copied()));
    check_named_once(named)?;
    let topics = request.topics.iter();
    let topics = topics.map(|topic| (topic.name.clone(), topic.partitions.clone()));
    Ok((group_id(&request.group)?, topics.collect()))
}

/// Expands the coordinator's per-topic results, which are in request order, to partitions.
fn deleted_by_topic(
    request: &OffsetDeleteRequest,
    deleted: Vec<Result<(), ApiError>>,
) -> Vec<OffsetDeleteTopicResponse> {
    let topics = request.topics.iter().zip(deleted).map(|(topic, deleted)| {
        let (error, error_message) = match deleted {
            Ok(()) => (ErrorCode::None, None),
            Err(rejection) => error_parts(rejection),
        };
        let partitions = topic
            .partitions
            .iter()
            .map(|partition| OffsetPartitionError {
                partition: *partition,
                error,
                error_message: error_message.clone(),
            });
        OffsetDeleteTopicResponse {
            name: topic.name.clone(),
            partitions: partitions.collect(),
        }
    });
    topics.collect()
}
