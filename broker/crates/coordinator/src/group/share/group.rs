//! A share group's members and their assignments.

use std::time::Duration;

use corelog_collections::DynSort;
use corelog_protocol::PartitionIndex;
use corelog_runtime::Instant;
use corelog_types::{GroupId, MemberId};

use super::{
    ShareError, ShareGroupDescription, ShareGroupState, ShareHeartbeat, ShareHeartbeatReply,
    ShareMember, Unstarted,
};
use crate::group::consumer::{Partitions, TopicPartition, Topics};

/// About the memory of a member without its texts and partitions, and of each of its partitions.
const MEMBER_BYTES: usize = 768;
const ASSIGNED_PARTITION_BYTES: usize = 48;

#[derive(Debug, Default)]
pub(crate) struct ShareGroup {
    /// Raised by every change that may change an assignment.
    epoch: i32,
    /// Sorted by member id.
    members: Vec<Member>,
    /// No session expires before this.
    next_deadline: Option<Instant>,
    /// When the group was replayed from the log, which lost its members.
    loaded_at: Option<Instant>,
}

#[derive(Debug)]
struct Member {
    described: ShareMember,
    /// The epoch of its last heartbeat, which it sends again if the response is lost.
    sent_epoch: i32,
    /// The version of the topics from which its assignment was computed.
    topics_version: i64,
    /// It keeps partitions whose next owner has yet to learn of them.
    is_handing_over: bool,
    session_end: Instant,
    charged_bytes: usize,
}

/// The settings that apply to a heartbeat.
pub(crate) struct MemberLimits {
    pub(crate) session_timeout: Duration,
    pub(crate) heartbeat_interval: Duration,
    pub(crate) max_size: usize,
    pub(crate) metadata_bytes_max: usize,
    /// By how much the member's memory may grow.
    pub(crate) free_bytes: usize,
}

impl ShareGroup {
    pub(crate) fn loaded(&mut self, now: Instant) {
        self.loaded_at = Some(now);
    }

    pub(crate) fn state(&self) -> ShareGroupState {
        match self.members.is_empty() {
            true => ShareGroupState::Empty,
            false => ShareGroupState::Stable,
        }
    }

    /// Succeeds if the group has no members, not even of an earlier coordinator.
    pub(crate) fn check_empty(
        &self,
        heartbeat_interval: Duration,
        now: Instant,
    ) -> Result<(), ShareError> {
        match (self.members.len(), self.loaded_at) {
            (0, Some(at)) if now < at + 2 * heartbeat_interval => Err(ShareError::AwaitsMembers),
            (0, _) => Ok(()),
            (members, _) => Err(ShareError::NotEmpty(members)),
        }
    }

    pub(crate) fn describe(&self) -> ShareGroupDescription {
        ShareGroupDescription {
            state: self.state(),
            epoch: self.epoch,
            members: Vec::from_iter(self.members.iter().map(|it| it.described.clone())),
        }
    }

    pub(crate) fn heartbeat(
        &mut self,
        heartbeat: ShareHeartbeat,
        limits: &MemberLimits,
        now: Instant,
        topics: &Topics,
    ) -> Result<ShareHeartbeatReply, ShareError> {
        heartbeat.validate(limits)?;
        let sent_epoch = heartbeat.member_epoch;
        let mut reply = ShareHeartbeatReply {
            member_epoch: sent_epoch,
            heartbeat_interval: limits.heartbeat_interval,
            assignment: None,
            unstarted: Unstarted::default(),
        };
        let index = self.admit(&heartbeat, limits, now)?;
        if sent_epoch == ShareHeartbeat::LEAVE {
            self.remove(index);
            reply.heartbeat_interval = Duration::ZERO;
            return Ok(reply);
        }
        let member = &mut self.members[index];
        let may_lack_assignment = heartbeat.subscribed_topic_names.is_some()
            || sent_epoch != member.described.member_epoch;
        member.session_end = now + limits.session_timeout;
        if self.next_deadline.is_none_or(|at| member.session_end < at) {
            self.next_deadline = Some(member.session_end);
        }
        if member.update(heartbeat) {
            self.raise_epoch();
        }
        if self.reassign(index, topics) || may_lack_assignment {
            reply.assignment = Some(self.members[index].described.assignment.clone());
        }
        let member = &mut self.members[index];
        let max_bytes = member.charged_bytes + limits.free_bytes;
        member.charged_bytes = member.bytes();
        if member.charged_bytes > max_bytes {
            self.remove(index);
            return Err(ShareError::MemberMemoryFull);
        }
        reply.member_epoch = self.epoch;
        Ok(reply)
    }

    fn remove(&mut self, index: usize) {
        self.members.remove(index);
        self.after_removal();
    }

    fn after_removal(&mut self) {
        self.members.shrink_to_fit();
        self.raise_epoch();
    }

    /// `None` for an unknown member.
    pub(crate) fn subscription_of(&self, member_id: &MemberId) -> Option<&[String]> {
        let member = &self.members[self.find(member_id).ok()?];
        Some(&member.described.subscribed_topic_names)
    }

    pub(crate) fn has_subscriber(&self, topic: &str) -> bool {
        self.members.iter().any(|it| it.reads(topic))
    }

    /// Returns the index of the heartbeat's member, which is added if it joins.
    fn admit(
        &mut self,
        heartbeat: &ShareHeartbeat,
        limits: &MemberLimits,
        now: Instant,
    ) -> Result<usize, ShareError> {
        match (self.find(&heartbeat.member_id), heartbeat.member_epoch) {
            (Ok(index), ShareHeartbeat::JOIN | ShareHeartbeat::LEAVE) => Ok(index),
            (Ok(index), received) => {
                let member = &self.members[index];
                let expected = member.described.member_epoch;
                match received == expected || received == member.sent_epoch {
                    true => Ok(index),
                    false => Err(ShareError::FencedMember { received, expected }),
                }
            }
            (Err(_), ShareHeartbeat::JOIN) if self.members.len() >= limits.max_size => {
                Err(ShareError::Full(limits.max_size))
            }
            (Err(index), ShareHeartbeat::JOIN) => {
                self.members.insert(index, Member::new(heartbeat, now));
                Ok(index)
            }
            (Err(_), _) => Err(ShareError::UnknownMember(heartbeat.member_id.clone())),
        }
    }

    fn find(&self, member_id: &MemberId) -> Result<usize, usize> {
        (self.members).binary_search_by(|it| it.described.member_id.cmp(member_id))
    }

    /// Epochs are only compared for equality, so they may wrap.
    fn raise_epoch(&mut self) {
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
    }

    /// Moves a member to the group's epoch. Returns whether its assignment has changed.
    fn reassign(&mut self, index: usize, topics: &Topics) -> bool {
        let member = &self.members[index];
        let has_epoch = member.described.member_epoch == self.epoch;
        if has_epoch && member.topics_version == topics.version() && !member.is_handing_over {
            return false;
        }
        let mut assignment = self.target(index, topics);
        let is_handing_over = self.keep_uncovered(index, &mut assignment, topics);
        let has_changed = assignment != member.described.assignment;
        if has_epoch && has_changed {
            self.raise_epoch();
        }
        let member = &mut self.members[index];
        member.is_handing_over = is_handing_over;
        member.topics_version = topics.version();
        member.described.member_epoch = self.epoch;
        member.described.assignment = assignment;
        has_changed
    }

    /// Adds the member's present partitions that no other member has, because nobody would fetch
    /// them until their next owner's heartbeat. Returns whether there are any.
    fn keep_uncovered(&self, index: usize, assignment: &mut Partitions, topics: &Topics) -> bool {
        let (member, before) = (&self.members[index], assignment.len());
        for id in &member.described.assignment {
            let mut owners = self
                .members
                .iter()
                .filter(|it| it.described.assignment.contains(id));
            if !assignment.contains(id)
                && topics
                    .name(id.topic_id)
                    .is_some_and(|name| member.reads(name))
                && owners.nth(1).is_none()
            {
                assignment.insert(*id);
            }
        }
        assignment.len() > before
    }

    /// Of a topic with `m` subscribers and `p` partitions, subscriber `i % m` gets partition
    /// `i % p`, for all `i < max(m, p)`.
    fn target(&self, index: usize, topics: &Topics) -> Partitions {
        let mut assignment = Partitions::new();
        for name in &self.members[index].described.subscribed_topic_names {
            let Some(topic) = topics.get(name).filter(|topic| topic.partitions > 0) else {
                continue;
            };
            let count = |members: &[Member]| members.iter().filter(|it| it.reads(name)).count();
            let rank = count(&self.members[..index]);
            let subscribers = rank + count(&self.members[index..]);
            let partitions = topic.partitions as usize;
            for turn in (rank..subscribers.max(partitions)).step_by(subscribers) {
                assignment.insert(TopicPartition {
                    topic_id: topic.id,
                    partition: PartitionIndex::new((turn % partitions) as i32),
                });
            }
        }
        assignment
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.next_deadline
    }

    /// Removes the members whose sessions have expired.
    pub(crate) fn tick(&mut self, group_id: &GroupId, now: Instant) {
        let before = self.members.len();
        for member in self.members.extract_if(.., |it| it.session_end <= now) {
            tracing::info!(
                group = %group_id,
                member = %member.described.member_id,
                "removed a share group member whose session timeout expired"
            );
        }
        if self.members.len() < before {
            self.after_removal();
        }
        self.next_deadline = self.members.iter().map(|it| it.session_end).min();
    }

    pub(crate) fn charged_bytes(&self) -> usize {
        self.members.iter().map(|it| it.charged_bytes).sum()
    }
}

impl Member {
    fn new(heartbeat: &ShareHeartbeat, now: Instant) -> Self {
        Self {
            described: ShareMember {
                member_id: heartbeat.member_id.clone(),
                member_epoch: ShareHeartbeat::JOIN,
                rack_id: None,
                client_id: String::new(),
                client_host: String::new(),
                subscribed_topic_names: Vec::new(),
                assignment: Partitions::new(),
            },
            sent_epoch: ShareHeartbeat::JOIN,
            topics_version: 0,
            is_handing_over: false,
            session_end: now,
            charged_bytes: 0,
        }
    }

    fn bytes(&self) -> usize {
        let member = &self.described;
        let names = &member.subscribed_topic_names;
        let texts = names.iter().chain(&member.rack_id).map(String::len);
        MEMBER_BYTES
            + member.member_id.as_str().len()
            + member.client_id.len()
            + texts.sum::<usize>()
            + names.capacity() * size_of::<String>()
            + member.assignment.len() * ASSIGNED_PARTITION_BYTES
    }

    fn reads(&self, topic: &str) -> bool {
        let names = &self.described.subscribed_topic_names;
        names.binary_search_by(|it| it.as_str().cmp(topic)).is_ok()
    }

    /// Returns whether the subscription has changed.
    fn update(&mut self, heartbeat: ShareHeartbeat) -> bool {
        let member = &mut self.described;
        self.sent_epoch = heartbeat.member_epoch;
        member.rack_id = heartbeat.rack_id.or(member.rack_id.take());
        member.client_id = heartbeat.client_id;
        member.client_host = heartbeat.client_host;
        let Some(mut names) = heartbeat.subscribed_topic_names else {
            return false;
        };
        names.dyn_sort();
        names.dedup();
        let has_changed = names != member.subscribed_topic_names;
        member.subscribed_topic_names = names;
        has_changed
    }
}

impl ShareHeartbeat {
    fn validate(&self, limits: &MemberLimits) -> Result<(), ShareError> {
        let names = self.subscribed_topic_names.as_ref();
        let problem = if self.member_id.as_str().trim().is_empty() {
            "the member id is empty"
        } else if self.rack_id.as_ref().is_some_and(|it| it.trim().is_empty()) {
            "the rack id is empty"
        } else if self.member_epoch < Self::LEAVE {
            "the member epoch is below -1"
        } else if self.member_epoch == Self::JOIN && names.is_none_or(Vec::is_empty) {
            "a member that joins must subscribe to a topic"
        } else if self.bytes() > limits.metadata_bytes_max {
            return Err(ShareError::MemberTooLarge(limits.metadata_bytes_max));
        } else {
            return Ok(());
        };
        Err(ShareError::InvalidRequest(problem))
    }

    fn bytes(&self) -> usize {
        let names = self.subscribed_topic_names.iter().flatten();
        let texts = names.chain(&self.rack_id).chain([&self.client_id]);
        texts.map(|text| size_of::<String>() + text.len()).sum()
    }
}
