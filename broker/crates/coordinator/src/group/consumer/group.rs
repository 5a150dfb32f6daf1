//! The consumer group type, and the state changes shared by its request handlers.

use std::collections::BTreeSet;
use std::sync::Arc;

use corelog_collections::InsertAll;
use corelog_config::{GroupConfig, Settings};
use corelog_types::{GroupId, MemberId};

use super::canary::{Canary, is_planted};
use super::deadlines::Deadlines;
use super::standbys;
use super::state::State;
use super::{
    Assignor, Change, ConsumerGroupConfig, GroupError, GroupMetadata, MemberState, Record,
    Subscriber, TargetAssignmentMetadata, Topics,
};

/// A group of the consumer protocol (KIP-848).
#[derive(Debug)]
pub(crate) struct ConsumerGroup {
    pub(super) id: GroupId,
    pub(super) config: Arc<ConsumerGroupConfig>,
    pub(super) state: State,
    pub(super) deadlines: Deadlines,
    /// The metadata version that `state` was last checked against; `None` after loading.
    pub(super) checked_metadata_version: Option<i64>,
    /// The same for the patterns, which classic members do not resolve.
    pub(super) resolved_metadata_version: Option<i64>,
}

/// The records produced by one event, already applied.
pub(super) type Records = Vec<Record>;

impl ConsumerGroup {
    /// A group without members: new, or about to be rebuilt by [`ConsumerGroup::apply`].
    pub(crate) fn new(id: GroupId, config: Arc<ConsumerGroupConfig>) -> Self {
        Self {
            id,
            config,
            state: State::default(),
            deadlines: Deadlines::default(),
            checked_metadata_version: None,
            resolved_metadata_version: None,
        }
    }

    /// Applies the group's config overrides on top of the broker's defaults.
    pub(crate) fn configure(
        &mut self,
        broker: &Arc<ConsumerGroupConfig>,
        settings: Option<&Settings>,
    ) {
        let Some(settings) = settings else {
            if !Arc::ptr_eq(&self.config, broker) {
                self.config = Arc::clone(broker);
            }
            return;
        };
        let unset = GroupConfig {
            consumer_session_timeout: broker.session_timeout,
            consumer_heartbeat_interval: broker.heartbeat_interval,
            ..GroupConfig::default()
        };
        let set = unset.with(settings);
        let config = ConsumerGroupConfig {
            session_timeout: set.consumer_session_timeout,
            heartbeat_interval: set.consumer_heartbeat_interval,
            ..ConsumerGroupConfig::clone(broker)
        };
        if config != *self.config {
            self.config = Arc::new(config);
        }
    }

    #[cfg(test)]
    pub(crate) fn id(&self) -> &GroupId {
        &self.id
    }

    /// True when no member is left. Committed offsets may still be there.
    pub(crate) fn is_empty(&self) -> bool {
        self.state.members.is_empty()
    }

    /// True when nothing of the group is left in the log.
    pub(crate) fn is_gone(&self) -> bool {
        self.state == State::default()
    }

    /// Whether the member's next heartbeat response may differ from the last: it was removed, the
    /// target changed, or partitions that it waits for may have been released.
    pub(crate) fn has_update(&self, member_id: &MemberId) -> bool {
        let Some(member) = self.state.members.get(member_id) else {
            return true;
        };
        match member.current.state {
            // The coordinator is waiting for this member.
            MemberState::UnrevokedPartitions => false,
            MemberState::UnreleasedPartitions => true,
            MemberState::Stable => member.current.member_epoch != self.state.epoch,
        }
    }

    /// The topics subscribed to by name or regex, whose offsets must not expire.
    pub(crate) fn subscribed_topics(&self) -> BTreeSet<String> {
        let members = self.state.members.values();
        members
            .flat_map(|member| self.state.subscribed_names(&member.metadata))
            .map(str::to_owned)
            .insert_all()
    }

    /// Replays a record. After the last one, call [`ConsumerGroup::loaded`].
    ///
    /// # Panics
    /// If the record belongs to another group.
    pub(crate) fn apply(&mut self, record: &Record) {
        assert_eq!(record.group_id, self.id, "a record goes to its own group");
        self.checked_metadata_version = None;
        self.resolved_metadata_version = None;
        self.state.apply(&record.change);
    }

    /// Deletes an empty group and returns its tombstones.
    pub(crate) fn delete(&mut self) -> Result<Vec<Record>, GroupError> {
        if !self.is_empty() {
            return Err(GroupError::NotEmpty {
                group_id: self.id.clone(),
                members: self.state.members.len(),
            });
        }
        let mut records = Records::new();
        let patterns: Vec<String> = self.state.patterns.keys().cloned().collect();
        for pattern in patterns {
            let value = None;
            self.decide(&mut records, Change::Pattern { pattern, value });
        }
        self.decide(&mut records, Change::Target(None));
        self.decide(&mut records, Change::Group(None));
        Ok(records)
    }

    /// Applies a change through the same code as replay, and adds its record.
    pub(super) fn decide(&mut self, records: &mut Records, change: Change) {
        self.state.apply(&change);
        records.push(Record {
            group_id: self.id.clone(),
            change,
        });
    }

    pub(super) fn raise_epoch(&mut self, records: &mut Records, metadata_hash: i64) {
        let raised = GroupMetadata {
            epoch: self.state.epoch + 1,
            metadata_hash,
        };
        self.decide(records, Change::Group(Some(raised)));
    }

    /// Computes the target of the current group epoch.
    pub(super) fn assign(&mut self, topics: &Topics, records: &mut Records) {
        let members: Vec<MemberId> = self.state.members.keys().cloned().collect();
        let subscribers: Vec<Subscriber> = self
            .state
            .members
            .values()
            .map(|member| Subscriber {
                topics: self.state.subscribed_ids(&member.metadata, topics),
                target: member.target.clone(),
            })
            .collect();
        let partitions = topics
            .iter()
            .map(|(_, topic)| (topic.id, topic.partitions))
            .filter(|(id, _)| subscribers.iter().any(|s| s.topics.contains(id)))
            .insert_all();
        let assignor = self.assignor();
        let mut assigned = assignor.assign(&subscribers, &partitions);
        assert_eq!(assigned.len(), members.len(), "each member has a target");
        if assignor == Assignor::Uniform {
            standbys::prefer(&self.state, topics, &subscribers, &mut assigned);
        }
        let before = subscribers.into_iter().map(|subscriber| subscriber.target);
        for ((member_id, before), target) in members.into_iter().zip(before).zip(assigned) {
            if target != before {
                let value = Some(target);
                self.decide(records, Change::TargetOfMember { member_id, value });
            }
        }
        let computed = TargetAssignmentMetadata {
            assignment_epoch: self.state.epoch,
        };
        self.decide(records, Change::Target(Some(computed)));
    }

    /// The assignor that most members request; ties go to the first by name. Votes for an assignor
    /// that was disabled across a restart are ignored.
    pub(super) fn assignor(&self) -> Assignor {
        let assignors = &self.config.assignors;
        let votes = |assignor: Assignor| {
            let members = self.state.members.values();
            members
                .filter(|_| assignors.contains(assignor))
                .filter(|m| m.metadata.server_assignor.as_deref() == Some(assignor.name()))
                .count()
        };
        let (uniform, range) = (votes(Assignor::Uniform), votes(Assignor::Range));
        match (uniform, range) {
            (0, 0) => assignors.by_default(),
            (uniform, range) if uniform > range => Assignor::Uniform,
            _ => Assignor::Range,
        }
    }

    /// Writes the member's tombstones. The caller bumps the group epoch.
    pub(super) fn remove_member(&mut self, records: &mut Records, member_id: &MemberId) {
        let id = || member_id.clone();
        let tombstones = [
            Change::CurrentOfMember {
                member_id: id(),
                value: None,
            },
            Change::TargetOfMember {
                member_id: id(),
                value: None,
            },
            Change::Member {
                member_id: id(),
                value: None,
            },
        ];
        for tombstone in tombstones {
            self.decide(records, tombstone);
        }
        self.deadlines.forget(member_id);
    }

    /// Bumps the group epoch, so that the next heartbeat computes a new target.
    pub(super) fn members_departed(&mut self, records: &mut Records) {
        self.drop_unused_patterns(records);
        if is_planted(Canary::LostPartition) {
            return;
        }
        self.raise_epoch(records, self.state.metadata_hash);
    }

    pub(super) fn drop_unused_patterns(&mut self, records: &mut Records) {
        let is_used = |pattern: &String| {
            let mut members = self.state.members.values();
            members.any(|m| m.metadata.subscribed_topic_regex.as_ref() == Some(pattern))
        };
        let patterns = self.state.patterns.keys();
        let unused: Vec<String> = patterns.filter(|p| !is_used(p)).cloned().collect();
        for pattern in unused {
            let value = None;
            self.decide(records, Change::Pattern { pattern, value });
        }
    }
}
