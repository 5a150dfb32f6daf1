use super::error::ClassicError;
use super::group::{ClassicGroup, ClassicState};
use super::reply::{Outcome, Reply};
use super::request::{HeartbeatRequest, RequestContext, Token};

impl ClassicGroup {
    /// Handles Heartbeat: renews the session, and returns REBALANCE_IN_PROGRESS if the member must
    /// rejoin.
    pub(crate) fn heartbeat(
        &mut self,
        at: RequestContext,
        token: Token,
        request: &HeartbeatRequest,
    ) -> Outcome {
        let mut outcome = Outcome::default();
        let response = self.try_heartbeat(at, request);
        outcome.reply(token, Reply::Heartbeat(response));
        outcome
    }

    fn try_heartbeat(
        &mut self,
        at: RequestContext,
        request: &HeartbeatRequest,
    ) -> Result<(), ClassicError> {
        if self.phase == ClassicState::Dead {
            return Err(ClassicError::Removed(self.id.clone()));
        }
        let member_id = self.check_member(&request.member_id, request.instance_id.as_deref())?;
        self.check_generation(request.generation)?;
        if let Some(member) = self.members.get_mut(&member_id) {
            member.renew_session(at.now);
        }
        match self.phase {
            ClassicState::PreparingRebalance { .. } => Err(ClassicError::RebalanceInProgress),
            // In CompletingRebalance the member should sync, not rejoin.
            _ => Ok(()),
        }
    }
}
