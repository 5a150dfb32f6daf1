//! The quorum's background tasks. `watch` drives heartbeats, elections, disk measurements and log
//! purging, and never blocks on the quorum. `reconcile_members` changes the membership.
//!
//! Invariant: while this node leads as the only member, neither task sets a timer.

use std::rc::Rc;
use std::time::Duration;

use corelog_runtime::{Instant, now};
use openraft::ServerState;
use openraft::rt::WatchReceiver;

use super::liveness::HEARTBEAT;
use super::node::Node;
use super::{Role, members};

/// The state of the `watch` task.
struct Watcher {
    node: Rc<Node>,
    kept_bytes: usize,
    role: Role,
    next_heartbeat: Instant,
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
        next_heartbeat: now(),
        snapshot_asked: None,
        purge_asked: None,
    };
    loop {
        node.state_changed.notify_waiters();
        if let Err(fatal) = &node.report().running_state {
            return node.disk.fail(fatal);
        }
        let is_alone = {
            let report = node.report();
            report.state == ServerState::Leader && report.membership_config.nodes().count() == 1
        };
        watcher.log_role_change(is_alone);
        watcher.drop_old_entries();
        let reported = match is_alone {
            true => Ok(reports.changed().await),
            false => corelog_runtime::timeout(watcher.run_timers(), reports.changed()).await,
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

    /// Returns the time until the next timer.
    fn run_timers(&mut self) -> Duration {
        let (node, now) = (&self.node, now());
        let leading = node.leading_vote();
        if now >= self.next_heartbeat {
            self.next_heartbeat = now + HEARTBEAT;
            node.disk.measure_if_due();
            if let Some(vote) = leading {
                node.send_heartbeats(vote);
            }
        }
        match leading {
            Some(_) => self.next_heartbeat - now,
            None => self.next_heartbeat.min(node.campaign_if_due()) - now,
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
