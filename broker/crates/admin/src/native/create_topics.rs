//! CreateTopics, forwarded to the controller. Responds once every shard has opened its partitions.

use corelog_listener::Access;
use corelog_metadata::command::{self, NewTopic};
use corelog_protocol::native::messages::{CreateTopicsRequest, CreateTopicsResponse, CreatedTopic};
use corelog_protocol::{ErrorCode, TopicId};
use corelog_types::ApiError;

use super::describe_topics::config_entry;
use crate::errors::command_error;
use crate::operations::topics;

/// # Errors
/// The whole command failed.
pub(super) async fn handle(
    access: &Access,
    request: CreateTopicsRequest,
) -> Result<CreateTopicsResponse, ApiError> {
    let topics = request.topics.into_iter().map(|topic| NewTopic {
        name: topic.name,
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        configs: topic.configs,
        id: None,
        assignment: None,
    });
    let results = topics::create(access, topics.collect(), request.validate_only).await;
    let results = results.map_err(command_error)?;
    Ok(CreateTopicsResponse {
        topics: results.into_iter().map(created_topic).collect(),
    })
}

fn created_topic(result: Result<command::CreatedTopic, command::TopicError>) -> CreatedTopic {
    match result {
        Ok(topic) => CreatedTopic {
            name: topic.name,
            id: topic.id,
            error: ErrorCode::None,
            error_message: None,
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            configs: topic.configs.into_iter().map(config_entry).collect(),
        },
        Err(error) => CreatedTopic {
            name: error.name.unwrap_or_default(),
            id: TopicId::ZERO,
            error: error.code,
            error_message: Some(error.message),
            partitions: 0,
            replication_factor: 0,
            configs: Vec::new(),
        },
    }
}
