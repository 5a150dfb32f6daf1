//! Topic requests to the controller, shared by both protocols.

use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command::{Command, CreatedTopic, NewTopic, Outcome, TopicError};
use corelog_metadata::is_internal;
use corelog_protocol::ErrorCode;
use corelog_types::ApiError;

use crate::access::Access;

/// Creates topics for a client. Returns one result per topic, in order.
///
/// # Errors
/// The whole command failed.
pub(super) async fn create(
    access: &Access,
    topics: Vec<NewTopic>,
    validate_only: bool,
) -> Result<Vec<Result<CreatedTopic, TopicError>>, ApiError> {
    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    // One that exists gets TOPIC_ALREADY_EXISTS, which scripts tolerate. It cannot be deleted.
    let image = access.router().image();
    let is_reserved =
        |name: &str| is_internal(name) && image.topic(name).is_none_or(|it| !it.internal);
    let topics = topics.into_iter().filter(|it| !is_reserved(&it.name));
    let command = Command::CreateTopics {
        topics: topics.collect(),
        validate_only,
    };
    let results = match access.send_to_controller(command).await {
        Ok(Outcome::CreateTopics(results)) => results,
        other => return Err(wrong_outcome(other)),
    };
    let mut results = results.into_iter();
    let results = names.iter().filter_map(|name| match is_reserved(name) {
        true => Some(Err(internal_topic_error(name))),
        false => results.next(),
    });
    Ok(results.collect())
}

fn internal_topic_error(name: &str) -> TopicError {
    let message = format!(
        "topic `{name}` is the cluster's own: it is made when it is needed, with the settings that it \
         needs"
    );
    TopicError::named(name, ErrorCode::InvalidTopicException, message)
}

/// Converts a controller failure to an API error. The caller has already matched the expected
/// outcome.
pub(super) fn wrong_outcome(outcome: Result<Outcome, ControllerError>) -> ApiError {
    match outcome {
        Err(error) => ApiError::new(error.code(), error.to_string()),
        Ok(outcome) => {
            unreachable!("the controller's response does not match the command: {outcome:?}")
        }
    }
}
