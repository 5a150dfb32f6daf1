use super::error::ClassicError;
use super::group::{ClassicGroup, ClassicState};
use super::reply::{Left, Outcome, Reply};
use super::request::{LeaveRequest, LeavingMember, RequestContext, Token};

impl ClassicGroup {
    /// Handles LeaveGroup. Each member gets its own result, and the request triggers at most one
    /// rebalance.
    pub(crate) fn leave(
        &mut self,
        at: RequestContext,
        token: Token,
        request: LeaveRequest,
    ) -> Outcome {
        let mut outcome = Outcome::default();
        if self.phase == ClassicState::Dead {
            let error = ClassicError::Removed(self.id.clone());
            outcome.reply(token, Reply::Leave(Err(error)));
            return outcome;
        }
        let members = self.members.len();
        let ids = self.pending_members.len();
        let mut left = Vec::with_capacity(request.members.len());
        for leaving in request.members {
            let result = self.leave_member(&leaving, &mut outcome);
            left.push(Left {
                member_id: leaving.member_id,
                instance_id: leaving.instance_id,
                result,
            });
        }
        outcome.reply(token, Reply::Leave(Ok(left)));
        let members_left = self.members.len() < members;
        if members_left || self.pending_members.len() < ids {
            self.after_departures(at, "members left", members_left, &mut outcome);
        }
        outcome
    }

    fn leave_member(
        &mut self,
        leaving: &LeavingMember,
        outcome: &mut Outcome,
    ) -> Result<(), ClassicError> {
        let instance_id = leaving.instance_id.as_deref();
        let member_id = match &leaving.member_id {
            None => {
                let named = instance_id.and_then(|id| self.instances.get(id));
                let unknown = || ClassicError::UnknownMember(instance_id.unwrap_or("").to_owned());
                named.cloned().ok_or_else(unknown)?
            }
            Some(id) if self.pending_members.remove(id).is_some() => return Ok(()),
            Some(id) => self.check_member(id, instance_id)?,
        };
        tracing::info!(
            group = %self.id, member = %member_id,
            reason = leaving.reason.as_deref().unwrap_or_default(),
            "a member left"
        );
        self.remove_member(&member_id, outcome);
        Ok(())
    }
}
