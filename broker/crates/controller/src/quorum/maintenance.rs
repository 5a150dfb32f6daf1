//! The quorum's background tasks. `watch` drives ticks, elections and log purging, and never blocks
//! on the quorum. `reconcile_members` changes the membership.
//!
//! Invariant: while this node is the only member, neither task sets a timer and openraft's ticks
//! are off.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_protocol::BrokerId;
use corelog_runtime::Instant;
use openraft::ServerState;
use openraft::raft::TransferLeaderRequest;
use openraft::rt::WatchReceiver;

use super::node::{HEARTBEAT, LEASE, Node};
use super::{Role, members};
use crate::store::Vote;

/// The maximum random delay between the expiry of the leader's lease and a voter's candidacy.
/// openraft alone would wait a full election timeout.
const CAMPAIGN_JITTER: Duration = Duration::from_millis(300);

/// When the leader's process has exited, voters start elections in slots of this length. That is
/// enough for a vote request, so split votes are rare.
const CAMPAIGN_SLOT: Duration = Duration::from_millis(15);
const _: () = assert!(
    CAMPAIGN_SLOT.as_millis() < HEARTBEAT.as_millis(),
    "several voters get a slot"
);

/// The state of the `watch` task.
struct Watcher {
    node: Rc<Node>,
    kept_bytes: usize,
    role: Role,
    /// The last contact with a leader, and when to start an election if no other follows.
    campaign: Option<(Instant, Option<Instant>)>,
    /// The indexes of the last snapshot and purge requested from openraft.
    snapshot_asked: Option<u64>,
    purge_asked: Option<u64>,
}

pub(super) async fn watch(node: Rc<Node>, kept_bytes: usize) {
    let mut reports = node.raft.metrics();
    let mut watcher = Watcher {
        node: Rc::clone(&node),
        kept_bytes,
        role: Role::Follower(None),
        campaign: None,
        snapshot_asked: None,
        purge_asked: None,
    };
    let mut is_ticking = false;
    loop {
        node.state_changed.notify_waiters();
        if let Err(fatal) = &node.report().running_state {
            return node.disk.fail(fatal);
        }
        let is_alone = {
            let report = node.report();
            report.state == ServerState::Leader && report.membership_config.nodes().count() == 1
        };
        // Without ticks a leader whose disk hangs sends no heartbeats, and none pile up behind the
        // disk.
        let ticks = !is_alone && !node.disk.is_stalled();
        if ticks != std::mem::replace(&mut is_ticking, ticks) {
            node.raft.runtime_config().tick(ticks);
        }
        watcher.log_role_change(is_alone);
        watcher.campaign_if_due();
        watcher.drop_old_entries();
        let reported = match is_alone {
            true => Ok(reports.changed().await),
            false => corelog_runtime::timeout(HEARTBEAT, reports.changed()).await,
        };
        if let Ok(Err(gone)) = reported {
            return node.disk.fail(&gone);
        }
    }
}

impl Watcher {
    fn log_role_change(&mut self, is_alone: bool) {
        let role = self.node.role();
        let before = std::mem::replace(&mut self.role, role);
        if role == before || is_alone || self.node.is_closing.get() {
            return;
        }
        match role {
            Role::Leader { term } => tracing::info!(term, "this node leads the metadata quorum"),
            Role::Follower(Some(leader)) => {
                tracing::info!("broker {leader} leads the metadata quorum")
            }
            Role::Follower(None) => {
                tracing::info!("this node knows no leader of the metadata quorum")
            }
        }
    }

    fn campaign_if_due(&mut self) {
        let Some(heard) = self.node.last_leader_contact.get() else {
            return;
        };
        let due = match &mut self.campaign {
            Some((last, due)) if *last == heard => due,
            campaign => {
                let spread = corelog_runtime::random_u64() % CAMPAIGN_JITTER.as_micros() as u64;
                let due = heard + LEASE + Duration::from_micros(spread);
                &mut campaign.insert((heard, Some(due))).1
            }
        };
        let is_due = due.take_if(|due| *due < corelog_runtime::now()).is_some();
        // Skip if this node has voted since, so as not to disrupt that election. openraft ignores
        // the trigger on a learner.
        if is_due && self.node.report().vote.committed {
            self.ask(async |raft| drop(raft.trigger().elect(true).await));
        }
    }

    /// openraft purges only entries that a snapshot covers, so this requests one first.
    fn drop_old_entries(&mut self) {
        let (applied, in_snapshot) = {
            let report = self.node.report();
            let applied = report.last_applied.map(|id| id.index);
            (applied, report.snapshot.map(|id| id.index))
        };
        let Some(last) = self.node.log.purgeable_index(self.kept_bytes).min(applied) else {
            return;
        };
        if in_snapshot < Some(last) {
            if self.snapshot_asked <= in_snapshot {
                self.snapshot_asked = Some(last);
                self.ask(async |raft| drop(raft.trigger().snapshot().await));
            }
        } else if self.purge_asked < Some(last) {
            self.purge_asked = Some(last);
            self.ask(async move |raft| drop(raft.trigger().purge_log(last).await));
        }
    }

    /// Runs `request` in its own task, because openraft may be blocked on the disk. If openraft has
    /// stopped, its metrics report that.
    fn ask(&self, request: impl AsyncFnOnce(super::types::Raft) + 'static) {
        let raft = self.node.raft.clone();
        corelog_runtime::spawn(async move { request(raft).await }).detach();
    }
}

/// On the leader: brings the voter set in line with the members' `wants_vote`, and transfers
/// leadership if this node is no longer a voter.
pub(super) async fn reconcile_members(node: Rc<Node>) {
    loop {
        let has_work = || {
            let Role::Leader { term } = node.role() else {
                return None;
            };
            let members = &node.machine.published().members;
            let is_voter = members::is_voter(members, node.number);
            (!is_voter || members::next_step(members, &node.progress()).is_some()).then_some(term)
        };
        let term = node.until(has_work).await;
        let is_done = if members::is_voter(&node.machine.published().members, node.number) {
            let step = node.change_members(|members, progress| {
                Ok(((), members::next_step(members, progress)))
            });
            step.await.is_ok()
        } else {
            node.transfer_leadership(term).await
        };
        if !is_done {
            corelog_runtime::sleep(HEARTBEAT).await;
        }
    }
}

impl Node {
    /// If the dead broker was the leader, starts an election without waiting for its lease. Each
    /// voter detects the death independently and candidates use pre-vote, so only a mistaken
    /// majority can depose a live leader.
    pub(super) async fn replace(&self, gone: BrokerId) {
        let (vote, members) = {
            let report = self.report();
            (report.vote, Arc::clone(&report.membership_config))
        };
        let leader = Vote::from(vote).node;
        if !vote.committed || members.membership().get_node(&leader) != Some(&gone) {
            return;
        }
        let others: Vec<_> = members.voter_ids().filter(|it| *it != leader).collect();
        let Some(place) = others.iter().position(|it| *it == self.number) else {
            return;
        };
        // In openraft, a leader transfer to another node is the way to end a lease early.
        let ended = TransferLeaderRequest::new(vote, leader, None);
        if self.raft.handle_transfer_leader(ended).await.is_err() {
            return;
        }
        let began = corelog_runtime::now();
        let slots = (place as u32..).step_by(others.len());
        for after in slots
            .map(|it| CAMPAIGN_SLOT * it)
            .take_while(|it| *it < HEARTBEAT)
        {
            corelog_runtime::sleep_until(began + after).await;
            if self.report().vote != vote || self.raft.trigger().elect(true).await.is_err() {
                return;
            }
        }
    }

    /// Transfers leadership to the most up-to-date voter and steps down. Returns false if no voter
    /// has caught up.
    pub(super) async fn transfer_leadership(&self, term: u64) -> bool {
        let Ok(_change_lock) = self.acquire_permit(term).await else {
            return false;
        };
        let caught_up = self.progress().caught_up;
        let others = self.describe().members.into_iter();
        let successor = others
            .filter(|it| it.is_voter && it.number != self.number && caught_up.contains(&it.number))
            .max_by_key(|it| (it.member.wants_vote, it.reached, it.last_heard));
        let Some(successor) = successor else {
            return false;
        };
        tracing::info!(
            "asking broker {} to lead the metadata quorum",
            successor.member.broker
        );
        self.transferred_term.set(Some(term));
        self.state_changed.notify_waiters();
        self.raft
            .trigger()
            .transfer_leader(successor.number)
            .await
            .is_ok()
    }
}
