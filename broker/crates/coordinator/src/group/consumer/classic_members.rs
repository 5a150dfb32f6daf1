//! Classic protocol members in a consumer group, for online migration (KIP-848).
//!
//! The coordinator acts as their group leader. JoinGroup is handled as a full heartbeat, SyncGroup
//! returns the coordinator's assignment, and Heartbeat signals when to rejoin.

use std::time::Duration;

use corelog_collections::InsertAll;
use corelog_protocol::kafka::{ConsumerAssignment, ConsumerSubscription, TopicPartitionNames};
use corelog_runtime::Instant;
use corelog_types::MemberId;
use uuid::Uuid;

use super::group::Records;
use super::heartbeat::{Admission, RequestContext};
use super::state::Member;
use super::{
    ClassicMember, ConsumerGroup, GroupError, Heartbeat, HeartbeatEpoch, MemberState, Partitions,
    TopicPartition, Topics,
};
use crate::group::classic::{
    self, CONSUMER, ClassicConfig, ClassicError, HeartbeatRequest, JoinRequest, Joined, Protocol,
    SyncRequest, Synced,
};

/// All assignment versions have the same layout, and every client reads version 0.
const ASSIGNMENT_VERSION: i16 = 0;

impl ConsumerGroup {
    /// Handles JoinGroup. `uuid` is the suffix for a new member id.
    pub(crate) fn join(
        &mut self,
        request: JoinRequest,
        uuid: Uuid,
        config: &ClassicConfig,
        at: classic::RequestContext,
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
            subscribed_topic_names: Some(subscription.topics.into_iter().insert_all()),
            subscribed_topic_regex: Some(String::new()),
            server_assignor: None,
            requester: None,
            owned: Some(partitions(&subscription.owned_partitions, topics)),
            classic: Some(ClassicMember {
                session_timeout_ms: in_millis(request.session_timeout),
                protocols: classic::copied(request.protocols),
            }),
        };
        let context = RequestContext {
            now: at.now,
            unix_millis: at.unix_millis,
            topics,
        };
        let outcome = self.process_heartbeat(&heartbeat, admission, &context)?;
        self.start_rebalance_timeout(&member_id, at.now);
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

    /// Handles SyncGroup.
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
        // A member that joined before the upgrade may name another assignor. Check the epoch first,
        // so that it rejoins.
        check_generation(request.generation, member)?;
        let revokes = member.current.state == MemberState::UnrevokedPartitions;
        if member.current.member_epoch < self.state.epoch && !revokes {
            return Err(self.request_rejoin(&request.member_id, now));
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

    /// Handles Heartbeat: renews the session, and returns REBALANCE_IN_PROGRESS if the member must
    /// rejoin.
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
            true => Err(self.request_rejoin(&request.member_id, now)),
            false => Ok(()),
        }
    }

    /// Whether another member still owns a partition in this member's target.
    fn waits_for_others(&self, member_id: &MemberId, member: &Member) -> bool {
        let mut awaited = member.target.difference(&member.current.assigned);
        awaited.any(|partition| {
            let owner = self.state.owner(*partition);
            owner.is_some_and(|owner| owner != member_id)
        })
    }

    /// Tells the member to rejoin. Its rebalance timeout runs from the first such response.
    fn request_rejoin(&mut self, member_id: &MemberId, now: Instant) -> GroupError {
        if !self.deadlines.awaits_revocation(member_id) {
            self.start_rebalance_timeout(member_id, now);
        }
        GroupError::Classic(ClassicError::RebalanceInProgress)
    }

    /// Sets the deadline for the member's next JoinGroup or SyncGroup.
    fn start_rebalance_timeout(&mut self, member_id: &MemberId, now: Instant) {
        let member = &self.state.members[member_id];
        let until = now + super::deadlines::millis(member.metadata.rebalance_timeout_ms);
        self.deadlines.expect_revocation(member_id, Some(until));
    }

    /// Looks up the sender, which must be a classic member.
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

    /// The metadata size of the classic members other than `without`, as a classic group counts it.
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

    /// Checks that the joining member shares a protocol with all classic members, so that a
    /// downgrade stays possible.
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
            // A static member has restarted.
            (None, Some((holder, _))) => {
                return Ok((Admission::Replaces(holder.clone()), new_id()));
            }
            (None, None) if instance_id.is_none() && request.requires_known_member_id => {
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

/// The subscription in the first protocol whose metadata decodes.
pub(super) fn subscription(protocols: &[Protocol]) -> Option<ConsumerSubscription> {
    let mut read = protocols
        .iter()
        .map(|protocol| ConsumerSubscription::decode(&protocol.metadata));
    read.find_map(Result::ok)
}

/// Resolves topic names to ids, dropping partitions that do not exist.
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

/// Resolves topic ids to names, dropping deleted topics.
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
