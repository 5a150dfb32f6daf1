//! CreatePartitions, forwarded to the controller. Responds once every shard has opened its
//! partitions.

use std::rc::Rc;

use corelog_metadata::command::{Command, MorePartitions, Outcome};
use corelog_protocol::native::messages::{CreatePartitionsRequest, CreatePartitionsResponse};
use corelog_types::ApiError;

use super::alter_topic_configs::altered_topic;
use crate::access::Access;
use crate::topics::wrong_outcome;

/// # Errors
/// The whole command failed.
pub(super) async fn handle(
    access: Rc<Access>,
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
    match access.send_to_controller(command).await {
        Ok(Outcome::CreatePartitions(results)) => Ok(CreatePartitionsResponse {
            topics: results.into_iter().map(altered_topic).collect(),
        }),
        other => Err(wrong_outcome(other)),
    }
}
