//! CreatePartitions, forwarded to the controller. Responds once every shard has opened its
//! partitions.

use corelog_metadata::command::{Command, MorePartitions, Outcome};
use corelog_protocol::native::messages::{CreatePartitionsRequest, CreatePartitionsResponse};
use corelog_shard::Router;
use corelog_types::ApiError;

use super::alter_topic_configs::altered_topic;
use crate::topics::wrong_outcome;

/// # Errors
/// The whole command failed.
pub(super) async fn handle(
    router: Router,
    request: CreatePartitionsRequest,
) -> Result<CreatePartitionsResponse, ApiError> {
    let topics = request
        .topics
        .into_iter()
        .map(|topic| MorePartitions {
            name: topic.name,
            count: topic.count,
            assignment: None,
        })
        .collect();
    let command = Command::CreatePartitions {
        topics,
        validate_only: request.validate_only,
    };
    match router.send_to_controller(command).await {
        Ok(Outcome::CreatePartitions(results)) => Ok(CreatePartitionsResponse {
            topics: results.into_iter().map(altered_topic).collect(),
        }),
        other => Err(wrong_outcome(other)),
    }
}
