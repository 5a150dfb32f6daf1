//! One group's committed offsets and pending transactional offsets.

use std::collections::{BTreeMap, BTreeSet};

use corelog_collections::DynSort;
use corelog_protocol::kafka::{GroupRecord, OffsetCommit};
use corelog_protocol::{
    LeaderEpoch, PartitionIndex, ProducerId, Timestamp, TopicId, TransactionOutcome,
};
use corelog_types::{GroupId, TopicPartition};

use super::canary::{Canary, is_planted};
use super::command::{Commit, CommittedTopic, OffsetCopy};
use super::pending::Pending;
use crate::group::consumer::{Topic, Topics};

/// A committed offset and its metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetAndMetadata {
    /// Stored as sent, even if negative.
    pub offset: i64,
    pub leader_epoch: Option<LeaderEpoch>,
    pub metadata: String,
    pub committed_at: Timestamp,
    /// An explicit expiration time, which overrides the retention.
    pub expires_at: Option<Timestamp>,
}

impl From<&OffsetCommit> for OffsetAndMetadata {
    fn from(commit: &OffsetCommit) -> Self {
        Self {
            offset: commit.offset,
            leader_epoch: commit.leader_epoch,
            metadata: commit.metadata.clone(),
            committed_at: commit.commit_timestamp,
            expires_at: commit.expire_timestamp,
        }
    }
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Offsets {
    by_topic: BTreeMap<String, TopicOffsets>,
}

/// One topic's offsets. Holds at least one, committed or pending.
#[derive(Debug, Default, PartialEq)]
struct TopicOffsets {
    /// `None` after replay, because the log stores topic ids only for share groups.
    topic_id: Option<TopicId>,
    partitions: BTreeMap<PartitionIndex, OffsetAndMetadata>,
    pending: Pending,
}

impl TopicOffsets {
    /// Whether the topic still exists with the id that the offsets were committed for.
    fn is_current(&self, topic: Option<&Topic>) -> bool {
        topic.is_some_and(|topic| self.topic_id.is_none_or(|id| id == topic.id))
    }

    /// The partitions that have only pending offsets.
    fn only_pending(&self) -> impl Iterator<Item = PartitionIndex> {
        let pending = self.pending.partitions();
        pending.filter(|partition| !self.partitions.contains_key(partition))
    }

    fn fetch(
        &self,
        topic: String,
        asked: &[PartitionIndex],
        require_stable: bool,
    ) -> CommittedTopic {
        let mut unstable = BTreeSet::new();
        let partitions = asked.iter().map(|&partition| {
            let committed = match self.pending.last(partition) {
                Some(pending) if is_planted(Canary::PendingOffsetsShown) => Some(pending),
                Some(_) if require_stable => {
                    unstable.insert(partition);
                    None
                }
                _ => self.partitions.get(&partition),
            };
            (partition, committed.cloned())
        });
        CommittedTopic {
            topic,
            partitions: partitions.collect(),
            unstable,
        }
    }
}

impl Offsets {
    /// Whether there are neither committed nor pending offsets.
    pub(super) fn is_empty(&self) -> bool {
        self.by_topic.is_empty()
    }

    pub(super) fn has_topic(&self, topic: &str) -> bool {
        self.by_topic.contains_key(topic)
    }

    /// The partition's offset, if it is known to belong to the partition's topic id.
    pub(super) fn get(&self, topic: &str, id: TopicPartition) -> Option<&OffsetAndMetadata> {
        let known = self.by_topic.get(topic)?;
        let committed = known.partitions.get(&id.partition);
        committed.filter(|_| known.topic_id == Some(id.topic_id))
    }

    /// The topic's offsets, if they are known to belong to `topic_id`.
    pub(super) fn of_topic(
        &self,
        topic: &str,
        topic_id: TopicId,
    ) -> impl Iterator<Item = &OffsetAndMetadata> {
        let known = self
            .by_topic
            .get(topic)
            .filter(|it| it.topic_id == Some(topic_id));
        known.into_iter().flat_map(|it| it.partitions.values())
    }

    /// The number of offsets that [`Offsets::of_topic`] returns.
    pub(super) fn count_of_topic(&self, topic: &str, topic_id: TopicId) -> usize {
        let known = self.by_topic.get(topic);
        let known = known.filter(|it| it.topic_id == Some(topic_id));
        known.map_or(0, |it| it.partitions.len())
    }

    /// Includes those of deleted topics.
    pub(super) fn topic_names(&self) -> impl Iterator<Item = &str> {
        self.by_topic.keys().map(String::as_str)
    }

    pub(super) fn topic_count(&self) -> usize {
        self.by_topic.len()
    }

    /// Includes the offsets of deleted topics.
    pub(super) fn all(&self) -> impl Iterator<Item = &OffsetAndMetadata> {
        self.by_topic.values().flat_map(|it| it.partitions.values())
    }

    /// Records the topic id of a replayed offset.
    pub(super) fn set_topic_id(&mut self, topic: &str, topic_id: TopicId) {
        if let Some(known) = self.by_topic.get_mut(topic) {
            known.topic_id = Some(topic_id);
        }
    }

    /// Applies a new or replayed record.
    pub(super) fn apply(
        &mut self,
        topic: &str,
        partition: PartitionIndex,
        value: Option<&OffsetCommit>,
    ) {
        self.change(topic, |known| {
            known.pending.supersede(partition);
            match value {
                Some(commit) => known.partitions.insert(partition, commit.into()),
                None => known.partitions.remove(&partition),
            };
        });
    }

    /// As [`Offsets::apply`], for a record of a producer's transaction.
    pub(super) fn apply_pending(
        &mut self,
        topic: &str,
        partition: PartitionIndex,
        by: ProducerId,
        value: &OffsetCommit,
    ) {
        self.change(topic, |known| {
            known.pending.add(partition, by, value.into())
        });
    }

    /// Commits or discards the producer's pending offset for this partition.
    pub(super) fn end_pending(
        &mut self,
        topic: &str,
        partition: PartitionIndex,
        by: ProducerId,
        outcome: TransactionOutcome,
    ) {
        self.change(topic, |known| {
            if let Some(committed) = known.pending.end(partition, by, outcome) {
                known.partitions.insert(partition, committed);
            }
        });
    }

    /// Modifies a topic's offsets, creating or removing its entry as needed.
    fn change(&mut self, topic: &str, change: impl FnOnce(&mut TopicOffsets)) {
        let known = match self.by_topic.get_mut(topic) {
            Some(known) => known,
            None => self.by_topic.entry(topic.to_owned()).or_default(),
        };
        change(known);
        if known.partitions.is_empty() && known.pending.is_empty() {
            self.by_topic.remove(topic);
        }
    }

    #[cold]
    fn accepts_copy(&self, commit: &Commit, copy: OffsetCopy) -> bool {
        let known = self.by_topic.get(&commit.topic);
        let Some(known) = known.filter(|it| it.topic_id.is_none_or(|id| id == commit.topic_id))
        else {
            return true;
        };
        let is_replaceable = |old: &OffsetAndMetadata| {
            let is_copy = old.leader_epoch.is_some_and(|it| it <= copy.last_epoch);
            (is_copy || is_planted(Canary::MovedGroupOverwritten))
                && (copy.may_lower || old.offset <= commit.offset)
        };
        known.pending.last(commit.partition).is_none()
            && known
                .partitions
                .get(&commit.partition)
                .is_none_or(is_replaceable)
    }

    /// Commits an offset, unless it is a copy that must not replace the present one. The topic must
    /// exist.
    pub(super) fn commit(
        &mut self,
        group_id: &GroupId,
        commit: Commit,
        unix_millis: i64,
        records: &mut Vec<GroupRecord>,
    ) {
        if commit
            .copy
            .is_some_and(|it| !self.accepts_copy(&commit, it))
        {
            return;
        }
        let record = self.prepare(group_id, commit, unix_millis, records);
        if let GroupRecord::OffsetCommit {
            topic,
            partition,
            value,
            ..
        } = &record
        {
            self.apply(topic, *partition, value.as_ref());
        }
        records.push(record);
    }

    /// Like [`Offsets::commit`], but even a replay will not take the offset for that of a recreated
    /// topic.
    pub(super) fn commit_with_topic_id(
        &mut self,
        group_id: &GroupId,
        commit: Commit,
        unix_millis: i64,
        records: &mut Vec<GroupRecord>,
    ) {
        let topic_id = commit.topic_id;
        self.commit(group_id, commit, unix_millis, records);
        if let Some(GroupRecord::OffsetCommit {
            value: Some(value), ..
        }) = records.last_mut()
        {
            value.topic_id = topic_id;
        }
    }

    /// Builds an offset's record, which the caller must apply. If the topic was recreated, deletes
    /// its old offsets first.
    pub(super) fn prepare(
        &mut self,
        group_id: &GroupId,
        commit: Commit,
        unix_millis: i64,
        records: &mut Vec<GroupRecord>,
    ) -> GroupRecord {
        let known = self.by_topic.get(&commit.topic);
        let known_id = known.and_then(|known| known.topic_id);
        if known_id != Some(commit.topic_id) {
            if known_id.is_some() {
                self.delete_topics(group_id, |topic| topic == commit.topic, usize::MAX, records);
            }
            let known = self.by_topic.entry(commit.topic.clone()).or_default();
            known.topic_id = Some(commit.topic_id);
        }
        let value = OffsetCommit {
            offset: commit.offset,
            leader_epoch: commit.leader_epoch,
            metadata: commit.metadata,
            commit_timestamp: Timestamp::new(unix_millis),
            expire_timestamp: commit
                .retention_ms
                .map(|ms| Timestamp::new(unix_millis.saturating_add(ms.max(0)))),
            // Older monitoring tools cannot parse a record with a topic id.
            topic_id: TopicId::ZERO,
        };
        GroupRecord::OffsetCommit {
            group_id: group_id.to_string(),
            topic: commit.topic,
            partition: commit.partition,
            value: Some(value),
        }
    }

    /// Deletes a partition's committed and pending offsets, if any.
    pub(super) fn delete(
        &mut self,
        group_id: &GroupId,
        topic: &str,
        partition: PartitionIndex,
        records: &mut Vec<GroupRecord>,
    ) {
        let has_any = |known: &TopicOffsets| {
            known.partitions.contains_key(&partition) || known.pending.last(partition).is_some()
        };
        if self.by_topic.get(topic).is_some_and(has_any) {
            self.apply(topic, partition, None);
            records.push(GroupRecord::OffsetCommit {
                group_id: group_id.to_string(),
                topic: topic.to_owned(),
                partition,
                value: None,
            });
        }
    }

    /// Deletes up to `most` committed or pending offsets of the topics that `is_over` selects.
    /// Returns false if more may remain.
    pub(super) fn delete_topics(
        &mut self,
        group_id: &GroupId,
        is_over: impl Fn(&str) -> bool,
        most: usize,
        records: &mut Vec<GroupRecord>,
    ) -> bool {
        let topics = self.by_topic.iter().filter(|(topic, _)| is_over(topic));
        let over = topics.flat_map(|(topic, known)| {
            let partitions = known.partitions.keys().copied().chain(known.only_pending());
            partitions.map(move |partition| (topic.clone(), partition))
        });
        let over: Vec<_> = over.take(most).collect();
        self.delete_each(group_id, over, records) < most
    }

    /// Deletes up to `most` expired offsets. Returns false if more may remain. Skips partitions
    /// with a pending offset, which the tombstone would delete too.
    pub(super) fn delete_expired(
        &mut self,
        group_id: &GroupId,
        has_expired: impl Fn(&str, &OffsetAndMetadata) -> bool,
        most: usize,
        records: &mut Vec<GroupRecord>,
    ) -> bool {
        let mut over = Vec::new();
        for (topic, known) in &self.by_topic {
            let expired = known.partitions.iter().filter(|(partition, committed)| {
                has_expired(topic, committed) && known.pending.last(**partition).is_none()
            });
            let expired = expired.map(|(partition, _)| (topic.clone(), *partition));
            over.extend(expired.take(most - over.len()));
        }
        self.delete_each(group_id, over, records) < most
    }

    /// Deletes `offsets` and returns their number.
    fn delete_each(
        &mut self,
        group_id: &GroupId,
        offsets: Vec<(String, PartitionIndex)>,
        records: &mut Vec<GroupRecord>,
    ) -> usize {
        for (topic, partition) in &offsets {
            self.delete(group_id, topic, *partition, records);
        }
        offsets.len()
    }

    /// The names whose offsets belong to no existing topic. Gives replayed offsets their topic's id.
    pub(super) fn stale_topics(&mut self, topics: &Topics) -> BTreeSet<String> {
        let mut gone = BTreeSet::new();
        for (name, known) in &mut self.by_topic {
            let topic = topics.get(name);
            if !known.is_current(topic) {
                gone.insert(name.clone());
            } else if let Some(topic) = topic {
                known.topic_id = Some(topic.id);
            }
        }
        gone
    }

    /// Returns the requested offsets in request order, or all if `asked` is `None`. Offsets of
    /// deleted topics are hidden.
    pub(super) fn fetch(
        &self,
        asked: Option<Vec<(String, Vec<PartitionIndex>)>>,
        require_stable: bool,
        topics: &Topics,
    ) -> Vec<CommittedTopic> {
        let asked = asked.unwrap_or_else(|| {
            let all = self.of_current(topics).map(|(topic, known)| {
                let mut partitions: Vec<_> = known.partitions.keys().copied().collect();
                if require_stable {
                    partitions.extend(known.only_pending());
                    partitions.dyn_sort();
                }
                (topic.clone(), partitions)
            });
            all.filter(|(_, partitions)| !partitions.is_empty())
                .collect()
        });
        let none = TopicOffsets::default();
        let found = asked.into_iter().map(|(topic, partitions)| {
            let known = self.by_topic.get(&topic);
            let known = known.filter(|known| known.is_current(topics.get(&topic)));
            known
                .unwrap_or(&none)
                .fetch(topic, &partitions, require_stable)
        });
        found.collect()
    }

    /// The committed offsets of existing topics.
    pub(super) fn current(
        &self,
        topics: &Topics,
    ) -> impl Iterator<Item = (&str, PartitionIndex, &OffsetAndMetadata)> {
        self.of_current(topics).flat_map(|(topic, known)| {
            let partitions = known.partitions.iter();
            partitions.map(move |(partition, committed)| (topic.as_str(), *partition, committed))
        })
    }

    fn of_current(&self, topics: &Topics) -> impl Iterator<Item = (&String, &TopicOffsets)> {
        let all = self.by_topic.iter();
        all.filter(|(name, known)| known.is_current(topics.get(name)))
    }
}
