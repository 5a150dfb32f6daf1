//! Validation and routing of group requests, shared by both protocols.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fmt::Display;
use std::hash::Hash;
use std::time::Duration;

use corelog_coordinator::group::coordinator::{
    Command, Commit, Description, ListedGroup, Response,
};
use corelog_metadata::{TOPIC_NAME_BYTES_MAX, TopicImage};
use corelog_protocol::{ErrorCode, LeaderEpoch, PartitionIndex, RouteHint};
use corelog_security::{Operation, ResourceType};
use corelog_types::{ApiError, GroupId, MemberId};

use super::options::ListenerOptions;
use crate::access::Access;

/// How many groups of one request are queried concurrently.
pub(super) const CONCURRENT_GROUPS: usize = 64;
/// The maximum size of one commit's records. They go in one batch, shared with other requests.
const COMMIT_BYTES_MAX: usize = 4 << 20;
/// An upper bound on an offset record's size, excluding its strings.
const OFFSET_BYTES: usize = 80;
/// The maximum size of one OffsetDelete's tombstones, which also go in one batch.
const DELETION_BYTES_MAX: usize = 8 << 20;

pub(super) fn group_id(group: &str) -> Result<GroupId, ApiError> {
    match group {
        "" => Err(ApiError::new(
            ErrorCode::InvalidGroupId,
            "the group id is empty: set group.id",
        )),
        group => group_id_or_none(group),
    }
}

/// Like [`group_id`], but accepts the empty id. Consumers with manually assigned partitions may
/// commit under it, and old ones do by default.
pub(super) fn group_id_or_none(group: &str) -> Result<GroupId, ApiError> {
    GroupId::try_from(group)
        .map_err(|error| ApiError::new(ErrorCode::InvalidGroupId, format!("group id: {error}")))
}

pub(super) fn member_id(member: &str) -> Result<MemberId, ApiError> {
    MemberId::try_from(member)
        .map_err(|error| ApiError::new(ErrorCode::InvalidRequest, format!("member id: {error}")))
}

/// Kafka's records store string lengths in 16 bits.
const TEXT_BYTES_MAX: usize = i16::MAX as usize;

/// Rejects a string that is too long for a `__consumer_offsets` record.
pub(super) fn check_text(what: &str, text: &str) -> Result<(), ApiError> {
    if text.len() <= TEXT_BYTES_MAX {
        return Ok(());
    }
    Err(ApiError::new(
        ErrorCode::InvalidRequest,
        format!(
            "{what} has {} bytes, at most {TEXT_BYTES_MAX} are allowed",
            text.len()
        ),
    ))
}

/// Rejects duplicate topics and partitions. Otherwise only the request's size would bound the
/// memory used and the response.
pub(super) fn check_named_once<T, P>(topics: impl Iterator<Item = (T, P)>) -> Result<(), ApiError>
where
    T: Eq + Hash + Display,
    P: Iterator<Item = PartitionIndex>,
{
    let mut named: HashMap<T, HashSet<PartitionIndex>> = HashMap::new();
    for (topic, partitions) in topics {
        if named.contains_key(&topic) {
            return Err(ApiError::new(
                ErrorCode::InvalidRequest,
                format!("topic {topic} is named twice"),
            ));
        }
        let of_topic = named.entry(topic).or_default();
        let mut partitions = partitions;
        if let Some(twice) = partitions.find(|partition| !of_topic.insert(*partition)) {
            return Err(ApiError::new(
                ErrorCode::InvalidRequest,
                format!("partition {twice} is named twice in one topic"),
            ));
        }
    }
    Ok(())
}

/// Validates one offset: the partition must exist and the metadata must be within its limit.
pub(super) fn commit_of(
    topic: &TopicImage,
    partition: PartitionIndex,
    offset: i64,
    leader_epoch: Option<LeaderEpoch>,
    metadata: String,
    options: &ListenerOptions,
) -> Result<Commit, ApiError> {
    if topic.partition(partition).is_none() {
        return Err(ApiError::new(
            ErrorCode::UnknownTopicOrPartition,
            format!("topic `{}` has no partition {partition}", topic.name),
        ));
    }
    let most = options.offset_metadata_max_bytes;
    if metadata.len() > most {
        return Err(ApiError::new(
            ErrorCode::OffsetMetadataTooLarge,
            format!(
                "the metadata has {} bytes, offset.metadata.max.bytes is {most}",
                metadata.len()
            ),
        ));
    }
    Ok(Commit {
        topic: topic.name.to_string(),
        topic_id: topic.id,
        partition,
        offset,
        leader_epoch,
        metadata,
        retention_ms: None,
    })
}

/// Rejects a commit that would not fit in a batch.
pub(super) fn check_commit_bytes(group: &GroupId, commits: &[Commit]) -> Result<(), ApiError> {
    let bytes: usize = commits
        .iter()
        .map(|commit| {
            group.as_str().len() + commit.topic.len() + commit.metadata.len() + OFFSET_BYTES
        })
        .sum();
    if bytes <= COMMIT_BYTES_MAX {
        return Ok(());
    }
    Err(ApiError::new(
        ErrorCode::InvalidCommitOffsetSize,
        format!(
            "the commit takes {bytes} bytes in the log, at most {COMMIT_BYTES_MAX} are allowed: commit \
             fewer partitions at a time"
        ),
    ))
}

/// Rejects an OffsetDelete that would not fit in a batch. `topics` yields names and partition
/// counts.
pub(super) fn check_deletion<'a>(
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
    if bytes > DELETION_BYTES_MAX {
        return Err(ApiError::new(
            ErrorCode::InvalidRequest,
            format!(
                "the deletion takes {bytes} bytes in the log, at most {DELETION_BYTES_MAX} are allowed: \
                 delete fewer offsets at a time"
            ),
        ));
    }
    Ok(())
}

/// Sends a command to the group's coordinator.
pub(super) async fn call_coordinator(
    access: &Access,
    group: &str,
    command: Command,
) -> Result<Response, ApiError> {
    let group_id = group_id_or_none(group)?;
    send(access, group_id, command, Duration::ZERO).await.0
}

/// Checks the right to the group, and sends the command to its coordinator. Callers check the topics
/// of offsets, which are denied one by one.
pub(super) async fn send(
    access: &Access,
    group: GroupId,
    command: Command,
    max_wait: Duration,
) -> (Result<Response, ApiError>, Option<RouteHint>) {
    if let Err(denial) = authorize(access, &group, &command) {
        return (Err(denial), None);
    }
    let router = access.router();
    let outcome = match command {
        // A connection first polls its requests in arrival order, and none waits before this.
        Command::CommitOffsets { .. } => {
            let order = access.commit_order.acquire(1).await;
            router.commit_in_order(group, command, order).await
        }
        _ => router.group(group, command, max_wait).await,
    };
    (outcome.result, outcome.hint)
}

fn authorize(access: &Access, group: &GroupId, command: &Command) -> Result<(), ApiError> {
    let operation = match command {
        Command::Describe | Command::FetchOffsets { .. } => Operation::Describe,
        Command::Delete | Command::DeleteOffsets { .. } => Operation::Delete,
        _ => Operation::Read,
    };
    access.check_group(operation, group.as_str())?;
    if let Command::Heartbeat(heartbeat) = command {
        for topic in heartbeat.subscribed_topic_names.iter().flatten() {
            access.check_topic(Operation::Describe, topic)?;
        }
    }
    Ok(())
}

/// The groups that the client may see.
pub(super) async fn list(access: &Access) -> Result<Vec<ListedGroup>, ApiError> {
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
pub(super) async fn describe(access: &Access, group: &str) -> Result<Response, ApiError> {
    let response = call_coordinator(access, group, Command::Describe).await?;
    if let Response::Described(Description::Consumer(group)) = &response {
        let image = access.router().image();
        let assigned = group
            .members
            .iter()
            .flat_map(|it| [&it.current.assigned, &it.target]);
        let topics: BTreeSet<_> = assigned.flatten().map(|it| it.topic_id).collect();
        for topic in topics.into_iter().filter_map(|id| image.topic_by_id(id)) {
            access.check_topic_id(Operation::Describe, topic.id)?;
        }
    }
    Ok(response)
}

pub(super) type PartitionsByTopic = Vec<(String, Vec<PartitionIndex>)>;

/// Deletes the offsets of the topics that the client may read. Returns a result for each topic.
pub(super) async fn delete_offsets(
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
    let (result, hint) = send(
        access,
        group,
        Command::DeleteOffsets { topics },
        Duration::ZERO,
    )
    .await;
    pending.end_all(result.as_ref().err().map_or(ErrorCode::None, |it| it.code));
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
pub(super) async fn delete(access: &Access, group: &str) -> Result<(), ApiError> {
    access
        .audited(
            format!("delete group `{group}`"),
            delete_in_steps(access, group),
        )
        .await
}

async fn delete_in_steps(access: &Access, group: &str) -> Result<(), ApiError> {
    let mut has_begun = false;
    loop {
        match call_coordinator(access, group, Command::Delete).await {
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
