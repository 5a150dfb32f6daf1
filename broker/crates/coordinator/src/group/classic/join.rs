//! JoinGroup: admission, member ids and rebalance triggers.

use std::time::Duration;

use corelog_types::MemberId;
use uuid::Uuid;

use super::error::ClassicError;
use super::group::{ClassicGroup, ClassicState};
use super::member::Member;
use super::reply::{Joined, Outcome, Reply};
use super::request::{JoinRequest, RequestContext, Token};

/// How long a new member's JoinGroup may stay parked. It cannot heartbeat yet, so only this timeout
/// removes a client that died, or retried under another member id. A constant in Kafka too.
const NEW_MEMBER_JOIN_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// The longest prefix of a client or instance id used in a member id. It is only for readability,
/// and must keep the member id within `ID_BYTES_MAX`.
const ID_NAME_BYTES_MAX: usize = 256;
const _: () =
    assert!(ID_NAME_BYTES_MAX + 1 + uuid::fmt::Hyphenated::LENGTH <= corelog_types::ID_BYTES_MAX);

impl ClassicGroup {
    /// Handles JoinGroup. `new_uuid` generates member id suffixes and must not repeat.
    pub(crate) fn join(
        &mut self,
        at: RequestContext,
        token: Token,
        request: JoinRequest,
        new_uuid: &mut dyn FnMut() -> Uuid,
    ) -> Outcome {
        let mut outcome = Outcome::default();
        match self.try_join(at, token, request, new_uuid, &mut outcome) {
            Ok(()) => {}
            Err(error) => outcome.reply(token, Reply::Join(Err(error))),
        }
        outcome
    }

    /// Returns `Ok` if the request was parked or got its response.
    fn try_join(
        &mut self,
        at: RequestContext,
        token: Token,
        request: JoinRequest,
        new_uuid: &mut dyn FnMut() -> Uuid,
        outcome: &mut Outcome,
    ) -> Result<(), ClassicError> {
        if self.phase == ClassicState::Dead {
            return Err(ClassicError::Removed(self.id.clone()));
        }
        self.config.check_session_timeout(request.session_timeout)?;
        if !self.has_capacity_for(request.member_id.as_ref()) {
            if let Some(member_id) = &request.member_id {
                self.evict_member(at, member_id, outcome);
            }
            return Err(self.full());
        }
        // Check the size first: it bounds the cost of comparing protocols.
        self.check_metadata_bytes(&request)?;
        if !self.supports(&request.protocol_type, &request.protocols) {
            return Err(ClassicError::InconsistentProtocol {
                protocol_type: request.protocol_type,
            });
        }
        match request.member_id.clone() {
            None => self.join_without_id(at, token, request, new_uuid, outcome),
            // Only dynamic members can be pending.
            Some(id) if request.instance_id.is_none() && self.pending_members.contains_key(&id) => {
                self.pending_members.remove(&id);
                self.add_member(at, token, id, request, outcome);
                Ok(())
            }
            Some(id) => self.join_again(at, token, id, request, outcome),
        }
    }

    /// Enforces `group.max.size`. During a rebalance only members that have rejoined count, so if
    /// the limit was lowered, the last to rejoin are evicted.
    fn has_capacity_for(&self, member_id: Option<&MemberId>) -> bool {
        let known = member_id.and_then(|id| self.members.get(id));
        match self.phase {
            ClassicState::Empty | ClassicState::Dead => true,
            ClassicState::PreparingRebalance { .. } => {
                let waiting = self
                    .members
                    .values()
                    .filter(|member| member.waits_for_join());
                known.is_some_and(Member::waits_for_join)
                    || waiting.count() < self.config.max_members
            }
            ClassicState::CompletingRebalance { .. } | ClassicState::Stable { .. } => {
                known.is_some() || self.members.len() < self.config.max_members
            }
        }
    }

    fn full(&self) -> ClassicError {
        ClassicError::GroupFull {
            max: self.config.max_members,
        }
    }

    /// Removes a member that exceeds the size limit, so that the rebalance does not wait for it.
    fn evict_member(&mut self, at: RequestContext, member_id: &MemberId, outcome: &mut Outcome) {
        let was_unused = self.pending_members.remove(member_id).is_some();
        let was_member = self.remove_member(member_id, outcome);
        if was_unused || was_member {
            self.after_departures(at, "the group is full", was_member, outcome);
        }
    }

    fn check_metadata_bytes(&self, request: &JoinRequest) -> Result<(), ClassicError> {
        let replaced = request.member_id.as_ref().or_else(|| {
            let instance_id = request.instance_id.as_ref()?;
            self.instances.get(instance_id)
        });
        let pending: usize = self
            .pending_members
            .keys()
            .map(|id| id.as_str().len())
            .sum();
        let (mut metadata, mut record) =
            (pending + request.metadata_bytes(), request.record_bytes());
        for (id, member) in &self.members {
            record += id.as_str().len() + member.assignment.len();
            if Some(id) != replaced {
                metadata += member.metadata_bytes();
                record += member.record_bytes();
            }
        }
        for (bytes, max) in [
            (metadata, self.config.max_metadata),
            (record, self.config.max_record),
        ] {
            if bytes > max.as_usize() {
                return Err(ClassicError::MetadataTooLarge { max });
            }
        }
        Ok(())
    }

    fn join_without_id(
        &mut self,
        at: RequestContext,
        token: Token,
        request: JoinRequest,
        new_uuid: &mut dyn FnMut() -> Uuid,
        outcome: &mut Outcome,
    ) -> Result<(), ClassicError> {
        let member_id = request.new_member_id(new_uuid());
        assert!(
            !self.members.contains_key(&member_id)
                && !self.pending_members.contains_key(&member_id),
            "duplicate member id"
        );
        let instance_id = request.instance_id.as_ref();
        if let Some(old_id) = instance_id.and_then(|id| self.instances.get(id)).cloned() {
            self.replace_static(at, token, &old_id, member_id, request, outcome);
        } else if instance_id.is_none() && request.requires_known_member_id {
            if self.pending_members.len() >= self.config.max_members {
                return Err(self.full());
            }
            let deadline = at.now + request.session_timeout;
            self.pending_members.insert(member_id.clone(), deadline);
            return Err(ClassicError::MemberIdRequired { member_id });
        } else {
            self.add_member(at, token, member_id, request, outcome);
        }
        Ok(())
    }

    fn add_member(
        &mut self,
        at: RequestContext,
        token: Token,
        member_id: MemberId,
        request: JoinRequest,
        outcome: &mut Outcome,
    ) {
        let reason = request.reason.clone().unwrap_or_default();
        tracing::info!(
            group = %self.id, member = %member_id, instance = request.instance_id, reason,
            "a member joins"
        );
        if self.members.is_empty() {
            self.protocol_type = Some(request.protocol_type.clone());
        }
        if let Some(instance_id) = &request.instance_id {
            self.instances
                .insert(instance_id.clone(), member_id.clone());
        }
        self.leader.get_or_insert_with(|| member_id.clone());
        if let ClassicState::PreparingRebalance {
            initial: Some(initial),
            ..
        } = &mut self.phase
        {
            initial.member_joined = true;
        }
        let mut member = Member::new(request, at.now + NEW_MEMBER_JOIN_TIMEOUT);
        member.wait_for_join(token, outcome);
        self.members.insert(member_id, member);
        self.rebalance(at, "a member joined", outcome);
    }

    fn join_again(
        &mut self,
        at: RequestContext,
        token: Token,
        member_id: MemberId,
        request: JoinRequest,
        outcome: &mut Outcome,
    ) -> Result<(), ClassicError> {
        let member_id = self.check_member(&member_id, request.instance_id.as_deref())?;
        let leads = self.is_leader(&member_id);
        let Some(member) = self.members.get_mut(&member_id) else {
            return Err(ClassicError::UnknownMember(member_id.to_string()));
        };
        let is_unchanged = member.protocols == request.protocols;
        let asks_to_rebalance = match self.phase {
            ClassicState::PreparingRebalance { .. } => true,
            // The response may have been lost: resend it unless the protocols changed.
            ClassicState::CompletingRebalance { .. } => !is_unchanged,
            // The leader rejoins when the assignment must change, for example for new partitions.
            ClassicState::Stable { .. } => leads || !is_unchanged,
            ClassicState::Empty | ClassicState::Dead => {
                return Err(ClassicError::UnknownMember(member_id.to_string()));
            }
        };
        if !member.is_new {
            member.renew_session(at.now);
        }
        if !asks_to_rebalance {
            let joined = self.joined(&member_id);
            outcome.reply(token, Reply::Join(Ok(joined)));
            return Ok(());
        }
        let reason = request.reason.clone().unwrap_or_default();
        member.update(request);
        member.wait_for_join(token, outcome);
        tracing::info!(group = %self.id, member = %member_id, reason, "a member joins again");
        self.rebalance(at, "a member joined again", outcome);
        Ok(())
    }

    /// Replaces a restarted static member's id. Skips the rebalance if the group is Stable and the
    /// selected protocol is unchanged.
    fn replace_static(
        &mut self,
        at: RequestContext,
        token: Token,
        old_id: &MemberId,
        new_id: MemberId,
        request: JoinRequest,
        outcome: &mut Outcome,
    ) {
        let Some(mut member) = self.members.remove(old_id) else {
            unreachable!("an instance id maps to an unknown member");
        };
        let instance_id = request.instance_id.clone().unwrap_or_default();
        tracing::info!(
            group = %self.id, instance = instance_id, old = %old_id, new = %new_id,
            reason = request.reason.as_deref().unwrap_or_default(),
            "a static member rejoined with a new member id"
        );
        let fenced = ClassicError::FencedInstance {
            instance_id: instance_id.clone(),
        };
        member.fail_parked_requests(&fenced, outcome);
        let supports_skip_assignment = request.supports_skip_assignment;
        member.update(request);
        member.is_new = false;
        member.is_pending_sync = false;
        member.renew_session(at.now);
        member.wait_for_join(token, outcome);
        self.members.insert(new_id.clone(), member);
        self.instances.insert(instance_id, new_id.clone());
        let leads = self.is_leader(old_id);
        if leads {
            self.leader = Some(new_id.clone());
        }
        match self.phase {
            ClassicState::Stable { .. } if self.choose_protocol() == self.protocol => {
                self.record(at, outcome);
                let joined = self.rejoined(old_id, &new_id, leads, supports_skip_assignment);
                if let Some(member) = self.members.get_mut(&new_id) {
                    member.respond_to_join(|| Ok(joined), outcome);
                }
            }
            // The leader may already have the old member id, and would assign to it.
            _ => self.rebalance(at, "a static member was replaced", outcome),
        }
    }

    /// The JoinGroup response for a static member that rejoins a Stable group. A leader must not
    /// compute assignments, because no member would fetch them. A client without `skip_assignment`
    /// is told that its old id is the leader, so that it acts as a follower.
    fn rejoined(
        &self,
        old_id: &MemberId,
        new_id: &MemberId,
        leads: bool,
        supports_skip_assignment: bool,
    ) -> Joined {
        let mut joined = self.joined(new_id);
        if supports_skip_assignment {
            joined.skip_assignment = leads;
        } else if leads {
            joined.leader = Some(old_id.clone());
            joined.members.clear();
        }
        joined
    }
}

impl JoinRequest {
    pub(in crate::group) fn new_member_id(&self, uuid: Uuid) -> MemberId {
        let name = self.instance_id.as_ref().unwrap_or(&self.client_id);
        MemberId::new(format!("{}-{uuid}", shortened(name)))
    }
}

/// Truncates `name` to `ID_NAME_BYTES_MAX`, at a character boundary.
fn shortened(name: &str) -> &str {
    let mut end = name.len().min(ID_NAME_BYTES_MAX);
    while !name.is_char_boundary(end) {
        end -= 1;
    }
    &name[..end]
}
