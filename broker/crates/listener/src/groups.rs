//! Validation and routing of group requests, shared by both protocols.

use std::collections::{HashMap, HashSet};
use std::fmt::Display;
use std::hash::Hash;
use std::time::Duration;

use corelog_coordinator::group::coordinator::{Command, Commit, Response};
use corelog_coordinator::group::share::{ShareCommand, ShareResponse};
use corelog_metadata::{SHARE_GROUPS_LEVEL, TopicImage};
use corelog_protocol::{ErrorCode, LeaderEpoch, PartitionIndex, RouteHint};
use corelog_security::Operation;
use corelog_types::{ApiError, GroupId, MemberId};
use futures_util::future::LocalBoxFuture;

use super::options::ListenerOptions;
use crate::access::Access;

/// How many groups of one request are queried concurrently.
pub const CONCURRENT_GROUPS: usize = 64;
/// The maximum size of one commit's records. They go in one batch, shared with other requests.
const COMMIT_BYTES_MAX: usize = 4 << 20;
/// An upper bound on an offset record's size, excluding its strings.
pub const OFFSET_BYTES: usize = 80;

pub fn group_id(group: &str) -> Result<GroupId, ApiError> {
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
pub fn group_id_or_none(group: &str) -> Result<GroupId, ApiError> {
    GroupId::try_from(group)
        .map_err(|error| ApiError::new(ErrorCode::InvalidGroupId, format!("group id: {error}")))
}

/// Fails until the cluster's feature level has share groups.
pub fn check_share_groups(access: &Access) -> Result<(), ApiError> {
    if access
        .router()
        .with_image(|image| image.supports_share_groups())
    {
        return Ok(());
    }
    Err(ApiError::new(
        ErrorCode::UnsupportedVersion,
        format!(
            "share groups need feature level {SHARE_GROUPS_LEVEL}: upgrade all brokers, and run \
             `corelog cluster upgrade --finalize`"
        ),
    ))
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
pub fn check_named_once<T, P>(topics: impl Iterator<Item = (T, P)>) -> Result<(), ApiError>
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
                "the offset's metadata has {} bytes, but offset.metadata.max.bytes is {most}",
                metadata.len()
            ),
        ));
    }
    Ok(Commit {
        topic: topic.name.to_string(),
        topic_id: topic.id,
        partition,
        offset,
        leader_epoch: topic
            .mirror_epochs()
            .map_or(leader_epoch, |it| it.of_own_commit(leader_epoch)),
        metadata,
        retention_ms: None,
        copy: None,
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

/// Checks the right to the group, and sends an admin request's command to its coordinator.
pub fn call_coordinator(
    access: &Access,
    group: GroupId,
    command: Command,
) -> LocalBoxFuture<'_, (Result<Response, ApiError>, Option<RouteHint>)> {
    Box::pin(send(access, group, command, Duration::ZERO))
}

/// Like [`call_coordinator`], for a share group.
pub async fn call_share_group(
    access: &Access,
    group: &str,
    command: ShareCommand,
) -> Result<ShareResponse, ApiError> {
    let (result, _) = call_coordinator(access, group_id(group)?, Command::Share(command)).await;
    match result? {
        Response::Share(response) => Ok(response),
        other => unreachable!("unexpected response: {other:?}"),
    }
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
        Command::Describe
        | Command::FetchOffsets { .. }
        | Command::Share(ShareCommand::Describe | ShareCommand::DescribeOffsets) => {
            Operation::Describe
        }
        Command::Delete
        | Command::DeleteOffsets { .. }
        | Command::Share(ShareCommand::DeleteOffsets { .. }) => Operation::Delete,
        _ => Operation::Read,
    };
    access.check_group(operation, group.as_str())?;
    let check = |topic: &String| access.check_topic(Operation::Describe, topic);
    match command {
        Command::Heartbeat(it) => it
            .subscribed_topic_names
            .iter()
            .flatten()
            .try_for_each(check),
        Command::Share(ShareCommand::Heartbeat(it)) => it
            .subscribed_topic_names
            .iter()
            .flatten()
            .try_for_each(check),
        _ => Ok(()),
    }
}
