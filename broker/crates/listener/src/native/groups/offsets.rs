//! OffsetCommit, OffsetFetch and their variants for transactions and mirrors.

use std::rc::Rc;
use std::time::Duration;

use corelog_coordinator::group::coordinator::{
    Command, Commit, CommittedTopic, MemberIdentity, OffsetAndMetadata, OffsetCopy, Response,
};
use corelog_metadata::{MetadataImage, TopicImage};
use corelog_protocol::native::messages::{
    MirrorOffsetCommitRequest, MirrorOffsetCommitResponse, OffsetCommitPartition,
    OffsetCommitRequest, OffsetCommitResponse, OffsetCommitTopicResponse,
    OffsetFetchPartitionResponse, OffsetFetchRequest, OffsetFetchResponse,
    OffsetFetchTopicResponse, OffsetPartitionError, StableOffsetFetchRequest,
    StableOffsetFetchResponse, TopicPartitions, TransactionOffsetCommitRequest,
    TransactionOffsetCommitResponse,
};
use corelog_protocol::{ErrorCode, Offset, PartitionIndex, TopicId};
use corelog_runtime::Instant;
use corelog_security::Operation;
use corelog_types::{ApiError, ProducerIdAndEpoch};

use super::super::server::Server;
use super::super::transactions::txn_producer;
use super::{claim, error_parts};
use crate::access::Access;
use crate::groups::{self, check_named_once, group_id};

#[derive(Clone, Copy)]
enum CommitOrigin {
    Client,
    MirrorSource { may_lower: bool },
}

pub(in crate::native) async fn commit(
    server: Rc<Server>,
    access: Rc<Access>,
    request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    commit_as(
        &server,
        &access,
        request,
        CommitOrigin::Client,
        plain_commit,
    )
    .await
}

pub(in crate::native) async fn commit_copies(
    server: Rc<Server>,
    access: Rc<Access>,
    request: MirrorOffsetCommitRequest,
) -> MirrorOffsetCommitResponse {
    let origin = CommitOrigin::MirrorSource {
        may_lower: request.may_lower,
    };
    let offsets = OffsetCommitRequest {
        group: request.group,
        member: None,
        topics: request.topics,
    };
    commit_as(&server, &access, offsets, origin, plain_commit)
        .await
        .into()
}

fn plain_commit(by: MemberIdentity, commits: Vec<Commit>) -> Result<Command, ApiError> {
    Ok(Command::CommitOffsets { by, commits })
}

/// `accepted_at`: when the request's connection was accepted.
pub(in crate::native) async fn commit_in_transaction(
    server: Rc<Server>,
    access: Rc<Access>,
    accepted_at: Instant,
    request: TransactionOffsetCommitRequest,
) -> TransactionOffsetCommitResponse {
    if let Err(denial) = access.check_transactional_id(Operation::Write, &request.transactional_id)
    {
        access.record_error(denial.code);
        let (error, message) = error_parts(denial);
        return TransactionOffsetCommitResponse(OffsetCommitResponse::refused(error, message));
    }
    let offsets = OffsetCommitRequest {
        group: request.group,
        member: request.member,
        topics: request.topics,
    };
    let command = |by, commits| {
        Ok(Command::CommitInTransaction {
            by,
            commits,
            producer: ProducerIdAndEpoch {
                id: request.producer_id,
                epoch: request.producer_epoch,
            },
            txn_producer: txn_producer(&request.transactional_id, accepted_at)?,
        })
    };
    TransactionOffsetCommitResponse(
        commit_as(&server, &access, offsets, CommitOrigin::Client, command).await,
    )
}

/// Commits the valid offsets. Invalid ones get per-partition errors.
async fn commit_as(
    server: &Server,
    access: &Access,
    request: OffsetCommitRequest,
    origin: CommitOrigin,
    command: impl FnOnce(MemberIdentity, Vec<Commit>) -> Result<Command, ApiError>,
) -> OffsetCommitResponse {
    let error_response = |rejection: ApiError| {
        access.record_error(rejection.code);
        let (error, message) = error_parts(rejection);
        OffsetCommitResponse::refused(error, message)
    };
    if let Err(denial) = access.check_group(Operation::Read, &request.group) {
        return error_response(denial);
    }
    let validated =
        group_id(&request.group).and_then(|group| Ok((group, claim(request.member.as_ref())?)));
    let (group, by) = match validated {
        Ok(validated) => validated,
        Err(rejection) => return error_response(rejection),
    };
    let partitions = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter();
        (topic.topic_id, partitions.map(|it| it.partition))
    });
    if let Err(rejection) = check_named_once(partitions) {
        return error_response(rejection);
    }
    let image = server.router.image();
    let mut commits = Vec::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let found = image.topic_by_id(topic.topic_id);
        let authorized = access.check_topic_id(Operation::Read, topic.topic_id);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in topic.partitions {
            let index = partition.partition;
            let checked = authorized.clone().and_then(|()| {
                check_commit(
                    server,
                    found.map(|it| &**it),
                    topic.topic_id,
                    partition,
                    origin,
                )
            });
            let (error, error_message) = match checked {
                Ok(commit) => {
                    commits.push(commit);
                    (ErrorCode::None, None)
                }
                Err(rejection) if server.router.is_unproven_absence(rejection.code) => {
                    let code = ErrorCode::CoordinatorNotAvailable;
                    return error_response(ApiError { code, ..rejection });
                }
                Err(rejection) => {
                    access.record_error(rejection.code);
                    error_parts(rejection)
                }
            };
            partitions.push(OffsetPartitionError {
                partition: index,
                error,
                error_message,
            });
        }
        topics.push(OffsetCommitTopicResponse {
            topic_id: topic.topic_id,
            partitions,
        });
    }
    if commits.is_empty() && topics.iter().any(|topic| !topic.partitions.is_empty()) {
        return OffsetCommitResponse {
            error: ErrorCode::None,
            error_message: None,
            topics,
            hint: None,
        };
    }
    let fits = groups::check_commit_bytes(&group, &commits);
    let command = match fits.and_then(|()| command(by, commits)) {
        Ok(command) => command,
        Err(rejection) => return error_response(rejection),
    };
    let (result, hint) = groups::send(access, group, command, Duration::ZERO).await;
    let mut response = match result {
        Ok(_) => OffsetCommitResponse {
            error: ErrorCode::None,
            error_message: None,
            topics,
            hint: None,
        },
        Err(rejection) => error_response(rejection),
    };
    response.hint = hint;
    response
}

fn check_commit(
    server: &Server,
    topic: Option<&TopicImage>,
    topic_id: TopicId,
    commit: OffsetCommitPartition,
    origin: CommitOrigin,
) -> Result<Commit, ApiError> {
    let topic = topic.ok_or_else(|| unknown_topic(topic_id))?;
    let mut checked = groups::commit_of(
        topic,
        commit.partition,
        commit.offset.get(),
        commit.leader_epoch,
        commit.metadata,
        &server.options,
    )?;
    if let CommitOrigin::MirrorSource { may_lower } = origin {
        let Some(last_epoch) = topic.mirror_epochs().map(|it| it.last_copied()) else {
            let message = format!(
                "topic `{}` is no mirror, and takes no copied offsets",
                topic.name
            );
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        };
        checked.leader_epoch = Some(commit.leader_epoch.unwrap_or_default().min(last_epoch));
        checked.copy = Some(OffsetCopy {
            last_epoch,
            may_lower,
        });
    }
    Ok(checked)
}

fn unknown_topic(topic_id: TopicId) -> ApiError {
    ApiError::new(
        ErrorCode::UnknownTopicId,
        format!("there is no topic with id {topic_id}: it was deleted, or is not known here yet"),
    )
}

pub(in crate::native) async fn fetch(
    server: Rc<Server>,
    access: Rc<Access>,
    request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    fetch_offsets(&server, &access, request, false).await
}

pub(in crate::native) async fn fetch_stable(
    server: Rc<Server>,
    access: Rc<Access>,
    request: StableOffsetFetchRequest,
) -> StableOffsetFetchResponse {
    StableOffsetFetchResponse(fetch_offsets(&server, &access, request.0, true).await)
}

async fn fetch_offsets(
    server: &Server,
    access: &Access,
    request: OffsetFetchRequest,
    require_stable: bool,
) -> OffsetFetchResponse {
    let error_response = |rejection: ApiError| {
        access.record_error(rejection.code);
        let (error, message) = error_parts(rejection);
        OffsetFetchResponse::refused(error, message)
    };
    let validated =
        group_id(&request.group).and_then(|group| Ok((group, claim(request.member.as_ref())?)));
    let (group, by) = match validated {
        Ok(validated) => validated,
        Err(rejection) => return error_response(rejection),
    };
    let asked = request.topics.iter().flatten();
    let partitions = asked.map(|topic| (topic.topic_id, topic.partitions.iter().copied()));
    if let Err(rejection) = check_named_once(partitions) {
        return error_response(rejection);
    }
    let image = server.router.image();
    let asked = request
        .topics
        .as_deref()
        .map(|topics| named(&image, topics));
    let command = Command::FetchOffsets {
        by,
        require_stable,
        topics: asked,
    };
    let (result, hint) = groups::send(access, group, command, Duration::ZERO).await;
    let mut response = match result {
        Ok(Response::Offsets(found)) => OffsetFetchResponse {
            error: ErrorCode::None,
            error_message: None,
            topics: match request.topics {
                Some(asked) => in_order_of(access, &image, &asked, found),
                None => all(access, &image, found),
            },
            hint: None,
        },
        Ok(other) => unreachable!("unexpected response: {other:?}"),
        Err(rejection) => error_response(rejection),
    };
    response.hint = hint;
    response
}

/// Resolves topic ids to names, dropping unknown topics.
fn named(image: &MetadataImage, topics: &[TopicPartitions]) -> Vec<(String, Vec<PartitionIndex>)> {
    let known = topics.iter().filter_map(|topic| {
        let found = image.topic_by_id(topic.topic_id)?;
        Some((found.name.to_string(), topic.partitions.clone()))
    });
    known.collect()
}

/// Builds the response in request order, with errors for unknown topics.
fn in_order_of(
    access: &Access,
    image: &MetadataImage,
    asked: &[TopicPartitions],
    found: Vec<CommittedTopic>,
) -> Vec<OffsetFetchTopicResponse> {
    let mut found = found.into_iter();
    let topics = asked.iter().map(|asked| {
        let known = image.topic_by_id(asked.topic_id);
        let Some(committed) = known.and_then(|_| found.next()) else {
            return failed_topic(asked, unknown_topic(asked.topic_id));
        };
        match access.check_topic_id(Operation::Describe, asked.topic_id) {
            Ok(()) => topic_response(asked.topic_id, committed),
            Err(denial) => failed_topic(asked, denial),
        }
    });
    topics.collect()
}

fn failed_topic(asked: &TopicPartitions, rejection: ApiError) -> OffsetFetchTopicResponse {
    let (error, message) = error_parts(rejection);
    let partitions = asked
        .partitions
        .iter()
        .map(|partition| OffsetFetchPartitionResponse {
            error,
            error_message: message.clone(),
            ..partition_response(*partition, None)
        });
    OffsetFetchTopicResponse {
        topic_id: asked.topic_id,
        name: String::new(),
        partitions: partitions.collect(),
    }
}

/// Builds the response for all topics. Skips deleted ones, whose offsets are about to be removed.
fn all(
    access: &Access,
    image: &MetadataImage,
    found: Vec<CommittedTopic>,
) -> Vec<OffsetFetchTopicResponse> {
    let known = found.into_iter().filter_map(|committed| {
        let topic = image
            .topic(&committed.topic)
            .filter(|it| access.may_describe_topic(&it.name))?;
        Some(topic_response(topic.id, committed))
    });
    known.collect()
}

fn topic_response(topic_id: TopicId, committed: CommittedTopic) -> OffsetFetchTopicResponse {
    let partitions = committed.partitions.into_iter().map(|(partition, offset)| {
        let mut response = partition_response(partition, offset);
        if committed.unstable.contains(&partition) {
            response.error = ErrorCode::UnstableOffsetCommit;
            response.error_message =
                Some("an open transaction may change the offset: ask again".to_owned());
        }
        response
    });
    OffsetFetchTopicResponse {
        topic_id,
        name: committed.topic,
        partitions: partitions.collect(),
    }
}

fn partition_response(
    partition: PartitionIndex,
    committed: Option<OffsetAndMetadata>,
) -> OffsetFetchPartitionResponse {
    let (offset, leader_epoch, metadata) = match committed {
        Some(committed) => (
            Offset::from_sentinel(committed.offset),
            committed.leader_epoch,
            committed.metadata,
        ),
        None => (None, None, String::new()),
    };
    OffsetFetchPartitionResponse {
        partition,
        error: ErrorCode::None,
        error_message: None,
        offset,
        leader_epoch,
        metadata,
    }
}
