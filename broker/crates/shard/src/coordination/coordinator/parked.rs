//! Long-polling heartbeats. A heartbeat with no change to report is parked until its member has an
//! update, so a rebalance reaches members immediately rather than at their next heartbeat.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use corelog_coordinator::group::consumer::{Heartbeat, HeartbeatReply};
use corelog_coordinator::group::coordinator::Response;
use corelog_runtime::{Instant, oneshot};
use corelog_types::{ApiError, GroupId, MemberId};

/// At most one heartbeat of each member.
#[derive(Default)]
pub(super) struct ParkedHeartbeats {
    groups: BTreeMap<GroupId, BTreeMap<MemberId, ParkedHeartbeat>>,
    ends: BTreeSet<(Instant, GroupId, MemberId)>,
    /// Groups that changed since their members were last checked for updates.
    changed_groups: BTreeSet<GroupId>,
    /// Members still to be checked.
    queue: VecDeque<(GroupId, MemberId)>,
}

pub(super) struct ParkedHeartbeat {
    pub(super) heartbeat: Heartbeat,
    /// The response if the wait ends without an update.
    pub(super) response: HeartbeatReply,
    pub(super) until: Instant,
    pub(super) reply: oneshot::Sender<Result<Response, ApiError>>,
}

impl ParkedHeartbeats {
    pub(super) fn park(&mut self, group_id: &GroupId, parked: ParkedHeartbeat) {
        let member_id = parked.heartbeat.member_id.clone();
        let end = (parked.until, group_id.clone(), member_id.clone());
        self.ends.insert(end);
        let members = self.groups.entry(group_id.clone()).or_default();
        debug_assert!(
            !members.contains_key(&member_id),
            "a member has at most one parked heartbeat"
        );
        members.insert(member_id, parked);
    }

    /// Removes and returns the member's parked heartbeat.
    pub(super) fn take(
        &mut self,
        group_id: &GroupId,
        member_id: &MemberId,
    ) -> Option<ParkedHeartbeat> {
        let members = self.groups.get_mut(group_id)?;
        let parked = members.remove(member_id)?;
        if members.is_empty() {
            self.groups.remove(group_id);
        }
        let end = (parked.until, group_id.clone(), member_id.clone());
        self.ends.remove(&end);
        Some(parked)
    }

    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    /// The earliest deadline.
    pub(super) fn next_end(&self) -> Option<Instant> {
        self.ends.first().map(|(until, ..)| *until)
    }

    /// Removes and returns a heartbeat whose deadline has passed.
    pub(super) fn take_ended(&mut self, now: Instant) -> Option<ParkedHeartbeat> {
        let (until, group_id, member_id) = self.ends.first()?;
        if *until > now {
            return None;
        }
        let (group_id, member_id) = (group_id.clone(), member_id.clone());
        self.take(&group_id, &member_id)
    }

    /// Schedules the group's parked members to be checked for updates.
    pub(super) fn mark_changed(&mut self, group_id: &GroupId) {
        if self.groups.contains_key(group_id) {
            self.changed_groups.insert(group_id.clone());
        }
    }

    /// Whether any members remain to be checked.
    pub(super) fn has_changed_groups(&self) -> bool {
        !self.changed_groups.is_empty() || !self.queue.is_empty()
    }

    /// Removes and returns the next heartbeat whose member has an update, so that it can be
    /// processed again.
    pub(super) fn take_with_update(
        &mut self,
        has_update: impl Fn(&GroupId, &MemberId) -> bool,
    ) -> Option<(GroupId, ParkedHeartbeat)> {
        loop {
            while let Some((group_id, member_id)) = self.queue.pop_front() {
                if has_update(&group_id, &member_id)
                    && let Some(parked) = self.take(&group_id, &member_id)
                {
                    return Some((group_id, parked));
                }
            }
            let group_id = self.changed_groups.pop_first()?;
            let members = self.groups.get(&group_id).into_iter().flatten();
            let members = members.map(|(member_id, _)| (group_id.clone(), member_id.clone()));
            self.queue.extend(members);
        }
    }
}
