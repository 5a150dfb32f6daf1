//! Leaving a consumer group, permanently or, for static members, temporarily.

use corelog_runtime::Instant;
use corelog_types::MemberId;

use super::group::Records;
use super::state::Member;
use super::{
    Change, ConsumerGroup, CurrentAssignment, GroupError, Heartbeat, HeartbeatReply, Outcome,
    Partitions, Record, STATIC_MEMBER_AWAY,
};

const LEFT: i32 = -1;

impl ConsumerGroup {
    pub(super) fn leave(&mut self, heartbeat: &Heartbeat) -> Result<Outcome, GroupError> {
        self.check_known(&heartbeat.member_id, heartbeat.instance_id.as_deref())?;
        let mut records = Records::new();
        self.remove_member(&mut records, &heartbeat.member_id);
        self.members_departed(&mut records);
        Ok(self.leave_response(heartbeat, LEFT, records))
    }

    /// Reserves a static member's partitions until its session expires. If it rejoins by then,
    /// under any member id, it gets them back without a rebalance.
    pub(super) fn leave_temporarily(
        &mut self,
        heartbeat: &Heartbeat,
        now: Instant,
    ) -> Result<Outcome, GroupError> {
        self.check_known(&heartbeat.member_id, heartbeat.instance_id.as_deref())?;
        let mut records = Records::new();
        let member = &self.state.members[&heartbeat.member_id];
        if !member.is_away() {
            let away = CurrentAssignment {
                member_epoch: STATIC_MEMBER_AWAY,
                pending_revocation: Partitions::new(),
                ..member.current.clone()
            };
            let member_id = heartbeat.member_id.clone();
            let value = Some(away);
            self.decide(&mut records, Change::CurrentOfMember { member_id, value });
            self.await_heartbeat(&heartbeat.member_id, now);
            self.await_revocation(&heartbeat.member_id, now);
        }
        Ok(self.leave_response(heartbeat, STATIC_MEMBER_AWAY, records))
    }

    /// Removes a member by member id or instance id, for LeaveGroup. `None` if there is no such
    /// member. The member finds out on its next heartbeat.
    pub(crate) fn expel(
        &mut self,
        member_id: Option<&MemberId>,
        instance_id: Option<&str>,
    ) -> Option<Vec<Record>> {
        let is_meant = |(id, member): &(&MemberId, &Member)| {
            let named = member_id.is_none_or(|wanted| wanted == *id);
            named && instance_id.is_none_or(|it| member.metadata.instance_id.as_deref() == Some(it))
        };
        let is_named = member_id.is_some() || instance_id.is_some();
        let mut members = self.state.members.iter().filter(|_| is_named);
        let (member_id, _) = members.find(is_meant)?;
        let member_id = member_id.clone();
        let mut records = Records::new();
        self.remove_member(&mut records, &member_id);
        self.members_departed(&mut records);
        Some(records)
    }

    fn leave_response(
        &self,
        heartbeat: &Heartbeat,
        member_epoch: i32,
        records: Records,
    ) -> Outcome {
        Outcome {
            records,
            reply: HeartbeatReply {
                member_id: heartbeat.member_id.clone(),
                member_epoch,
                heartbeat_interval: self.config.heartbeat_interval,
                session_timeout: self.config.session_timeout,
                assignment: None,
            },
        }
    }
}
