//! Rebalance state transitions and timeouts.

use std::time::Duration;

use corelog_runtime::Instant;
use corelog_types::MemberId;

use super::canary::{Canary, is_planted};
use super::error::ClassicError;
use super::group::{ClassicGroup, ClassicState, InitialDelay};
use super::member::Member;
use super::reply::{Joined, JoinedMember, Outcome};
use super::request::RequestContext;

/// The minimum extension of a join phase that waits only for static members, whose rebalance
/// timeout may be zero.
const MIN_JOIN_WAIT: Duration = Duration::from_secs(5);

impl ClassicGroup {
    /// When [`ClassicGroup::tick`] next has work. Linear in the number of members: call it after a
    /// timer or a state change, not for every heartbeat.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let phase = match self.phase {
            ClassicState::Empty | ClassicState::Dead => None,
            ClassicState::PreparingRebalance { deadline, .. } => Some(deadline),
            ClassicState::CompletingRebalance { sync_deadline } => Some(sync_deadline),
            ClassicState::Stable { sync_deadline } => sync_deadline,
        };
        let sessions = self
            .members
            .values()
            .filter_map(|member| member.session_deadline);
        let pending_members = self.pending_members.values().copied();
        phase
            .into_iter()
            .chain(sessions)
            .chain(pending_members)
            .min()
    }

    /// Handles expired sessions and rebalance deadlines.
    pub(crate) fn tick(&mut self, at: RequestContext) -> Outcome {
        let mut outcome = Outcome::default();
        self.expire_members(at, &mut outcome);
        match self.phase {
            ClassicState::PreparingRebalance { deadline, initial } if deadline <= at.now => {
                self.end_join_wait(at, initial, &mut outcome);
            }
            ClassicState::CompletingRebalance { sync_deadline }
            | ClassicState::Stable {
                sync_deadline: Some(sync_deadline),
            } if sync_deadline <= at.now => self.drop_unsynced(at, &mut outcome),
            _ => {}
        }
        outcome
    }

    fn expire_members(&mut self, at: RequestContext, outcome: &mut Outcome) {
        let ids = self.pending_members.len();
        self.pending_members
            .retain(|_, deadline| *deadline > at.now);
        let mut silent = Vec::new();
        for (id, member) in &mut self.members {
            if member
                .session_deadline
                .is_none_or(|deadline| deadline > at.now)
            {
                continue;
            }
            // A member with a parked request cannot heartbeat; the response renews its session.
            if member.waits() && !member.is_new {
                member.session_deadline = None;
            } else {
                silent.push(id.clone());
            }
        }
        for id in &silent {
            tracing::info!(group = %self.id, member = %id, "removed a member whose session expired");
            self.remove_member(id, outcome);
        }
        if !silent.is_empty() || self.pending_members.len() < ids {
            let is_noticed = !silent.is_empty() && !is_planted(Canary::DepartureUnnoticed);
            self.after_departures(at, "member sessions expired", is_noticed, outcome);
        }
    }

    /// Starts a rebalance after members left, or stops waiting for them. `members` is false if only
    /// pending members left, which own no partitions.
    pub(super) fn after_departures(
        &mut self,
        at: RequestContext,
        reason: &str,
        members: bool,
        outcome: &mut Outcome,
    ) {
        match self.phase {
            ClassicState::CompletingRebalance { .. } | ClassicState::Stable { .. } => {
                if members {
                    self.prepare_rebalance(at, reason, outcome);
                }
            }
            ClassicState::PreparingRebalance { .. } => {
                self.complete_join_if_all_joined(at, outcome)
            }
            ClassicState::Empty | ClassicState::Dead => {}
        }
    }

    /// Starts a rebalance, or tries to complete the join phase of the current one.
    pub(super) fn rebalance(&mut self, at: RequestContext, reason: &str, outcome: &mut Outcome) {
        match self.phase {
            ClassicState::PreparingRebalance { .. } => {
                self.complete_join_if_all_joined(at, outcome)
            }
            _ => self.prepare_rebalance(at, reason, outcome),
        }
    }

    /// Enters PreparingRebalance.
    pub(super) fn prepare_rebalance(
        &mut self,
        at: RequestContext,
        reason: &str,
        outcome: &mut Outcome,
    ) {
        assert!(
            self.phase != ClassicState::Dead,
            "a deleted group does not rebalance"
        );
        let is_completing = matches!(self.phase, ClassicState::CompletingRebalance { .. });
        for member in self.members.values_mut() {
            member.is_pending_sync = false;
            if is_completing {
                member.assignment.clear();
            }
            let rebalancing = || Err(ClassicError::RebalanceInProgress);
            if member.respond_to_sync(rebalancing, outcome) {
                member.renew_session(at.now);
            }
        }
        let rebalance_timeout = self.rebalance_timeout();
        let (delay, initial) = match self.phase {
            ClassicState::Empty => {
                let delay = self.config.initial_rebalance_delay;
                let initial = InitialDelay {
                    remaining: rebalance_timeout.saturating_sub(delay),
                    member_joined: false,
                };
                (delay, Some(initial))
            }
            _ => (rebalance_timeout, None),
        };
        self.phase = ClassicState::PreparingRebalance {
            deadline: at.now + delay,
            initial,
        };
        tracing::info!(
            group = %self.id, generation = self.generation, reason, "the group is rebalancing"
        );
        self.complete_join_if_all_joined(at, outcome);
    }

    /// Ends the join phase if all members have joined, except during the initial rebalance delay.
    pub(super) fn complete_join_if_all_joined(
        &mut self,
        at: RequestContext,
        outcome: &mut Outcome,
    ) {
        let waits_for_all = matches!(
            self.phase,
            ClassicState::PreparingRebalance { initial: None, .. }
        );
        let all_joined = self.members.values().all(|member| member.waits_for_join());
        if waits_for_all && all_joined && self.pending_members.is_empty() {
            self.complete_join(at, outcome);
        }
    }

    fn end_join_wait(
        &mut self,
        at: RequestContext,
        initial: Option<InitialDelay>,
        outcome: &mut Outcome,
    ) {
        if is_planted(Canary::JoinDeadlineForgotten) && initial.is_none() {
            self.phase = ClassicState::PreparingRebalance {
                deadline: at.now + Duration::from_secs(3_600),
                initial,
            };
            return;
        }
        match initial {
            Some(initial) if initial.member_joined && !initial.remaining.is_zero() => {
                let delay = self.config.initial_rebalance_delay.min(initial.remaining);
                self.phase = ClassicState::PreparingRebalance {
                    deadline: at.now + delay,
                    initial: Some(InitialDelay {
                        remaining: initial.remaining - delay,
                        member_joined: false,
                    }),
                };
            }
            _ => self.complete_join(at, outcome),
        }
    }

    /// Starts the next generation with the members that joined. Absent static members may be
    /// restarting, so they stay until their sessions expire.
    fn complete_join(&mut self, at: RequestContext, outcome: &mut Outcome) {
        assert!(
            matches!(self.phase, ClassicState::PreparingRebalance { .. }),
            "the join phase is in progress"
        );
        let is_late = |member: &Member| !member.waits_for_join() && !member.is_static();
        let late = self.members.iter().filter(|(_, member)| is_late(member));
        let late: Vec<MemberId> = late.map(|(id, _)| id.clone()).collect();
        for id in &late {
            tracing::info!(group = %self.id, member = %id, "removed a member that did not join again");
            self.remove_member(id, outcome);
        }
        if !self.elect_leader() && !self.members.is_empty() {
            // Only absent static members remain. Wait until they rejoin or their sessions expire.
            let deadline = at.now + self.rebalance_timeout().max(MIN_JOIN_WAIT);
            self.phase = ClassicState::PreparingRebalance {
                deadline,
                initial: None,
            };
            return;
        }
        self.generation = self.generation.checked_add(1).unwrap_or(0);
        self.migrated_epochs = None;
        self.protocol = self.choose_protocol();
        if self.members.is_empty() {
            self.leader = None;
            self.record(at, outcome);
            tracing::info!(group = %self.id, generation = self.generation, "the group is empty");
            return;
        }
        self.phase = ClassicState::CompletingRebalance {
            sync_deadline: at.now + self.rebalance_timeout(),
        };
        tracing::info!(
            group = %self.id, generation = self.generation, members = self.members.len(),
            "all members joined"
        );
        let ids: Vec<MemberId> = self.members.keys().cloned().collect();
        for id in ids {
            let joined = self.joined(&id);
            if let Some(member) = self.members.get_mut(&id) {
                member.respond_to_join(|| Ok(joined), outcome);
                member.renew_session(at.now);
                member.is_new = false;
                member.is_pending_sync = true;
            }
        }
    }

    /// Elects a leader among the joined members, preferring the current one. Returns false if none
    /// joined.
    fn elect_leader(&mut self) -> bool {
        let joined = |id: &MemberId| {
            let member = self.members.get(id);
            member.is_some_and(|member| member.waits_for_join())
        };
        if self.leader.as_ref().is_some_and(joined) {
            return true;
        }
        let Some(leader) = self.members.keys().find(|id| joined(id)).cloned() else {
            return false;
        };
        tracing::info!(group = %self.id, %leader, "the leader did not join again; another leads");
        self.leader = Some(leader);
        true
    }

    /// The JoinGroup response for the current generation. Only the leader gets the member list.
    pub(super) fn joined(&self, member_id: &MemberId) -> Joined {
        let protocol = self.protocol.as_deref();
        let leads = self.is_leader(member_id);
        let listed = self.members.iter().filter(|_| leads);
        Joined {
            member_id: member_id.clone(),
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            skip_assignment: false,
            members: listed
                .map(|(id, member)| JoinedMember {
                    member_id: id.clone(),
                    instance_id: member.instance_id.clone(),
                    metadata: member.metadata(protocol),
                })
                .collect(),
        }
    }

    /// Removes members that did not send SyncGroup within the rebalance timeout.
    fn drop_unsynced(&mut self, at: RequestContext, outcome: &mut Outcome) {
        let unsynced = self
            .members
            .iter()
            .filter(|(_, member)| member.is_pending_sync);
        let unsynced: Vec<MemberId> = unsynced.map(|(id, _)| id.clone()).collect();
        for id in &unsynced {
            tracing::info!(group = %self.id, member = %id, "removed a member that did not sync");
            self.remove_member(id, outcome);
        }
        self.after_departures(at, "members did not sync in time", true, outcome);
    }
}
