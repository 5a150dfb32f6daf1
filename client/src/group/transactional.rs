//! Offsets that are committed as a part of a transaction (KIP-447).
//!
//! They are sent when the transaction commits, in the name of the member that has read up to them, with the epoch that it
//! has then. A rebalance that leaves the member its partitions only makes it ask again; one that takes a partition away, even
//! for a moment, fails the transaction.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use corelog_protocol::native::{
    MemberEpoch, OffsetCommitPartition, OffsetCommitResponse, OffsetCommitTopic,
    TransactionOffsetCommitRequest,
};
use corelog_protocol::{ErrorCode, IsolationLevel, ProducerEpoch, ProducerId, TopicId};
use tokio::time::Instant;

use super::commits::is_worth_another_try;
use super::holdings::Owned;
use super::member::Member;
use super::offsets::CommittedOffset;
use super::shared::Shared;
use crate::cluster::Cluster;
use crate::coordinator::Coordinator;
use crate::error::{ConsumeError, GroupError, words};
use crate::record::TopicPartition;

const ACTION: &str = "committing offsets in a transaction";

/// How far a group has come, for [`Producer::commit_offsets`](crate::Producer::commit_offsets). A member's come from
/// [`GroupConsumer::offsets`](crate::GroupConsumer::offsets).
#[derive(Clone)]
pub struct GroupOffsets {
    group: String,
    /// Who has read; none: nobody of the group.
    member: Option<Arc<Shared>>,
    entries: BTreeMap<TopicPartition, Entry>,
    /// The member has given it up with records polled and not committed: the transaction may hold their output.
    abandoned: Option<TopicPartition>,
}

#[derive(Clone, Debug)]
struct Entry {
    offset: CommittedOffset,
    /// As the member had the partition; none if it did not, or there is no member.
    owned: Option<Owned>,
    /// The group has this offset already.
    is_committed: bool,
}

/// Why offsets are not in a transaction yet.
pub(crate) enum NotTaken {
    Again(String),
    Never(GroupError),
}

impl GroupOffsets {
    /// Offsets of a program that reads with a [`Consumer`](crate::Consumer) and only keeps them under a group's name. No
    /// membership is checked: the `transactional.id` alone keeps two such programs apart.
    ///
    /// After it has built its producer, and after an abort, the program seeks to what
    /// [`Admin::stable_group_offsets`](crate::Admin::stable_group_offsets) returns.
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
            entries: entries.collect(),
            abandoned: None,
        }
    }

    /// A partition that the member has lost stays among them, and fails the transaction.
    pub(super) fn of_member(
        member: &Member,
        offsets: impl IntoIterator<Item = (TopicPartition, CommittedOffset)>,
    ) -> Self {
        let mut owned = member.owned_by_name();
        let mut this = Self::without_member(member.shared.settings.group_id.clone(), offsets);
        let membership = member.shared.membership();
        for (partition, entry) in &mut this.entries {
            entry.owned = owned.remove(partition);
            entry.is_committed = (entry.owned.as_ref())
                .is_some_and(|it| membership.holdings.is_committed(it.id, entry.offset.offset));
        }
        this.abandoned.clone_from(&member.abandoned);
        this.member = Some(Arc::clone(&member.shared));
        this
    }

    /// The group.
    #[must_use]
    pub fn group(&self) -> &str {
        &self.group
    }

    /// The partitions in order, and where the group goes on in each.
    pub fn iter(&self) -> impl Iterator<Item = (&TopicPartition, &CommittedOffset)> {
        self.entries.iter().map(|(name, it)| (name, &it.offset))
    }

    /// The setting without which the member would process records twice.
    pub(crate) fn lacking_setting(&self) -> Option<&'static str> {
        let settings = &self.member.as_ref()?.settings;
        if settings.auto_commit.is_some() {
            return Some("enable.auto.commit=false");
        }
        (settings.consumer.isolation != IsolationLevel::ReadCommitted)
            .then_some("isolation.level=read_committed")
    }

    /// True if both are of one reader.
    pub(crate) fn goes_with(&self, other: &Self) -> bool {
        let member = |it: &Self| it.member.as_ref().map(Arc::as_ptr);
        self.group == other.group && member(self) == member(other)
    }

    /// Takes later offsets of the same reader. What was read of a partition before it went and came back stays, to fail
    /// the transaction: another member may have processed it too.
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
        self.abandoned.is_none() && self.news().next().is_none()
    }

    fn news(&self) -> impl Iterator<Item = (&TopicPartition, &Entry)> {
        self.entries.iter().filter(|(_, entry)| !entry.is_committed)
    }

    /// Their transaction has committed.
    pub(crate) fn note_committed(&self) {
        let Some(member) = &self.member else {
            return;
        };
        let holdings = &mut member.membership().holdings;
        for (_, entry) in self.news() {
            if let Some(owned) = &entry.owned {
                holdings.note_committed(owned, entry.offset.offset);
            }
        }
    }

    /// Asks the group's coordinator once to take them into a producer's transaction.
    pub(crate) async fn send(
        &self,
        cluster: &Arc<Cluster>,
        transactional_id: &str,
        (producer_id, producer_epoch): (ProducerId, ProducerEpoch),
    ) -> Result<(), NotTaken> {
        let member = self.member_that_owns().map_err(NotTaken::Never)?;
        let named = self.with_topic_ids(cluster).await?;
        let request = TransactionOffsetCommitRequest {
            transactional_id: transactional_id.to_owned(),
            producer_id,
            producer_epoch,
            group: self.group.clone(),
            member,
            topics: by_topic(&named),
        };
        let answer = match &self.member {
            Some(member) => member.coordinator.call(&request).await,
            None => {
                let coordinator = Coordinator::new(Arc::clone(cluster), self.group.clone());
                coordinator.call(&request).await
            }
        };
        let taken = self.check(answer.map_err(not_taken)?.0, &named);
        if self.member.is_none() && matches!(taken, Err(NotTaken::Never(_))) {
            // A topic may have been made again: the next transaction shall know its id.
            drop(cluster.refresh(cluster.image().version).await);
        }
        taken
    }

    /// The member's present epoch, if it has had every partition ever since it read them.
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
        let holdings = &membership.holdings;
        let is_gone = |it: &Entry| !it.owned.as_ref().is_some_and(|it| holdings.still_owns(it));
        if let Some((partition, _)) = self.news().find(|(_, entry)| is_gone(entry)) {
            return Err(GroupError::NotOwned {
                group: self.group.clone(),
                partition: partition.clone(),
                reason: holdings.why_not_owned().to_owned(),
            });
        }
        membership.member().map(Some).ok_or(GroupError::Closed)
    }

    async fn with_topic_ids(&self, cluster: &Cluster) -> Result<Vec<Named<'_>>, NotTaken> {
        let mut image = cluster.image();
        if self.member.is_none() && self.news().any(|(partition, _)| !image.has(partition)) {
            for (partition, _) in self.news() {
                cluster.track_topic(&partition.topic);
            }
            // The second look has begun after the topics were named, which the first may not have.
            for _ in 0..2 {
                image = cluster.refresh(image.version).await.map_err(not_taken)?;
            }
        }
        let named = self.news().map(|(partition, entry)| {
            let topic_id = match (&entry.owned, image.topics.get(&partition.topic)) {
                (Some(owned), _) => owned.id.topic_id,
                (None, Some(topic)) => topic.id,
                (None, None) => {
                    let partition = partition.clone();
                    return Err(NotTaken::Never(
                        ConsumeError::NoSuchPartition { partition }.into(),
                    ));
                }
            };
            Ok((topic_id, partition, &entry.offset))
        });
        named.collect()
    }

    fn check(&self, response: OffsetCommitResponse, named: &[Named<'_>]) -> Result<(), NotTaken> {
        if response.error != ErrorCode::None {
            return Err(self.refused(None, response.error, response.error_message));
        }
        let mut answers = BTreeMap::new();
        for topic in response.topics {
            let partitions = topic.partitions.into_iter();
            answers.extend(partitions.map(|it| ((topic.topic_id, it.partition), it)));
        }
        for (topic_id, partition, _) in named {
            let Some(answer) = answers.remove(&(*topic_id, partition.partition)) else {
                return Err(NotTaken::Again(format!(
                    "the coordinator's answer leaves {partition} out"
                )));
            };
            if answer.error != ErrorCode::None {
                return Err(self.refused(Some(partition), answer.error, answer.error_message));
            }
        }
        Ok(())
    }

    fn refused(
        &self,
        partition: Option<&TopicPartition>,
        code: ErrorCode,
        message: Option<String>,
    ) -> NotTaken {
        let (group, message) = (self.group.clone(), words(code, message));
        let is_behind = matches!(
            code,
            ErrorCode::StaleMemberEpoch | ErrorCode::IllegalGeneration
        );
        let is_out = matches!(
            code,
            ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch
        );
        if let Some(member) = self.member.as_ref().filter(|_| is_behind || is_out) {
            // The next heartbeat's answer brings the member's epoch, or puts it out.
            member.change(|membership| membership.hurry(Instant::now()));
            return match is_behind {
                true => NotTaken::Again(format!("{code}: {message}")),
                false => NotTaken::Never(GroupError::Fenced {
                    group,
                    code,
                    message,
                }),
            };
        }
        if is_worth_another_try(code) {
            return NotTaken::Again(format!("{code}: {message}"));
        }
        NotTaken::Never(match partition.cloned() {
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

    /// What is said when the group's coordinator has not taken them in time.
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

fn not_taken(error: crate::error::RequestError) -> NotTaken {
    match error.is_retriable() {
        true => NotTaken::Again(error.to_string()),
        false => NotTaken::Never(error.into()),
    }
}
