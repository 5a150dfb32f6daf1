//! Lists, alters and deletes the committed offsets of groups.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use corelog_collections::InsertAll;
use corelog_protocol::native::{
    MetadataRequest, MirrorOffsetCommitRequest, OffsetCommitPartition, OffsetCommitRequest,
    OffsetCommitTopic, OffsetDeleteRequest, OffsetDeleteTopic, OffsetFetchRequest,
    OffsetFetchResponse, OffsetPartitionError, StableOffsetFetchRequest, TopicSelector,
};
use corelog_protocol::{ErrorCode, PartitionIndex, TopicId};

use super::calls::{RetrySafety, UntilStable};
use super::groups::check_group_error;
use super::{Admin, check_error};
use crate::error::{AdminError, RequestError, message_or_default};
use crate::group::CommittedOffset;
use crate::record::TopicPartition;

/// Bounds the size of the batch that one request appends to the coordinator's log.
const MAX_OFFSETS_PER_REQUEST: usize = 1_000;

const FETCH_ACTION: &str = "asking for committed offsets";

/// The result for each partition.
type Outcomes = HashMap<TopicPartition, Result<(), AdminError>>;

#[derive(Clone, Copy)]
enum CommitKind {
    Ordinary,
    Mirrored { may_lower: bool },
}

impl Admin {
    /// Returns all committed offsets of a group; empty if the group does not exist. An open
    /// transaction may be about to change them, so use
    /// [`stable_group_offsets`](Self::stable_group_offsets) to resume consuming.
    ///
    /// # Errors
    /// The request is rejected, or `default.api.timeout.ms` expires.
    pub async fn group_offsets(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, CommittedOffset>, AdminError> {
        let (coordinator, request) = (self.coordinator(group), all_offsets_of(group));
        let asking = self.call_at(
            &coordinator,
            FETCH_ACTION,
            &request,
            RetrySafety::AlwaysSafe,
        );
        committed_in(asking.await?, group)
    }

    /// Like [`group_offsets`](Self::group_offsets), but waits until the group has no pending
    /// transactional offsets.
    ///
    /// # Errors
    /// See [`group_offsets`](Self::group_offsets). Also fails if a transaction stays open for
    /// `default.api.timeout.ms`.
    pub async fn stable_group_offsets(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, CommittedOffset>, AdminError> {
        let coordinator = UntilStable(self.coordinator(group));
        let request = StableOffsetFetchRequest(all_offsets_of(group));
        match self
            .call_at(
                &coordinator,
                FETCH_ACTION,
                &request,
                RetrySafety::AlwaysSafe,
            )
            .await
        {
            // A broker without transactions has only stable offsets.
            Err(AdminError::Request(RequestError::Broker {
                code: ErrorCode::UnsupportedVersion,
                ..
            })) => self.group_offsets(group).await,
            answer => committed_in(answer?.0, group),
        }
    }

    /// Commits offsets for an empty or nonexistent group. Each offset is the next one to consume:
    /// the last processed offset plus one.
    ///
    /// # Errors
    /// The group has members, or `default.api.timeout.ms` expires. Per partition: it does not
    /// exist, its offset is rejected, or a request failed after other partitions were committed.
    pub async fn alter_group_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
    ) -> Result<Outcomes, AdminError> {
        self.commit_offsets(group, offsets, CommitKind::Ordinary)
            .await
    }

    /// Copies a group's offsets in mirrors from their source. An offset that was committed in this
    /// cluster stays as it is, without an error: see [`Mirror::is_copied`](super::Mirror::is_copied).
    /// A higher copied offset stays too, unless `may_lower` is set.
    ///
    /// # Errors
    /// Those of [`alter_group_offsets`](Self::alter_group_offsets), but members matter only if they
    /// subscribe to one of these topics. The client lacks Alter on the cluster. Per partition:
    /// its topic was not created as a mirror.
    pub async fn mirror_group_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
        may_lower: bool,
    ) -> Result<Outcomes, AdminError> {
        self.commit_offsets(group, offsets, CommitKind::Mirrored { may_lower })
            .await
    }

    async fn commit_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
        kind: CommitKind,
    ) -> Result<Outcomes, AdminError> {
        const ACTION: &str = "committing offsets";
        let topics: BTreeSet<&Arc<str>> = offsets.keys().map(|it| &it.topic).insert_all();
        let ids = self.ids_of(ACTION, topics).await?;
        let mut outcomes = Outcomes::with_capacity(offsets.len());
        let mut known = Vec::with_capacity(offsets.len());
        for (partition, offset) in offsets {
            match &ids[&partition.topic] {
                Ok(id) => known.push((partition, *id, offset)),
                Err(error) => {
                    outcomes.insert(partition.clone(), Err(error.clone()));
                }
            }
        }
        let coordinator = self.coordinator(group);
        for some in known.chunks(MAX_OFFSETS_PER_REQUEST) {
            let mut names = HashMap::new();
            let mut topics: BTreeMap<TopicId, Vec<OffsetCommitPartition>> = BTreeMap::new();
            for (partition, id, committed) in some {
                names.insert(*id, &partition.topic);
                topics.entry(*id).or_default().push(OffsetCommitPartition {
                    partition: partition.partition,
                    offset: committed.offset,
                    leader_epoch: committed.leader_epoch,
                    metadata: committed.metadata.clone(),
                });
            }
            let request = OffsetCommitRequest {
                group: group.to_owned(),
                member: None,
                topics: topics
                    .into_iter()
                    .map(|(topic_id, partitions)| OffsetCommitTopic {
                        topic_id,
                        partitions,
                    })
                    .collect(),
            };
            // Committing the same offsets twice is harmless.
            let repeat = RetrySafety::AlwaysSafe;
            let called = match kind {
                CommitKind::Ordinary => self.call_at(&coordinator, ACTION, &request, repeat).await,
                CommitKind::Mirrored { may_lower } => {
                    let mut copy = MirrorOffsetCommitRequest::default();
                    (copy.group, copy.topics) = (request.group, request.topics);
                    copy.may_lower = may_lower;
                    let called = self.call_at(&coordinator, ACTION, &copy, repeat);
                    called.await.map(|it| it.0)
                }
            };
            let accepted = called.and_then(|response| {
                check_group_error(response.error, response.error_message.as_ref(), group)?;
                Ok(response)
            });
            let response = match accepted {
                Ok(response) => response,
                Err(error) => {
                    fail_the_rest(&error, offsets.keys(), &mut outcomes)?;
                    return Ok(outcomes);
                }
            };
            for topic in response.topics {
                if let Some(name) = names.get(&topic.topic_id) {
                    take(group, name, topic.partitions, &mut outcomes);
                }
            }
        }
        require_all_outcomes(ACTION, offsets.keys(), outcomes)
    }

    /// Deletes a group's committed offsets for these partitions. The topics need not exist.
    ///
    /// # Errors
    /// The group does not exist, or `default.api.timeout.ms` expires.
    /// [`AdminError::OutcomeUnknown`] if the request was sent but its response was lost. Per
    /// partition: a member subscribes to the topic, or a request failed after other offsets were
    /// deleted.
    pub async fn delete_group_offsets(
        &self,
        group: &str,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<Outcomes, AdminError> {
        const ACTION: &str = "deleting committed offsets";
        let mut outcomes = Outcomes::with_capacity(partitions.len());
        let coordinator = self.coordinator(group);
        let partitions: Vec<&TopicPartition> = partitions.iter().collect();
        for some in partitions.chunks(MAX_OFFSETS_PER_REQUEST) {
            let mut topics: BTreeMap<&Arc<str>, Vec<PartitionIndex>> = BTreeMap::new();
            for partition in some {
                let indexes = topics.entry(&partition.topic).or_default();
                indexes.push(partition.partition);
            }
            let request = OffsetDeleteRequest {
                group: group.to_owned(),
                topics: topics
                    .into_iter()
                    .map(|(name, partitions)| OffsetDeleteTopic {
                        name: name.to_string(),
                        partitions,
                    })
                    .collect(),
            };
            let called = self
                .call_at(&coordinator, ACTION, &request, RetrySafety::NonIdempotent)
                .await;
            let accepted = called.and_then(|response| {
                check_group_error(response.error, response.error_message.as_ref(), group)?;
                Ok(response)
            });
            let response = match accepted {
                Ok(response) => response,
                Err(error) => {
                    fail_the_rest(&error, partitions, &mut outcomes)?;
                    return Ok(outcomes);
                }
            };
            for topic in response.topics {
                take(group, &topic.name.into(), topic.partitions, &mut outcomes);
            }
        }
        require_all_outcomes(ACTION, partitions, outcomes)
    }

    /// Resolves topic names to ids, with an error per topic.
    async fn ids_of<'a>(
        &self,
        action: &'static str,
        topics: BTreeSet<&'a Arc<str>>,
    ) -> Result<HashMap<&'a Arc<str>, Result<TopicId, AdminError>>, AdminError> {
        let selectors = topics.iter();
        let request = MetadataRequest {
            topics: Some(
                selectors
                    .map(|topic| TopicSelector::Name(topic.to_string()))
                    .collect(),
            ),
        };
        let response = self.call(action, &request, RetrySafety::AlwaysSafe).await?;
        let mut found: HashMap<String, Result<TopicId, AdminError>> = response
            .topics
            .into_iter()
            .map(|topic| {
                let accepted = check_error(topic.error, &None, &topic.name);
                (topic.name, accepted.map(|()| topic.id))
            })
            .collect();
        topics
            .into_iter()
            .map(|name| {
                let id = found
                    .remove(&**name)
                    .ok_or_else(|| super::missing(action, name))?;
                Ok((name, id))
            })
            .collect()
    }
}

fn all_offsets_of(group: &str) -> OffsetFetchRequest {
    OffsetFetchRequest {
        group: group.to_owned(),
        member: None,
        topics: None,
    }
}

fn committed_in(
    response: OffsetFetchResponse,
    group: &str,
) -> Result<BTreeMap<TopicPartition, CommittedOffset>, AdminError> {
    check_group_error(response.error, response.error_message.as_ref(), group)?;
    let mut committed = BTreeMap::new();
    for topic in response.topics {
        let name: Arc<str> = topic.name.into();
        for reply in topic.partitions {
            let partition = TopicPartition::new(Arc::clone(&name), reply.partition);
            if reply.error != ErrorCode::None {
                let message = message_or_default(reply.error, reply.error_message);
                return Err(offset_error(group, partition, reply.error, message));
            }
            if let Some(offset) = reply.offset {
                let offset = CommittedOffset {
                    offset,
                    leader_epoch: reply.leader_epoch,
                    metadata: reply.metadata,
                };
                committed.insert(partition, offset);
            }
        }
    }
    Ok(committed)
}

/// Assigns `error` to every partition without a result. If no partition has succeeded, fails the
/// whole call instead.
fn fail_the_rest<'a>(
    error: &AdminError,
    asked: impl IntoIterator<Item = &'a TopicPartition>,
    outcomes: &mut Outcomes,
) -> Result<(), AdminError> {
    if !outcomes.values().any(Result::is_ok) {
        return Err(error.clone());
    }
    for partition in asked {
        outcomes
            .entry(partition.clone())
            .or_insert_with(|| Err(error.clone()));
    }
    Ok(())
}

/// Records the results for one topic's partitions.
fn take(
    group: &str,
    topic: &Arc<str>,
    responses: Vec<OffsetPartitionError>,
    outcomes: &mut Outcomes,
) {
    for response in responses {
        let partition = TopicPartition::new(Arc::clone(topic), response.partition);
        let outcome = if response.error == ErrorCode::None {
            Ok(())
        } else {
            let message = message_or_default(response.error, response.error_message);
            Err(offset_error(
                group,
                partition.clone(),
                response.error,
                message,
            ))
        };
        outcomes.insert(partition, outcome);
    }
}

fn offset_error(
    group: &str,
    partition: TopicPartition,
    code: ErrorCode,
    message: String,
) -> AdminError {
    AdminError::GroupOffset {
        group: group.to_owned(),
        partition,
        code,
        message,
    }
}

/// Returns the results for exactly the requested partitions. Fails if the response omits one.
fn require_all_outcomes<'a>(
    action: &'static str,
    asked: impl IntoIterator<Item = &'a TopicPartition>,
    mut outcomes: Outcomes,
) -> Result<Outcomes, AdminError> {
    asked
        .into_iter()
        .map(|partition| {
            let outcome = outcomes.remove(partition);
            let outcome = outcome.ok_or_else(|| AdminError::IncompleteAnswer {
                action,
                what: partition.to_string(),
            })?;
            Ok((partition.clone(), outcome))
        })
        .collect()
}
