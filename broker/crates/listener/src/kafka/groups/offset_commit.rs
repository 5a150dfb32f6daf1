//! OffsetCommit, and the parts shared with TxnOffsetCommit.
//!
//! Valid offsets are committed even if others fail. The response has only per-partition error
//! codes. Of several offsets for one partition the last counts: librdkafka passes on whatever list
//! the application has collected.

use corelog_coordinator::group::coordinator::{Command, Commit};
use corelog_metadata::TopicImage;
use corelog_protocol::kafka::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
};
use corelog_protocol::kafka::messages::{OffsetCommitRequest, OffsetCommitResponse};
use corelog_protocol::{ErrorCode, LeaderEpoch, PartitionIndex};
use corelog_security::Operation;
use corelog_types::ApiError;

use super::{call_coordinator, claim};
use crate::close::CloseReason;
use crate::groups::{check_commit_bytes, commit_of, group_id_or_none};
use crate::kafka::context::{RequestContext, Response};

/// Older versions get ILLEGAL_GENERATION for an unknown group.
const FIRST_WITH_GROUP_NOT_FOUND: i16 = 9;
/// From this version on topics are named by their ids.
const FIRST_WITH_IDS: i16 = 10;
/// The `retention_time_ms` that leaves expiry to the broker.
const DEFAULT_RETENTION: i64 = -1;

pub(in crate::kafka) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: OffsetCommitRequest<'_> = context.decode()?;
    let authorized = context
        .access()
        .check_group(Operation::Read, request.group_id);
    let (offered, own_errors) = ValidatedOffsets::check(
        context,
        authorized,
        &request.topics,
        context.version >= FIRST_WITH_IDS,
    );
    let command = |mut commits: Vec<Commit>| {
        for commit in &mut commits {
            commit.retention_ms =
                Some(request.retention_time_ms).filter(|it| *it != DEFAULT_RETENTION);
        }
        let by = claim(
            Some(request.member_id),
            request.group_instance_id,
            request.generation_id_or_member_epoch,
        )?;
        Ok(Command::CommitOffsets { by, commits })
    };
    let whole = match offered.commit(context, request.group_id, command).await {
        Ok(()) => ErrorCode::None,
        Err(rejection) => match rejection.code {
            ErrorCode::GroupIdNotFound if context.version < FIRST_WITH_GROUP_NOT_FOUND => {
                ErrorCode::IllegalGeneration
            }
            code => code,
        },
    };
    let topics = request
        .topics
        .iter()
        .zip(own_errors)
        .map(|(topic, own_errors)| {
            let partitions = topic.partitions.iter().zip(own_errors);
            let partitions = partitions.map(|(partition, own)| OffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code: context.record_error(own.unwrap_or(whole)),
            });
            OffsetCommitResponseTopic {
                name: topic.name,
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
            }
        });
    Ok(context.reply(&OffsetCommitResponse {
        topics: topics.collect(),
        ..Default::default()
    }))
}

/// A request's valid offsets, or an error for the whole request.
pub(in crate::kafka) struct ValidatedOffsets(Result<Vec<Commit>, ApiError>);

impl ValidatedOffsets {
    /// Validates the offsets. Also returns each partition's error, in request order.
    pub(in crate::kafka) fn check(
        context: &RequestContext,
        authorized: Result<(), ApiError>,
        topics: &[OffsetCommitRequestTopic<'_>],
        by_id: bool,
    ) -> (Self, Vec<Vec<Option<ErrorCode>>>) {
        // A denial of the whole request takes precedence over the partitions' own errors.
        if let Err(denial) = authorized {
            let own_errors = topics.iter().map(|it| vec![None; it.partitions.len()]);
            return (Self(Err(denial)), own_errors.collect());
        }
        let (access, image) = (context.access(), context.server().router.image());
        let mut commits = Vec::new();
        let own_errors = topics.iter().map(|topic| {
            let found = match by_id {
                true => access.topic_by_id(&image, Operation::Read, topic.topic_id),
                false => access.topic_by_name(&image, Operation::Read, topic.name),
            };
            let errors = topic.partitions.iter().map(|partition| {
                let commit = found.and_then(|topic| check_commit(context, topic, partition));
                let error = commit.map(|commit| commits.push(commit)).err()?;
                Some(context.unless_unproven(error, ErrorCode::CoordinatorNotAvailable))
            });
            errors.collect()
        });
        let own_errors = own_errors.collect();
        (Self(Ok(commits)), own_errors)
    }

    /// Builds a command from the offsets and sends it to the group's coordinator.
    pub(in crate::kafka) async fn commit(
        self,
        context: &RequestContext,
        group: &str,
        command: impl FnOnce(Vec<Commit>) -> Result<Command, ApiError>,
    ) -> Result<(), ApiError> {
        let commits = self.0?;
        let group = group_id_or_none(group)?;
        if !commits.is_empty() {
            check_commit_bytes(&group, &commits)?;
            call_coordinator(context, group, command(commits)?).await?;
        }
        Ok(())
    }
}

fn check_commit(
    context: &RequestContext,
    topic: &TopicImage,
    asked: &OffsetCommitRequestPartition<'_>,
) -> Result<Commit, ErrorCode> {
    let partition = PartitionIndex::from_sentinel(asked.partition_index);
    let commit = commit_of(
        topic,
        partition.ok_or(ErrorCode::UnknownTopicOrPartition)?,
        asked.committed_offset,
        LeaderEpoch::from_sentinel(asked.committed_leader_epoch),
        asked.committed_metadata.unwrap_or_default().to_owned(),
        &context.server().options,
    );
    commit.map_err(|rejection| rejection.code)
}
