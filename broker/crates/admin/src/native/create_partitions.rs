//! CreatePartitions, forwarded to the controller. Responds once every shard has opened its
//! partitions.

use corelog_listener::Access;
use corelog_metadata::command::MorePartitions;
use corelog_protocol::native::messages::{CreatePartitionsRequest, CreatePartitionsResponse};
use corelog_types::ApiError;

use super::alter_topic_configs::altered_topic;
use crate::errors::command_error;
use crate::operations::topics;

/// # Errors
/// The whole command failed.
pub(super) async fn handle(
    access: &Access,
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
    let results = topics::create_partitions(access, topics, request.validate_only).await;
    let results = results.map_err(command_error)?;
    Ok(CreatePartitionsResponse {
        topics: results.into_iter().map(altered_topic).collect(),
    })
}
