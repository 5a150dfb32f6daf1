//! Transactional offset commits (KIP-447).
//!
//! Offsets are sent when the transaction commits, with the consumer's member id and current epoch.
//! A rebalance that leaves the member its partitions only causes a retry. One that revokes a
//! partition, even briefly, fails the transaction.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use corelog_collections::InsertAll;
use corelog_protocol::native::{
    MemberEpoch, OffsetCommitPartition, OffsetCommitResponse, OffsetCommitTopic,
    TransactionOffsetCommitRequest,
};
use corelog_protocol::{ErrorCode, IsolationLevel, ProducerEpoch, ProducerId, TopicId};
use tokio::time::Instant;

use super::commits::is_retriable_commit_error;
use super::member_assignment::OwnedPartition;
use super::offsets::CommittedOffset;
use super::shared::Shared;
use crate::cluster::Cluster;
use crate::coordinator::Coordinator;
use crate::error::{ConsumeError, GroupError, message_or_default};
use crate::record::TopicPartition;

const ACTION: &str = "committing offsets in a transaction";

/// Offsets and group metadata for [`Producer::commit_offsets`](crate::Producer::commit_offsets). A
/// group member gets them from [`GroupConsumer::offsets`](crate::GroupConsumer::offsets).
#[derive(Clone)]
pub struct GroupOffsets {
    group: String,
    /// The consuming member; `None` for a standalone consumer.
    member: Option<Arc<Shared>>,
    entries: BTreeMap<TopicPartition, Entry>,
    /// A partition released with polled but uncommitted records, whose output may be in the
    /// transaction.
    abandoned: Option<TopicPartition>,
}

#[derive(Clone, Debug)]
struct Entry {
    offset: CommittedOffset,
    /// The ownership, when the offset was taken, of its partition or of the one that it is tied to.
    /// `None` if not owned, or if there is no member.
    owned: Option<OwnedPartition>,
    /// The group has this offset already.
    is_committed: bool,
}

impl Entry {
    /// The ownership, unless the entry is tied to another partition.
    fn ownership_of(&self, partition: &TopicPartition) -> Option<&OwnedPartition> {
        self.owned.as_ref().filter(|it| it.name == *partition)
    }
}

pub(crate) enum TxnOffsetCommitError {
    Retriable(String),
    Fatal(GroupError),
}

impl GroupOffsets {
    /// Creates offsets for a standalone [`Consumer`](crate::Consumer) that only stores them under a
    /// group id. Membership is not checked, so only the `transactional.id` fences other instances.
    ///
    /// After creating the producer, and after each abort, seek to the result of
    /// [`Admin::stable_group_offsets`](crate::Admin::stable_group_offsets).
    pub fn without_member(
        group: impl Into<String>,
        offsets: impl IntoIterator<Item = (TopicPartition, CommittedOffset)>,
    ) -> Self {
        let entries = offsets.into_iter().map(|(partition, offset)| {
            let entry = Entry {
                offset,
                owned: None,
                is_committed: false,
            };
            (partition, entry)
        });
        Self {
            group: group.into(),
            member: None,
            entries: entries.insert_all(),
            abandoned: None,
        }
    }

    /// Lost partitions are kept, so that they fail the transaction.
    pub(super) fn of_member(
        shared: &Arc<Shared>,
        offsets: impl IntoIterator<Item = (TopicPartition, CommittedOffset)>,
    ) -> Self {
        let mut owned = shared.owned_by_name();
        let mut this = Self::without_member(shared.settings.group_id.clone(), offsets);
        let membership = shared.membership();
        for (partition, entry) in &mut this.entries {
            entry.owned = owned.remove(partition);
            entry.is_committed = (entry.owned.as_ref()).is_some_and(|it| {
                membership
                    .member_assignment
                    .is_committed(it.id, entry.offset.offset)
            });
        }
        this.abandoned
            .clone_from(&membership.member_assignment.abandoned);
        this.member = Some(Arc::clone(shared));
        this
    }

    pub(super) fn tied_to(
        shared: &Arc<Shared>,
        owned: &TopicPartition,
        offsets: impl IntoIterator<Item = (TopicPartition, CommittedOffset)>,
    ) -> Self {
        let member_assignment = &shared.membership().member_assignment;
        let owned = member_assignment.find_owned(owned);
        let mut this = Self::without_member(shared.settings.group_id.clone(), offsets);
        for entry in this.entries.values_mut() {
            entry.owned.clone_from(&owned);
        }
        this.abandoned.clone_from(&member_assignment.abandoned);
        this.member = Some(Arc::clone(shared));
        this
    }

    /// The group.
    #[must_use]
    pub fn group(&self) -> &str {
        &self.group
    }

    /// Iterates over the partitions and their offsets, sorted by partition.
    pub fn iter(&self) -> impl Iterator<Item = (&TopicPartition, &CommittedOffset)> {
        self.entries.iter().map(|(name, it)| (name, &it.offset))
    }

    /// Returns a setting that exactly-once processing requires and the consumer lacks.
    pub(crate) fn lacking_setting(&self) -> Option<&'static str> {
        let settings = &self.member.as_ref()?.settings;
        if settings.auto_commit {
            return Some("enable.auto.commit=false");
        }
        (settings.consumer.isolation != IsolationLevel::ReadCommitted)
            .then_some("isolation.level=read_committed")
    }

    pub(crate) fn is_same_consumer(&self, other: &Self) -> bool {
        let member = |it: &Self| it.member.as_ref().map(Arc::as_ptr);
        self.group == other.group && member(self) == member(other)
    }

    /// Merges later offsets from the same consumer. An uncommitted entry from an earlier ownership
    /// is kept so that it fails the transaction: another member may have processed the same
    /// records.
    pub(crate) fn update(&mut self, later: Self) {
        self.abandoned = self.abandoned.take().or(later.abandoned);
        for (partition, entry) in later.entries {
            let earlier = self.entries.get(&partition);
            if earlier.is_none_or(|it| it.is_committed || it.owned == entry.owned) {
                self.entries.insert(partition, entry);
            }
        }
    }

    /// True if committing them would change nothing.
    pub(crate) fn are_committed(&self) -> bool {
        self.abandoned.is_none() && self.uncommitted_entries().next().is_none()
    }

    fn uncommitted_entries(&self) -> impl Iterator<Item = (&TopicPartition, &Entry)> {
        self.entries.iter().filter(|(_, entry)| !entry.is_committed)
    }

    /// The partitions whose topic ids come from the metadata, not from the assignment.
    fn unassigned(&self) -> impl Iterator<Item = &TopicPartition> {
        let entries = self.uncommitted_entries();
        entries.filter_map(|(name, entry)| entry.ownership_of(name).is_none().then_some(name))
    }

    /// Updates the member's cached offsets after the transaction commits.
    pub(crate) fn record_committed(&self) {
        let Some(member) = &self.member else {
            return;
        };
        let member_assignment = &mut member.membership().member_assignment;
        for (partition, entry) in self.uncommitted_entries() {
            if let Some(owned) = entry.ownership_of(partition) {
                member_assignment.record_committed(owned, entry.offset.offset);
            }
        }
    }

    /// Sends one TransactionOffsetCommit to the group coordinator.
    pub(crate) async fn send(
        &self,
        cluster: &Arc<Cluster>,
        transactional_id: &str,
        (producer_id, producer_epoch): (ProducerId, ProducerEpoch),
    ) -> Result<(), TxnOffsetCommitError> {
        let member = self
            .member_that_owns()
            .map_err(TxnOffsetCommitError::Fatal)?;
        let named = self.with_topic_ids(cluster).await?;
        let request = TransactionOffsetCommitRequest {
            transactional_id: transactional_id.to_owned(),
            producer_id,
            producer_epoch,
            group: self.group.clone(),
            member,
            topics: by_topic(&named),
        };
        let response = match &self.member {
            Some(member) => member.call(request).await,
            None => {
                let coordinator = Coordinator::new(Arc::clone(cluster), self.group.clone());
                coordinator.call(&request).await
            }
        };
        let taken = self.check(response.map_err(classify_error)?.0, &named);
        if matches!(taken, Err(TxnOffsetCommitError::Fatal(_))) && self.unassigned().count() > 0 {
            // A topic may have been recreated. Refresh its id for the next transaction.
            drop(cluster.refresh(cluster.image().version).await);
        }
        taken
    }

    /// Returns the current member epoch, if the member has owned every partition continuously since
    /// reading it.
    fn member_that_owns(&self) -> Result<Option<MemberEpoch>, GroupError> {
        let Some(member) = &self.member else {
            return Ok(None);
        };
        if let Some(partition) = &self.abandoned {
            return Err(GroupError::NotOwned {
                group: self.group.clone(),
                partition: partition.clone(),
                reason:
                    "it was given up with records polled and not committed; rewind the consumer"
                        .to_owned(),
            });
        }
        let membership = member.membership();
        let member_assignment = &membership.member_assignment;
        let is_gone = |it: &Entry| {
            !it.owned
                .as_ref()
                .is_some_and(|it| member_assignment.still_owns(it))
        };
        if let Some((partition, _)) = self.uncommitted_entries().find(|(_, entry)| is_gone(entry)) {
            return Err(GroupError::NotOwned {
                group: self.group.clone(),
                partition: partition.clone(),
                reason: member_assignment.why_not_owned().to_owned(),
            });
        }
        membership.member().map(Some).ok_or(GroupError::Closed)
    }

    async fn with_topic_ids(
        &self,
        cluster: &Cluster,
    ) -> Result<Vec<Named<'_>>, TxnOffsetCommitError> {
        let mut image = cluster.image();
        if self.unassigned().any(|partition| !image.has(partition)) {
            for partition in self.unassigned() {
                cluster.track_topic(&partition.topic);
            }
            // Refresh twice: the first may join a refresh that started before the topics were
            // tracked.
            for _ in 0..2 {
                image = cluster
                    .refresh(image.version)
                    .await
                    .map_err(classify_error)?;
            }
        }
        let named = self.uncommitted_entries().map(|(partition, entry)| {
            let owned = entry.ownership_of(partition);
            let topic_id = match (owned, image.topics.get(&partition.topic)) {
                (Some(owned), _) => owned.id.topic_id,
                (None, Some(topic)) => topic.id,
                (None, None) => {
                    image
                        .check_authorized(&partition.topic)
                        .map_err(classify_error)?;
                    let partition = partition.clone();
                    return Err(TxnOffsetCommitError::Fatal(
                        ConsumeError::NoSuchPartition { partition }.into(),
                    ));
                }
            };
            Ok((topic_id, partition, &entry.offset))
        });
        named.collect()
    }

    fn check(
        &self,
        response: OffsetCommitResponse,
        named: &[Named<'_>],
    ) -> Result<(), TxnOffsetCommitError> {
        if response.error != ErrorCode::None {
            return Err(self.error_for_code(None, response.error, response.error_message));
        }
        let mut responses = BTreeMap::new();
        for topic in response.topics {
            let partitions = topic.partitions.into_iter();
            responses.extend(partitions.map(|it| ((topic.topic_id, it.partition), it)));
        }
        for (topic_id, partition, _) in named {
            let Some(reply) = responses.remove(&(*topic_id, partition.partition)) else {
                return Err(TxnOffsetCommitError::Retriable(format!(
                    "the coordinator's response omits {partition}"
                )));
            };
            if reply.error != ErrorCode::None {
                return Err(self.error_for_code(Some(partition), reply.error, reply.error_message));
            }
        }
        Ok(())
    }

    fn error_for_code(
        &self,
        partition: Option<&TopicPartition>,
        code: ErrorCode,
        message: Option<String>,
    ) -> TxnOffsetCommitError {
        let (group, message) = (self.group.clone(), message_or_default(code, message));
        let is_behind = matches!(
            code,
            ErrorCode::StaleMemberEpoch | ErrorCode::IllegalGeneration
        );
        let is_out = matches!(
            code,
            ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch
        );
        if let Some(member) = self.member.as_ref().filter(|_| is_behind || is_out) {
            // The next heartbeat either updates the member epoch or fences the member.
            member.change(|membership| membership.request_heartbeat(Instant::now()));
            return match is_behind {
                true => TxnOffsetCommitError::Retriable(format!("{code}: {message}")),
                false => TxnOffsetCommitError::Fatal(GroupError::Fenced {
                    group,
                    code,
                    message,
                }),
            };
        }
        if is_retriable_commit_error(code) {
            return TxnOffsetCommitError::Retriable(format!("{code}: {message}"));
        }
        TxnOffsetCommitError::Fatal(match partition.cloned() {
            Some(partition) => GroupError::Partition {
                group,
                action: ACTION,
                partition,
                code,
                message,
            },
            None => GroupError::Refused {
                group,
                action: ACTION,
                code,
                message,
            },
        })
    }

    /// The error for an offset commit that timed out.
    pub(crate) fn timeout(&self, waited: std::time::Duration, reason: String) -> GroupError {
        GroupError::Timeout {
            group: self.group.clone(),
            action: ACTION,
            waited,
            reason,
        }
    }
}

impl fmt::Debug for GroupOffsets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupOffsets")
            .field("group", &self.group)
            .field("offsets", &self.iter().collect::<Vec<_>>())
            .finish_non_exhaustive()
    }
}

/// An offset, with the id of its topic.
type Named<'a> = (TopicId, &'a TopicPartition, &'a CommittedOffset);

fn by_topic(named: &[Named<'_>]) -> Vec<OffsetCommitTopic> {
    let topics = named.chunk_by(|one, next| one.0 == next.0);
    let topics = topics.map(|of_topic| {
        let partitions = of_topic.iter().map(|(_, name, at)| OffsetCommitPartition {
            partition: name.partition,
            offset: at.offset,
            leader_epoch: at.leader_epoch,
            metadata: at.metadata.clone(),
        });
        OffsetCommitTopic {
            topic_id: of_topic[0].0,
            partitions: partitions.collect(),
        }
    });
    topics.collect()
}

fn classify_error(error: crate::error::RequestError) -> TxnOffsetCommitError {
    match error.is_retriable() {
        true => TxnOffsetCommitError::Retriable(error.to_string()),
        false => TxnOffsetCommitError::Fatal(error.into()),
    }
}
