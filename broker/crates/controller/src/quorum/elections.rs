//! Acts on the timers of `liveness`: a leader sends heartbeats, and a voter starts elections.
//!
//! Invariant: no heartbeat or election queues up behind openraft's writes.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_protocol::BrokerId;
use corelog_runtime::{Instant, now, sleep_until, spawn};
use openraft::raft::TransferLeaderRequest;

use super::liveness::{CAMPAIGN_JITTER, HEARTBEAT, LEASE};
use super::members;
use super::node::Node;
use crate::store::{RaftNodeId, Vote};

/// When the leader's process has exited, voters start elections in slots of this length. That is
/// enough for a pre-vote, so split votes are rare.
const CAMPAIGN_SLOT: Duration = Duration::from_millis(15);
const _: () = assert!(
    CAMPAIGN_SLOT.as_millis() < HEARTBEAT.as_millis(),
    "several voters get a slot"
);

impl Node {
    /// Call once per [`HEARTBEAT`] on the leader.
    pub(super) fn send_heartbeats(self: &Rc<Self>, vote: Vote) {
        let (node, is_writing) = (Rc::clone(self), self.log.is_writing());
        if let Some((_, began)) = self.transfer.get().filter(|it| it.0 == vote.term) {
            // If the transfer has failed, this log may be the only one that can win an election.
            if began.elapsed() > self.disk.allow_for(LEASE * 3) && !is_writing {
                spawn(async move { node.abstain_through(vote.term + 1, None).await }).detach();
            }
            return;
        }
        let report = self.report();
        let members = report.membership_config.membership();
        let mut followers = self.log.followers();
        followers.retain(|it| members.get_node(it).is_some());
        followers.check_majority(members.get_joint_config(), now());
        let is_replaceable = !members.voter_ids().eq([self.number]);
        if followers.is_silent(now()) || is_replaceable && self.disk.is_stalled() {
            return;
        }
        // A write that takes far longer than usual may never end, and another voter should lead.
        let is_overdue = is_replaceable && is_writing && self.disk.is_overdue(HEARTBEAT);
        let late = members.nodes().filter(|(number, _)| {
            **number != self.number
                && !is_overdue
                && (is_writing || followers.is_late(**number, now()))
        });
        let late: Vec<_> = late
            .map(|(to, broker)| self.links.to(*to, *broker))
            .collect();
        drop((followers, report));
        for link in late {
            spawn(link.keep_alive(vote)).detach();
        }
        if !is_writing {
            spawn(async move { drop(node.raft.trigger().heartbeat().await) }).detach();
        }
    }

    /// Returns when the next election is due.
    pub(super) fn campaign_if_due(self: &Rc<Self>) -> Instant {
        let delay = self.campaign_delay();
        if self.log.timer().due() + delay <= now() {
            self.log.timer().postpone(Duration::ZERO, now());
            let node = Rc::clone(self);
            spawn(async move { node.campaign().await }).detach();
        }
        self.log.timer().due() + delay
    }

    /// A demoted voter would resign at once, so the others go first. It still campaigns, since its
    /// log may be the only one that can win.
    fn campaign_delay(&self) -> Duration {
        let image = Arc::clone(&self.machine.published().image);
        let is_own = |broker: &BrokerId| {
            self.newest_members()
                .nodes
                .get(&self.number)
                .is_some_and(|it| it.broker == *broker)
        };
        match image.demotions.keys().any(is_own) {
            true => CAMPAIGN_JITTER,
            false => Duration::ZERO,
        }
    }

    /// Asks for pre-votes. openraft ignores that on a learner. If it has stopped, its metrics
    /// report that.
    async fn campaign(&self) {
        if !self.can_vote_now() {
            return;
        }
        tracing::debug!("asking for pre-votes");
        // In openraft, a leader transfer to another node is the way to end a lease.
        let ended = TransferLeaderRequest::new(self.log.vote().into(), RaftNodeId::NONE, None);
        let _ = self.raft.handle_transfer_leader(ended).await;
        let _ = self.raft.trigger().elect(true).await;
    }

    /// A node that is writing a vote supports no second election, however long that takes.
    pub(super) fn can_vote_now(&self) -> bool {
        !self.log.is_writing() && !self.disk.is_stalled()
    }

    /// If the dead broker was the leader, starts an election without waiting for its lease. Each
    /// voter detects the death independently and candidates use pre-vote, so only a mistaken
    /// majority can depose a live leader.
    pub(super) async fn replace(&self, gone: BrokerId) {
        let (vote, members) = (self.log.newest_vote(), self.newest_members());
        if !vote.is_committed || members.nodes.get(&vote.node).map(|it| it.broker) != Some(gone) {
            return;
        }
        let is_other_voter =
            |it: &&RaftNodeId| **it != vote.node && members::is_voter(&members, **it);
        let others: Vec<_> = members.nodes.keys().filter(is_other_voter).collect();
        let Some(place) = others.iter().position(|it| **it == self.number) else {
            return;
        };
        self.log.timer().end_lease(vote);
        let began = now() + self.campaign_delay();
        let slots = (place as u32..).step_by(others.len());
        for after in slots
            .map(|it| CAMPAIGN_SLOT * it)
            .take_while(|it| *it < HEARTBEAT)
        {
            sleep_until(began + after).await;
            if self.log.newest_vote() != vote {
                return;
            }
            self.campaign().await;
        }
    }

    /// Transfers leadership to the most up-to-date voter and steps down. Returns false if no voter
    /// has caught up.
    pub(super) async fn transfer_leadership(&self, term: u64) -> bool {
        let Ok(_change_lock) = self.acquire_permit(term).await else {
            return false;
        };
        let caught_up = self.progress().caught_up;
        let image = Arc::clone(&self.machine.published().image);
        let others = self.describe().members.into_iter();
        let successor = others
            .filter(|it| it.is_voter && it.number != self.number && caught_up.contains(&it.number))
            .max_by_key(|it| {
                let is_sound = !image.demotions.contains_key(&it.member.broker);
                (it.member.wants_vote, is_sound, it.reached, it.last_heard)
            });
        let Some(successor) = successor else {
            return false;
        };
        tracing::info!(
            "asking broker {} to lead the metadata quorum",
            successor.member.broker
        );
        self.transfer.set(Some((term, now())));
        self.state_changed.notify_waiters();
        self.raft
            .trigger()
            .transfer_leader(successor.number)
            .await
            .is_ok()
    }
}
