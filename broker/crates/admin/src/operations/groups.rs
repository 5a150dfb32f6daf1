//! Lists, describes and deletes groups, and deletes their offsets.

use std::collections::BTreeSet;

use corelog_collections::InsertAll;
use corelog_coordinator::group::classic::{GroupDescription, GroupState};
use corelog_coordinator::group::consumer::Partitions;
use corelog_coordinator::group::coordinator::{Command, Description, ListedGroup, Response};
use corelog_listener::Access;
use corelog_listener::groups::{OFFSET_BYTES, call_coordinator, group_id_or_none};
use corelog_metadata::TOPIC_NAME_BYTES_MAX;
use corelog_protocol::{ErrorCode, PartitionIndex, RouteHint};
use corelog_security::{Operation, ResourceType};
use corelog_types::{ApiError, GroupId};

use super::audit::audited;
use crate::errors::error_code;

/// The maximum size of the records of one deletion or reset of offsets, which go in one batch.
const CHANGE_BYTES_MAX: usize = 8 << 20;

/// The groups that the client may see.
pub(crate) async fn list(access: &Access) -> Result<Vec<ListedGroup>, ApiError> {
    let mut groups = access.router().list_groups().await?;
    if !access.may_describe_cluster() {
        groups.retain(|it| {
            access.may(
                Operation::Describe,
                ResourceType::Group,
                it.group_id.as_str(),
            )
        });
    }
    Ok(groups)
}

/// Describes a group. A KIP-848 group's description also needs the right to its assigned topics.
pub(crate) async fn describe(access: &Access, group: &str) -> Result<Response, ApiError> {
    let response = send(access, group, Command::Describe).await?;
    if let Response::Described(Description::Consumer(group)) = &response {
        let members = group.members.iter();
        check_assigned_topics(access, &mut members.flat_map(|it| [&it.held, &it.target]))?;
    }
    Ok(response)
}

/// Checks that the client may describe the topics that still exist.
pub(super) fn check_assigned_topics(
    access: &Access,
    assignments: &mut dyn Iterator<Item = &Partitions>,
) -> Result<(), ApiError> {
    let image = access.router().image();
    let topics: BTreeSet<_> = assignments.flatten().map(|it| it.topic_id).insert_all();
    for topic in topics.into_iter().filter_map(|id| image.topic_by_id(id)) {
        access.check_topic_id(Operation::Describe, topic.id)?;
    }
    Ok(())
}

/// Describes a group of the classic protocol, or one that only has offsets.
pub(crate) async fn describe_classic(
    access: &Access,
    group: &str,
) -> Result<GroupDescription, ApiError> {
    match send(access, group, Command::Describe).await? {
        Response::Described(Description::Classic(described)) => Ok(described),
        Response::Described(Description::OffsetsOnly) => Ok(GroupDescription {
            group_id: group_id_or_none(group)?,
            state: GroupState::Empty,
            generation: 0,
            protocol_type: None,
            protocol: None,
            members: Vec::new(),
        }),
        Response::Described(Description::Consumer(_)) => Err(ApiError::new(
            ErrorCode::GroupIdNotFound,
            format!("group {group} is not a classic group"),
        )),
        other => unreachable!("unexpected response: {other:?}"),
    }
}

pub(crate) type PartitionsByTopic = Vec<(String, Vec<PartitionIndex>)>;

/// Deletes the offsets of the topics that the client may read. Returns a result for each topic.
pub(crate) async fn delete_offsets(
    access: &Access,
    group: GroupId,
    mut topics: PartitionsByTopic,
) -> (
    Result<Vec<Result<(), ApiError>>, ApiError>,
    Option<RouteHint>,
) {
    let mut checks = Vec::with_capacity(topics.len());
    topics.retain(|(name, _)| {
        checks.push(access.check_topic(Operation::Read, name));
        matches!(checks.last(), Some(Ok(())))
    });
    let pending = access.begin_change(vec![format!("delete offsets of group `{group}`")]);
    let (result, hint) = call_coordinator(access, group, Command::DeleteOffsets { topics }).await;
    pending.end_all(error_code(&result));
    let results = result.map(|response| {
        let Response::OffsetsDeleted(deleted) = response else {
            unreachable!("unexpected response: {response:?}")
        };
        for (check, deleted) in checks.iter_mut().filter(|it| it.is_ok()).zip(deleted) {
            *check = deleted.map_err(|error| ApiError::new(error.code(), error.to_string()));
        }
        checks
    });
    (results, hint)
}

/// Deletes a group and its offsets, however many there are.
pub(crate) async fn delete(access: &Access, group: &str) -> Result<(), ApiError> {
    audited(
        access,
        format!("delete group `{group}`"),
        delete_in_steps(access, group),
    )
    .await
}

async fn delete_in_steps(access: &Access, group: &str) -> Result<(), ApiError> {
    let mut has_begun = false;
    loop {
        match send(access, group, Command::Delete).await {
            Ok(Response::Deleted { is_complete: true }) => return Ok(()),
            Ok(Response::Deleted { is_complete: false }) => has_begun = true,
            Ok(other) => unreachable!("unexpected response: {other:?}"),
            // The rest was deleted concurrently.
            Err(rejection) if has_begun && rejection.code == ErrorCode::GroupIdNotFound => {
                return Ok(());
            }
            Err(rejection) => return Err(rejection),
        }
    }
}

/// Rejects a deletion or reset of offsets that would not fit in a batch. `topics` yields names and
/// partition counts.
pub(crate) fn check_batch_size<'a>(
    group: &str,
    topics: impl Iterator<Item = (&'a str, usize)>,
) -> Result<(), ApiError> {
    let mut bytes = 0;
    for (name, partitions) in topics {
        if name.len() > TOPIC_NAME_BYTES_MAX {
            return Err(ApiError::new(
                ErrorCode::InvalidTopicException,
                format!(
                    "a topic's name has at most {TOPIC_NAME_BYTES_MAX} bytes, not {}",
                    name.len()
                ),
            ));
        }
        bytes += partitions * (group.len() + name.len() + OFFSET_BYTES);
    }
    if bytes > CHANGE_BYTES_MAX {
        return Err(ApiError::new(
            ErrorCode::InvalidRequest,
            format!(
                "the change takes {bytes} bytes in the log, at most {CHANGE_BYTES_MAX} are allowed: \
                 name fewer partitions at a time"
            ),
        ));
    }
    Ok(())
}

async fn send(access: &Access, group: &str, command: Command) -> Result<Response, ApiError> {
    call_coordinator(access, group_id_or_none(group)?, command)
        .await
        .0
}
