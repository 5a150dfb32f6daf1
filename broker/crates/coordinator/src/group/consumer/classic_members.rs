//! Members of the classic protocol in a consumer group: so a group changes over from one protocol to the
//! other while it runs, member by member (KIP-848).
//!
//! To them the coordinator is a leader that they never see. JoinGroup stands for a heartbeat that says
//! everything, SyncGroup brings what the coordinator has assigned, and Heartbeat tells when to join again.

use std::time::Duration;

use corelog_protocol::kafka::{ConsumerAssignment, ConsumerSubscription, TopicPartitionNames};
use corelog_runtime::Instant;
use corelog_types::MemberId;
use uuid::Uuid;

use super::group::Records;
use super::heartbeat::{Admission, Moment};
use super::state::Member;
use super::{
    ClassicMember, ConsumerGroup, GroupError, Heartbeat, HeartbeatEpoch, MemberState, Partitions,
    TopicPartition, Topics,
};
use crate::group::classic::{
    self, CONSUMER, ClassicConfig, ClassicError, HeartbeatRequest, JoinRequest, Joined, Protocol,
    SyncRequest, Synced,
};

/// Assignments of all versions are alike, and every client reads the first.
const ASSIGNMENT_VERSION: i16 = 0;

impl ConsumerGroup {
    /// Decides about a JoinGroup. The UUID makes the id of a member that has none its own.
    pub(crate) fn join(
        &mut self,
        request: JoinRequest,
        uuid: Uuid,
        config: &ClassicConfig,
        at: classic::Moment,
        topics: &Topics,
    ) -> Result<(Records, Joined), GroupError> {
        config.check_session_timeout(request.session_timeout)?;
        let max = config.max_metadata;
        let check_bytes = |others: usize| match others + request.metadata_bytes() > max.as_usize() {
            true => Err(ClassicError::MetadataTooLarge { max }),
            false => Ok(()),
        };
        check_bytes(0)?;
        self.check_protocols(&request)?;
        let Some(subscription) = subscription(&request.protocols) else {
            return Err(inconsistent(&request.protocol_type));
        };
        let (admission, member_id) = self.admit_classic(&request, uuid)?;
        let former = match &admission {
            Admission::Replaces(former) => former,
            Admission::Known | Admission::New => &member_id,
        };
        check_bytes(self.classic_bytes(Some(former)))?;
        let known = self.state.members.get(&member_id);
        let epoch = known.map_or(0, |member| member.current.member_epoch);
        let protocol = request.protocols.first().map(|it| it.name.clone());
        let heartbeat = Heartbeat {
            member_id: member_id.clone(),
            epoch: HeartbeatEpoch::At(epoch),
            instance_id: request.instance_id,
            rack_id: subscription.rack_id.filter(|rack| !rack.is_empty()),
            client_id: request.client_id,
            client_host: request.client_host,
            rebalance_timeout_ms: Some(in_millis(request.rebalance_timeout)),
            subscribed_topic_names: Some(subscription.topics.into_iter().collect()),
            subscribed_topic_regex: Some(String::new()),
            server_assignor: None,
            owned: Some(partitions(&subscription.owned_partitions, topics)),
            classic: Some(ClassicMember {
                session_timeout_ms: in_millis(request.session_timeout),
                protocols: classic::copied(request.protocols),
            }),
        };
        let moment = Moment {
            now: at.now,
            unix_millis: at.unix_millis,
            topics,
        };
        let outcome = self.go_on(&heartbeat, admission, &moment)?;
        self.await_step(&member_id, at.now);
        let joined = Joined {
            member_id,
            generation: outcome.reply.member_epoch,
            protocol_type: Some(CONSUMER.to_owned()),
            protocol,
            leader: None,
            skip_assignment: false,
            members: Vec::new(),
        };
        Ok((outcome.records, joined))
    }

    /// Decides about a SyncGroup.
    pub(crate) fn sync(
        &mut self,
        request: &SyncRequest,
        now: Instant,
        topics: &Topics,
    ) -> Result<Synced, GroupError> {
        let instance_id = request.instance_id.as_deref();
        let (member, classic) = self.classic_member(&request.member_id, instance_id)?;
        let offered = classic.protocols.first().map(|it| it.name.as_str());
        let protocol = request.protocol.as_deref().or(offered);
        let protocol_type = request.protocol_type.as_deref().unwrap_or(CONSUMER);
        let is_consistent = protocol == offered && protocol_type == CONSUMER;
        // Who joined before the group changed over may name another assignor, and is sent to join anew.
        check_generation(request.generation, member)?;
        let revokes = member.current.state == MemberState::UnrevokedPartitions;
        if member.current.member_epoch < self.state.epoch && !revokes {
            return Err(self.send_to_join(&request.member_id, now));
        }
        if !is_consistent {
            return Err(inconsistent(protocol_type));
        }
        let assigned = ConsumerAssignment {
            assigned_partitions: names(&member.current.assigned, topics),
            user_data: None,
        };
        let synced = Synced {
            protocol_type: Some(CONSUMER.to_owned()),
            protocol: protocol.map(str::to_owned),
            assignment: assigned
                .encode(ASSIGNMENT_VERSION)
                .expect("topics' names are short"),
        };
        self.await_heartbeat(&request.member_id, now);
        self.deadlines.expect_revocation(&request.member_id, None);
        Ok(synced)
    }

    /// Decides about a Heartbeat: it renews the session, and says when there is something to join for.
    pub(crate) fn classic_heartbeat(
        &mut self,
        request: &HeartbeatRequest,
        now: Instant,
    ) -> Result<(), GroupError> {
        let instance_id = request.instance_id.as_deref();
        let (member, _) = self.classic_member(&request.member_id, instance_id)?;
        check_generation(request.generation, member)?;
        let joins = match member.current.state {
            _ if member.current.member_epoch < self.state.epoch => true,
            MemberState::Stable => false,
            MemberState::UnrevokedPartitions => true,
            MemberState::UnreleasedPartitions => !self.waits_for_others(&request.member_id, member),
        };
        self.await_heartbeat(&request.member_id, now);
        match joins {
            true => Err(self.send_to_join(&request.member_id, now)),
            false => Ok(()),
        }
    }

    /// True while somebody else has a partition that is to be this member's.
    fn waits_for_others(&self, member_id: &MemberId, member: &Member) -> bool {
        let mut awaited = member.target.difference(&member.current.assigned);
        awaited.any(|partition| {
            let owner = self.state.owner(*partition);
            owner.is_some_and(|owner| owner != member_id)
        })
    }

    /// The member has its rebalance time-out to join again, from when it was first told.
    fn send_to_join(&mut self, member_id: &MemberId, now: Instant) -> GroupError {
        if !self.deadlines.awaits_revocation(member_id) {
            self.await_step(member_id, now);
        }
        GroupError::Classic(ClassicError::RebalanceInProgress)
    }

    /// Gives the member its rebalance time-out for its next JoinGroup or SyncGroup.
    fn await_step(&mut self, member_id: &MemberId, now: Instant) {
        let member = &self.state.members[member_id];
        let until = now + super::deadlines::millis(member.metadata.rebalance_timeout_ms);
        self.deadlines.expect_revocation(member_id, Some(until));
    }

    /// The sender, which is a member of the classic protocol.
    fn classic_member(
        &self,
        member_id: &MemberId,
        instance_id: Option<&str>,
    ) -> Result<(&Member, &ClassicMember), GroupError> {
        let member = self.check_known(member_id, instance_id)?;
        match &member.metadata.classic {
            Some(classic) => Ok((member, classic)),
            None => Err(ClassicError::UnknownMember(member_id.to_string()).into()),
        }
    }

    /// What the classic members count in a classic group, without one of them.
    pub(super) fn classic_bytes(&self, without: Option<&MemberId>) -> usize {
        let members = self.state.members.iter();
        let others = members.filter(|(id, _)| Some(*id) != without);
        let bytes = others.filter_map(|(_, Member { metadata, .. })| {
            let protocols = &metadata.classic.as_ref()?.protocols;
            let texts = [&metadata.client_id, &metadata.client_host];
            let instance_id = metadata.instance_id.as_deref();
            Some(classic::metadata_bytes(instance_id, texts, protocols))
        });
        bytes.sum()
    }

    /// All members of the classic protocol share one with the newcomer, so that the group can become a
    /// classic one again.
    fn check_protocols(&self, request: &JoinRequest) -> Result<(), GroupError> {
        let members = self.state.members.values();
        let classic = members.filter_map(|member| member.metadata.classic.as_ref());
        let known = classic.map(|it| &*it.protocols);
        let shared = classic::shared_names(&request.protocols, known);
        match request.protocol_type == CONSUMER && !shared.is_empty() {
            true => Ok(()),
            false => Err(inconsistent(&request.protocol_type)),
        }
    }

    fn admit_classic(
        &self,
        request: &JoinRequest,
        uuid: Uuid,
    ) -> Result<(Admission, MemberId), GroupError> {
        let instance_id = request.instance_id.as_deref();
        let holder = instance_id.and_then(|id| self.state.holder(id));
        let new_id = || request.new_member_id(uuid);
        let admitted = match (&request.member_id, holder) {
            // It was restarted.
            (None, Some((holder, _))) => {
                return Ok((Admission::Replaces(holder.clone()), new_id()));
            }
            (None, None) if instance_id.is_none() && request.takes_member_id_first => {
                let member_id = new_id();
                return Err(ClassicError::MemberIdRequired { member_id }.into());
            }
            (None, None) => new_id(),
            (Some(member_id), _) if instance_id.is_some() => {
                self.check_known(member_id, instance_id)?;
                member_id.clone()
            }
            (Some(member_id), _) => member_id.clone(),
        };
        if self.state.members.contains_key(&admitted) {
            return Ok((Admission::Known, admitted));
        }
        let max = self.config.max_size;
        match self.state.members.len() < max {
            true => Ok((Admission::New, admitted)),
            false => Err(ClassicError::GroupFull { max }.into()),
        }
    }
}

/// What a member wants, by the first of its protocols that says it.
pub(super) fn subscription(protocols: &[Protocol]) -> Option<ConsumerSubscription> {
    let mut read = protocols
        .iter()
        .map(|protocol| ConsumerSubscription::decode(&protocol.metadata));
    read.find_map(Result::ok)
}

/// The partitions by the ids of their topics, without those of topics that are no more.
pub(super) fn partitions(named: &[TopicPartitionNames], topics: &Topics) -> Partitions {
    let partitions = named.iter().flat_map(|named| {
        let topic = topics.get(&named.topic);
        let of_topic = named.partitions.iter();
        of_topic.filter_map(move |&partition| {
            let topic = topic.filter(|topic| partition.get() < topic.partitions)?;
            Some(TopicPartition {
                topic_id: topic.id,
                partition,
            })
        })
    });
    partitions.collect()
}

/// The reverse.
pub(super) fn names(partitions: &Partitions, topics: &Topics) -> Vec<TopicPartitionNames> {
    let partitions: Vec<TopicPartition> = partitions.iter().copied().collect();
    let by_topic = partitions.chunk_by(|one, next| one.topic_id == next.topic_id);
    let named = by_topic.filter_map(|of_topic| {
        Some(TopicPartitionNames {
            topic: topics.name(of_topic[0].topic_id)?.to_string(),
            partitions: of_topic.iter().map(|it| it.partition).collect(),
        })
    });
    named.collect()
}

fn check_generation(given: i32, member: &Member) -> Result<(), GroupError> {
    let current = member.current.member_epoch;
    match given == current {
        true => Ok(()),
        false => Err(ClassicError::IllegalGeneration { given, current }.into()),
    }
}

fn inconsistent(protocol_type: &str) -> GroupError {
    GroupError::Classic(ClassicError::InconsistentProtocol {
        protocol_type: protocol_type.to_owned(),
    })
}

pub(super) fn in_millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}
