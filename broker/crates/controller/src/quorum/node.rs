//! Starts openraft on our storage and network, and derives this node's role and the members'
//! progress from its metrics.

use std::cell::{Cell, Ref};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_collections::InsertAll;
use corelog_peer::Peers;
use corelog_protocol::BrokerId;
use corelog_runtime::{Instant, Notify, Semaphore, now};
use futures_util::future::{Either, select};
use openraft::rt::WatchReceiver;
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{Config, RaftMetrics, ServerState, SnapshotPolicy, StepDownPolicy};

use super::disk::Disk;
use super::handlers::Inbox;
use super::links::Links;
use super::liveness::{HEARTBEAT, LEASE};
use super::log::{Log, Tail};
use super::machine::Machine;
use super::members::{self, MemberProgress};
use super::restart::RestartGuard;
use super::types::{Raft, Types};
use super::{MemberState, QuorumStatus, Role};
use crate::canary::{Canary, is_planted};
use crate::observer;
use crate::store::{EntryId, Members, MetadataError, MetadataStore, RaftNodeId, Vote};

/// How long a heartbeat may wait for its response, on fast disks.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(2);
/// openraft's lease and its timeout for votes, so long that only `liveness` and `links` decide.
const UNUSED_TIMEOUT: Duration = Duration::from_secs(600);

/// A member that lags by at most this many entries has caught up.
const LAG_MAX: u64 = 16;

pub(super) struct Node {
    pub(super) number: RaftNodeId,
    pub(super) cluster_id: String,
    pub(super) raft: Raft,
    reports: WatchReceiverOf<Types, RaftMetrics<Types>>,
    pub(super) disk: Rc<Disk>,
    pub(super) log: Log,
    pub(super) machine: Machine,
    pub(super) inbox: Inbox,
    pub(super) links: Links,
    pub(super) restart: Rc<RestartGuard>,
    /// Allows one proposal in flight. Held from computing an entry until it is applied or
    /// truncated.
    pub(super) change_lock: Semaphore,
    /// Notified whenever something here may have changed.
    pub(super) state_changed: Rc<Notify>,
    /// In which term, and when, this node started a leader transfer.
    pub(super) transfer: Cell<Option<(u64, Instant)>>,
    /// When it last transferred leadership because its disk was full.
    pub(super) resigned_for_full_disk_at: Cell<Option<Instant>>,
    pub(super) is_closing: Cell<bool>,
}

impl Node {
    pub(super) async fn start(
        store: MetadataStore,
        peers: Rc<Peers>,
        restart_timeout: Duration,
    ) -> Result<Self, MetadataError> {
        let (number, cluster_id) = (store.node(), store.cluster_id().to_owned());
        let state = store.state().clone();
        let is_sole_voter = store.newest_members().sole_voter() == Some(number);
        let restart = Rc::new(RestartGuard::new(match is_sole_voter {
            true => Duration::ZERO,
            false => restart_timeout,
        }));

        let state_changed = Rc::new(Notify::new());
        let (tail, inbox) = (Tail::of(&store), Inbox::new(store.defaults().clone()));
        let disk = Rc::new(Disk::new(store, Rc::clone(&state_changed)));
        let log = Log::new(Rc::clone(&disk), tail);
        let machine = Machine::new(Rc::clone(&disk), state, Rc::clone(&state_changed));
        let links = Links {
            peers,
            cluster_id: cluster_id.clone(),
            node: number,
            restart: Rc::clone(&restart),
            log: log.clone(),
            disk: Rc::clone(&disk),
        };
        let raft = Raft::new(
            number,
            Arc::new(config()),
            links.clone(),
            log.clone(),
            machine.clone(),
        );
        let raft = Box::pin(raft).await.map_err(stopped)?;
        if is_sole_voter {
            raft.trigger().elect(false).await.map_err(stopped)?;
        }
        Ok(Self {
            number,
            cluster_id,
            reports: raft.metrics(),
            raft,
            disk,
            log,
            machine,
            inbox,
            links,
            restart,
            change_lock: Semaphore::new(1),
            state_changed,
            transfer: Cell::new(None),
            resigned_for_full_disk_at: Cell::new(None),
            is_closing: Cell::new(false),
        })
    }

    /// openraft's latest metrics.
    pub(super) fn report(&self) -> Ref<'_, RaftMetrics<Types>> {
        self.reports.borrow_watched()
    }

    /// The last locally durable entry.
    pub(super) fn last(&self) -> Option<EntryId> {
        self.log.last().max(self.machine.published().id)
    }

    /// As of the last entry, committed or not.
    pub(super) fn newest_members(&self) -> Members {
        let published = self.machine.published();
        let newer = self.log.members_after(published.id);
        newer.unwrap_or_else(|| published.members.clone())
    }

    /// Checks the lease against the current time, so a leader that resumes from a pause does not
    /// act as one.
    pub(super) fn role(&self) -> Role {
        let report = self.report();
        let vote = Vote::from(report.vote);
        let members = report.membership_config.membership();
        if !vote.is_committed || vote.term != report.current_term {
            return Role::Follower(None);
        }
        if vote.node != self.number {
            let is_heard = self.log.timer().leader(now()) == Some(vote);
            return Role::Follower(members.get_node(&vote.node).copied().filter(|_| is_heard));
        }
        observer::emit(|| observer::ObservedEvent::LeadsTerm(vote.term));
        let is_sole_voter = members.voter_ids().eq([self.number]);
        let leads = report.state == ServerState::Leader
            && (is_sole_voter || (self.has_majority() && !self.disk.is_stalled()))
            && (self.machine.published().id).is_some_and(|id| id.term == vote.term)
            && self.transfer.get().is_none_or(|it| it.0 != vote.term);
        match leads {
            true => Role::Leader { term: vote.term },
            false => Role::Follower(None),
        }
    }

    /// The vote under which this node leads. openraft reports that only two fsyncs after the
    /// election.
    pub(super) fn leading_vote(&self) -> Option<Vote> {
        let vote = self.log.newest_vote();
        let is_in_force = self.log.has_voted_since_start();
        (vote.is_committed && vote.node == self.number && is_in_force).then_some(vote)
    }

    /// Whether this node leads, and holds its lease.
    pub(super) fn has_majority(&self) -> bool {
        let report = self.report();
        let voters = report.membership_config.membership().get_joint_config();
        self.leading_vote().is_some() && self.log.followers().have_majority(voters, now())
    }

    pub(super) fn describe(&self) -> QuorumStatus {
        let (state, report) = (self.machine.published(), self.report());
        let members = state.members.nodes.iter().map(|(&number, &member)| {
            let (reached, last_heard) = if number == self.number {
                (self.log.last().map(|id| id.index), Some(now()))
            } else {
                let reached = report.replication.as_ref().and_then(|it| *it.get(&number)?);
                let heard = self.log.followers().acknowledged(number);
                (reached.map(|id| id.index), heard)
            };
            MemberState {
                number,
                member,
                is_voter: members::is_voter(&state.members, number),
                reached,
                last_heard,
            }
        });
        QuorumStatus {
            term: report.current_term,
            leader: match self.role() {
                Role::Leader { .. } => self.broker(),
                Role::Follower(leader) => leader,
            },
            committed: state.id,
            members: members.collect(),
        }
    }

    pub(super) fn progress(&self) -> MemberProgress {
        let QuorumStatus {
            committed, members, ..
        } = self.describe();
        let committed = committed.map_or(0, |id| id.index);
        let has_caught_up = |it: &&MemberState| {
            it.last_heard.is_some_and(is_recent)
                && it.reached.is_some_and(|index| index + LAG_MAX >= committed)
                || is_planted(Canary::VoterBeforeCatchUp)
        };
        let begun = members.iter().filter(|it| it.reached.is_some());
        MemberProgress {
            leader: self.number,
            caught_up: members
                .iter()
                .filter(has_caught_up)
                .map(|it| it.number)
                .insert_all(),
            begun: begun.map(|it| it.number).insert_all(),
        }
    }

    /// Waits, at most [`LEASE`], until each member has responded to a new request or timed out.
    /// Before that, a member that has just stopped still counts as [caught up](Self::progress).
    pub(super) async fn refresh_liveness(&self) {
        let began = now();
        let is_in_doubt =
            |it: &MemberState| it.last_heard.is_some_and(|at| at < began && is_recent(at));
        while self.describe().members.iter().any(is_in_doubt) {
            corelog_runtime::sleep(HEARTBEAT / 10).await;
        }
    }

    /// Evaluates `look` after every state change until it returns `Some`.
    pub(super) async fn until<T>(&self, mut look: impl FnMut() -> Option<T>) -> T {
        loop {
            match look() {
                Some(found) => return found,
                None => self.state_changed.notified().await,
            }
        }
    }

    /// Runs `work`, and cancels it if this node stops leading `term` or cannot write.
    pub(super) async fn while_leading<T>(
        &self,
        term: u64,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let lost = self.until(|| (!self.can_write(term)).then_some(()));
        match select(pin!(work), pin!(lost)).await {
            Either::Left((done, _)) => Some(done),
            Either::Right(_) => None,
        }
    }

    pub(super) fn can_write(&self, term: u64) -> bool {
        self.role() == (Role::Leader { term }) && self.disk.write_error().is_none()
    }

    fn broker(&self) -> Option<BrokerId> {
        let state = self.machine.published();
        state.members.nodes.get(&self.number).map(|it| it.broker)
    }
}

fn stopped(cause: impl ToString) -> MetadataError {
    let cause = cause.to_string();
    MetadataError::Stopped { cause }
}

fn is_recent(at: Instant) -> bool {
    at.elapsed() < LEASE
}

fn config() -> Config {
    let millis = |duration: Duration| duration.as_millis() as u64;
    let config = Config {
        heartbeat_interval: millis(HEARTBEAT_TIMEOUT),
        election_timeout_min: millis(UNUSED_TIMEOUT / 2),
        election_timeout_max: millis(UNUSED_TIMEOUT),
        enable_pre_vote: Some(true),
        quorum_loss_probe_interval: None,
        // A restarted leader must not campaign before `restart` allows it.
        enable_leader_restore: Some(false),
        // Resend acknowledged entries to a member whose disk was rolled back.
        allow_log_reversion: Some(true),
        // `maintenance` runs the timers, purges entries and transfers leadership.
        enable_tick: false,
        enable_elect: false,
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        removed_leader_step_down: StepDownPolicy::Never,
        // The notification channel keeps its large default, because openraft sends to itself
        // through it.
        api_channel_size: Some(64),
        state_machine_channel_size: Some(64),
        ..Config::default()
    };
    config.validate().expect("the Raft timeouts are consistent")
}
