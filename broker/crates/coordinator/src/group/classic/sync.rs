//! SyncGroup: followers wait for the leader's request, which carries the assignments.

use std::collections::BTreeMap;

use bytes::Bytes;
use corelog_collections::InsertAll;
use corelog_types::MemberId;

use super::canary::{Canary, is_planted};
use super::error::ClassicError;
use super::group::{ClassicGroup, ClassicState};
use super::reply::{Outcome, Reply, Synced};
use super::request::{Assignment, RequestContext, SyncRequest, Token};

impl ClassicGroup {
    /// Handles SyncGroup.
    pub(crate) fn sync(
        &mut self,
        at: RequestContext,
        token: Token,
        request: SyncRequest,
    ) -> Outcome {
        let mut outcome = Outcome::default();
        if let Err(error) = self.try_sync(at, token, request, &mut outcome) {
            outcome.reply(token, Reply::Sync(Err(error)));
        }
        outcome
    }

    /// Returns `Ok` if the request was parked or got its response.
    fn try_sync(
        &mut self,
        at: RequestContext,
        token: Token,
        request: SyncRequest,
        outcome: &mut Outcome,
    ) -> Result<(), ClassicError> {
        if self.phase == ClassicState::Dead {
            return Err(ClassicError::Removed(self.id.clone()));
        }
        let member_id = self.check_member(&request.member_id, request.instance_id.as_deref())?;
        let any_leader = is_planted(Canary::AnyLeaderAssigns) && !request.assignments.is_empty();
        if !any_leader {
            self.check_generation(request.generation)?;
        }
        self.check_protocol(&request)?;
        let leads = self.is_leader(&member_id) || any_leader;
        let Some(member) = self.members.get_mut(&member_id) else {
            return Err(ClassicError::UnknownMember(member_id.to_string()));
        };
        match self.phase {
            ClassicState::Empty | ClassicState::Dead => {
                return Err(ClassicError::UnknownMember(member_id.to_string()));
            }
            ClassicState::PreparingRebalance { .. } => {
                return Err(ClassicError::RebalanceInProgress);
            }
            ClassicState::CompletingRebalance { .. } => {
                member.wait_for_sync(token, outcome);
                if leads {
                    self.take_assignments(at, &member_id, request.assignments, outcome);
                }
            }
            ClassicState::Stable { .. } if any_leader => {
                member.wait_for_sync(token, outcome);
                self.take_assignments(at, &member_id, request.assignments, outcome);
            }
            ClassicState::Stable { .. } => {
                member.is_pending_sync = false;
                member.renew_session(at.now);
                let assignment = member.assignment.clone();
                let synced = self.synced(assignment);
                outcome.reply(token, Reply::Sync(Ok(synced)));
                self.settle_sync_deadline();
            }
        }
        Ok(())
    }

    /// Checks the request's protocol type and name, if present, against the group's.
    fn check_protocol(&self, request: &SyncRequest) -> Result<(), ClassicError> {
        let differs = |requested: &Option<String>, is: &Option<String>| {
            requested.is_some() && is.is_some() && requested != is
        };
        if differs(&request.protocol_type, &self.protocol_type)
            || differs(&request.protocol, &self.protocol)
        {
            return Err(ClassicError::InconsistentProtocol {
                protocol_type: request.protocol_type.clone().unwrap_or_default(),
            });
        }
        Ok(())
    }

    /// Records the leader's assignments and completes the parked SyncGroup requests. Omitted
    /// members get an empty assignment; unknown members are ignored.
    fn take_assignments(
        &mut self,
        at: RequestContext,
        leader: &MemberId,
        assignments: Vec<Assignment>,
        outcome: &mut Outcome,
    ) {
        let mut assigned: BTreeMap<MemberId, Bytes> = assignments
            .into_iter()
            .filter(|assignment| self.members.contains_key(&assignment.member_id))
            .map(|assignment| {
                // A slice would pin the whole request frame.
                let bytes = Bytes::copy_from_slice(&assignment.assignment);
                (assignment.member_id, bytes)
            })
            .insert_all();
        let max = self.config.max_record;
        let members = self
            .members
            .iter()
            .map(|(id, it)| id.as_str().len() + it.record_bytes());
        if members
            .chain(assigned.values().map(Bytes::len))
            .sum::<usize>()
            > max.as_usize()
        {
            let error = ClassicError::AssignmentsTooLarge { max };
            if let Some(member) = self.members.get_mut(leader) {
                member.respond_to_sync(|| Err(error), outcome);
            }
            self.prepare_rebalance(at, "the assignments are too large", outcome);
            return;
        }
        for (id, member) in &mut self.members {
            member.assignment = assigned.remove(id).unwrap_or_default();
            if member.assignment.is_empty() {
                tracing::debug!(group = %self.id, member = %id, "the leader assigned nothing");
            }
        }
        self.record(at, outcome);
        let synced = self.synced(Bytes::new());
        for member in self.members.values_mut() {
            let assignment = member.assignment.clone();
            let synced = || {
                Ok(Synced {
                    assignment,
                    ..synced.clone()
                })
            };
            if member.respond_to_sync(synced, outcome) {
                member.renew_session(at.now);
            }
        }
        tracing::info!(group = %self.id, generation = self.generation, %leader, "the group is stable");
    }

    fn synced(&self, assignment: Bytes) -> Synced {
        Synced {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            assignment,
        }
    }
}
