//! AlterTopicConfigs, forwarded to the controller. Responds once every shard has applied the
//! change.

use std::rc::Rc;

use corelog_metadata::command::{AlterTopic, Command, ConfigChange, Outcome, TopicError};
use corelog_protocol::ErrorCode;
use corelog_protocol::native::messages::{
    AlterTopicConfigsRequest, AlterTopicConfigsResponse, AlteredTopic,
};
use corelog_types::ApiError;

use crate::access::Access;
use crate::topics::wrong_outcome;

/// # Errors
/// The whole command failed.
pub(super) async fn handle(
    access: Rc<Access>,
    request: AlterTopicConfigsRequest,
) -> Result<AlterTopicConfigsResponse, ApiError> {
    let topics = request
        .topics
        .into_iter()
        .map(|topic| AlterTopic {
            name: topic.name,
            changes: topic
                .changes
                .into_iter()
                .map(|change| ConfigChange {
                    name: change.name,
                    value: change.value,
                })
                .collect(),
        })
        .collect();
    let command = Command::AlterTopicConfigs {
        topics,
        validate_only: request.validate_only,
    };
    match access.send_to_controller(command).await {
        Ok(Outcome::AlterTopicConfigs(results)) => Ok(AlterTopicConfigsResponse {
            topics: results.into_iter().map(altered_topic).collect(),
        }),
        other => Err(wrong_outcome(other)),
    }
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
