//! Session and rebalance timeouts. They are not persisted, and restart on coordinator failover.

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_runtime::Instant;
use corelog_types::MemberId;

use super::canary::{Canary, is_planted};
use super::group::Records;
use super::{ConsumerGroup, MemberState, Record};

#[derive(Debug, Default)]
pub(super) struct Deadlines {
    by_member: BTreeMap<MemberId, Deadline>,
}

#[derive(Debug)]
struct Deadline {
    /// The deadline for the next heartbeat.
    session: Instant,
    /// The deadline for acknowledging a revocation or, for a classic member, for JoinGroup or
    /// SyncGroup.
    revocation: Option<Instant>,
}

impl Deadlines {
    pub(super) fn expect_heartbeat(&mut self, member_id: &MemberId, until: Instant) {
        let deadline = Deadline {
            session: until,
            revocation: None,
        };
        let known = self.by_member.entry(member_id.clone()).or_insert(deadline);
        known.session = until;
    }

    pub(super) fn expect_revocation(&mut self, member_id: &MemberId, until: Option<Instant>) {
        if let Some(deadline) = self.by_member.get_mut(member_id) {
            deadline.revocation = until;
        }
    }

    pub(super) fn awaits_revocation(&self, member_id: &MemberId) -> bool {
        let deadline = self.by_member.get(member_id);
        deadline.is_some_and(|deadline| deadline.revocation.is_some())
    }

    pub(super) fn forget(&mut self, member_id: &MemberId) {
        self.by_member.remove(member_id);
    }

    fn next(&self) -> Option<Instant> {
        self.by_member.values().map(Deadline::first).min()
    }

    fn missed(&self, now: Instant) -> Vec<MemberId> {
        let missed = |deadline: &Deadline| deadline.first() <= now;
        self.by_member
            .iter()
            .filter(|(_, deadline)| missed(deadline))
            .map(|(member_id, _)| member_id.clone())
            .collect()
    }
}

impl Deadline {
    fn first(&self) -> Instant {
        self.revocation
            .map_or(self.session, |revocation| revocation.min(self.session))
    }
}

impl ConsumerGroup {
    /// When [`ConsumerGroup::tick`] has something to do, unless a heartbeat comes before.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.next()
    }

    /// Fences members whose session or rebalance timeout has expired. No response waits for the
    /// records.
    pub(crate) fn tick(&mut self, now: Instant) -> Vec<Record> {
        let mut records = Records::new();
        let missed = self.deadlines.missed(now);
        for member_id in &missed {
            self.remove_member(&mut records, member_id);
        }
        if !missed.is_empty() {
            self.members_departed(&mut records);
        }
        records
    }

    /// Restarts all members' timeouts once the group is loaded.
    pub(crate) fn loaded(&mut self, now: Instant) {
        let members: Vec<MemberId> = self.state.members.keys().cloned().collect();
        for member_id in members {
            self.await_heartbeat(&member_id, now);
            self.await_revocation(&member_id, now);
        }
    }

    pub(super) fn await_heartbeat(&mut self, member_id: &MemberId, now: Instant) {
        let member = self.state.members.get(member_id);
        let classic = member.and_then(|member| member.metadata.classic.as_ref());
        let timeout = match classic {
            Some(classic) => millis(classic.session_timeout_ms),
            None => self.config.session_timeout,
        };
        let until = now + timeout;
        self.deadlines.expect_heartbeat(member_id, until);
    }

    /// Starts the member's rebalance timeout if it has partitions to revoke, and cancels it
    /// otherwise.
    pub(super) fn await_revocation(&mut self, member_id: &MemberId, now: Instant) {
        let member = &self.state.members[member_id];
        let revokes = member.current.state == MemberState::UnrevokedPartitions && !member.is_away();
        let until = now + millis(member.metadata.rebalance_timeout_ms);
        let waits = revokes && !is_planted(Canary::StuckRebalance);
        self.deadlines
            .expect_revocation(member_id, waits.then_some(until));
    }
}

pub(super) fn millis(millis: i32) -> Duration {
    Duration::from_millis(u64::from(millis.max(0).unsigned_abs()))
}
