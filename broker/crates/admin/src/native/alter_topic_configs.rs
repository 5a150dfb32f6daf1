//! AlterTopicConfigs, forwarded to the controller. Responds once every shard has applied the
//! change.

use corelog_listener::Access;
use corelog_metadata::command::{AlterTopic, ConfigChange, TopicError};
use corelog_protocol::ErrorCode;
use corelog_protocol::native::messages::{
    AlterTopicConfigsRequest, AlterTopicConfigsResponse, AlteredTopic,
};
use corelog_types::ApiError;

use crate::errors::{command_error, topic_error};
use crate::operations::configs::{self, Scope};

/// # Errors
/// The whole command failed.
pub(super) async fn handle(
    access: &Access,
    request: AlterTopicConfigsRequest,
) -> Result<AlterTopicConfigsResponse, ApiError> {
    let topics = request.topics.into_iter().map(|topic| {
        let permit = Scope::Topic(&topic.name).check_alter(access);
        let permit = permit.map_err(|denial| topic_error(&topic.name, denial))?;
        let changes = topic.changes.into_iter().map(|change| ConfigChange {
            name: change.name,
            value: change.value,
        });
        let (name, changes) = (topic.name, changes.collect());
        Ok((permit, AlterTopic { name, changes }))
    });
    let results = configs::alter_topics(access, topics.collect(), request.validate_only).await;
    let results = results.map_err(command_error)?;
    Ok(AlterTopicConfigsResponse {
        topics: results.into_iter().map(altered_topic).collect(),
    })
}

pub(super) fn altered_topic(result: Result<String, TopicError>) -> AlteredTopic {
    match result {
        Ok(name) => AlteredTopic {
            name,
            error: ErrorCode::None,
            error_message: None,
        },
        Err(error) => AlteredTopic {
            name: error.name.unwrap_or_default(),
            error: error.code,
            error_message: Some(error.message),
        },
    }
}
