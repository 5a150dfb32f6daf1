//! DeleteTopics, forwarded to the controller. Responds once no shard serves the topic.

use corelog_listener::Access;
use corelog_metadata::command::{self, TopicSelector};
use corelog_protocol::ErrorCode;
use corelog_protocol::native::messages::{
    self, DeleteTopicsRequest, DeleteTopicsResponse, DeletedTopic,
};
use corelog_types::ApiError;

use crate::errors::command_error;
use crate::operations::topics;

/// # Errors
/// The whole command failed.
pub(super) async fn handle(
    access: &Access,
    request: DeleteTopicsRequest,
) -> Result<DeleteTopicsResponse, ApiError> {
    let topics = request
        .topics
        .into_iter()
        .map(|selector| match selector {
            messages::TopicSelector::Name(name) => TopicSelector::Name(name),
            messages::TopicSelector::Id(id) => TopicSelector::Id(id),
        })
        .collect();
    let results = topics::delete(access, topics).await;
    let results = results.map_err(command_error)?;
    Ok(DeleteTopicsResponse {
        topics: results.into_iter().map(deleted_topic).collect(),
    })
}

fn deleted_topic(result: Result<command::DeletedTopic, command::TopicError>) -> DeletedTopic {
    match result {
        Ok(topic) => DeletedTopic {
            name: Some(topic.name),
            id: Some(topic.id),
            error: ErrorCode::None,
            error_message: None,
        },
        Err(error) => DeletedTopic {
            name: error.name,
            id: error.id,
            error: error.code,
            error_message: Some(error.message),
        },
    }
}
