//! Protects the quorum against a restarted voter whose disk was rolled back.
//!
//! Raft relies on every voter to remember its votes and acknowledged entries. A data directory that
//! was restored from a backup, or whose last write is corrupt, breaks that undetectably. But every
//! majority that included this voter has other members, so it asks them for their terms and last
//! entries, using a pre-vote that cannot be granted.
//!
//! Invariant: until they respond, the voter acknowledges no entry and takes no part in elections.
//! Afterwards it votes only in later terms than theirs, and only for a log as up to date as theirs.
//! It waits at most `controller.quorum.restart.timeout.ms` for unreachable voters, so that two of
//! three can still elect a leader.
//!
//! A sole voter asks the nodes of `cluster.nodes` instead, and rejoins as a new member if one of
//! them has later entries. A learner withholds its vote for the same time, because it may have
//! forgotten that it was a voter.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_collections::InsertAll;
use corelog_peer::{Endpoint, Peers};
use corelog_protocol::BrokerId;
use corelog_runtime::Instant;
use futures_util::future::{Either, join_all, select};

use super::calls::{Envelope, RequestVote, RpcError, VoteResult};
use super::liveness::{HEARTBEAT, LEASE};
use super::members::{self, Nodes};
use super::node::Node;
use crate::canary::{Canary, is_planted};
use crate::store::{EntryId, Members, RaftNodeId, Vote};

/// The delay before unresponsive voters are asked again.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

type VoteResults = BTreeMap<RaftNodeId, VoteResult>;

/// Restricts a restarted voter until it has learned what it may have forgotten.
pub(super) struct RestartGuard {
    phase: Cell<RestartState>,
    timeout: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RestartState {
    Asking,
    /// Another voter has this entry, which this node may have acknowledged and lost.
    Behind(EntryId),
    Over,
}

impl RestartGuard {
    /// A zero `timeout` disables the check.
    pub(super) fn new(timeout: Duration) -> Self {
        let phase = match timeout.is_zero() || is_planted(Canary::RestartedVoterTrusted) {
            true => RestartState::Over,
            false => RestartState::Asking,
        };
        let phase = Cell::new(phase);
        Self { phase, timeout }
    }

    /// Whether this node may vote for a candidate, itself included, whose last entry is `last`.
    pub(super) fn may_elect(&self, last: Option<EntryId>) -> bool {
        match self.phase.get() {
            RestartState::Asking => false,
            RestartState::Behind(furthest) => last >= Some(furthest),
            RestartState::Over => true,
        }
    }

    /// The highest index that this node may have acknowledged and lost.
    pub(super) fn forgotten_index(&self) -> u64 {
        match self.phase.get() {
            RestartState::Asking => u64::MAX,
            RestartState::Behind(furthest) => furthest.index,
            RestartState::Over => 0,
        }
    }
}

/// Takes the node through the phases.
pub(super) async fn run(node: Rc<Node>, peers: Rc<Peers>) {
    let restart = &node.restart;
    if restart.phase.get() == RestartState::Over {
        return;
    }
    if let Some(responses) = node.ask_voters(&peers).await {
        let caught_up = node.catch_up_with(&peers, responses);
        if corelog_runtime::timeout(node.disk.allow_for(restart.timeout), caught_up)
            .await
            .is_err()
        {
            tracing::warn!(
                "another voter had more of the metadata at this start, and no controller has sent it within \
                 `controller.quorum.restart.timeout.ms`: this node votes based on its own log"
            );
        }
    }
    restart.phase.set(RestartState::Over);
    node.state_changed.notify_waiters();
}

impl Node {
    /// Whether to accept a leader's request. That leader may have been deposed by a vote that this
    /// node has forgotten.
    pub(super) async fn may_follow(&self) -> bool {
        let may = || !self.awaits_voters();
        let allowed = self.until(|| may().then_some(()));
        may() || corelog_runtime::timeout(HEARTBEAT, allowed).await.is_ok()
    }

    /// Whether this is a restarted voter to which too few other voters have responded.
    pub(super) fn awaits_voters(&self) -> bool {
        self.restart.phase.get() == RestartState::Asking
            && members::is_voter(&self.newest_members(), self.number)
    }

    /// Waits until the local log is as up to date as those of the voters that responded.
    ///
    /// Voters that are ahead are polled again, because their disk may be the one that is rolled
    /// back. Otherwise this node would wait for an entry that no longer exists, while the others
    /// time out and elect a leader without its entries.
    async fn catch_up_with(&self, peers: &Peers, mut responses: VoteResults) {
        while let Some(end) = furthest(&responses).filter(|end| Some(*end) > self.last()) {
            if self.restart.phase.replace(RestartState::Behind(end)) != RestartState::Behind(end) {
                self.state_changed.notify_waiters();
            }
            let ahead = responses.iter().filter(|(_, it)| it.last == Some(end));
            let ahead: Nodes = ahead.map(|(voter, _)| *voter).insert_all();
            let asked = async {
                corelog_runtime::sleep(HEARTBEAT).await;
                self.ask_each(peers, &self.newest_members(), ahead).await
            };
            let caught_up = self.until(|| (self.last() >= Some(end)).then_some(()));
            if let Either::Right((newer, _)) = select(pin!(caught_up), pin!(asked)).await {
                // Ignore entries appended since: this node cannot have acknowledged them before its
                // restart.
                responses.extend(newer.into_iter().filter(|(_, it)| it.last < Some(end)));
            }
        }
    }

    /// Collects the other voters' terms and last entries; `None` if too few respond in time.
    ///
    /// A learner sends no requests, but does not vote either: it may have been a voter in entries
    /// that it has lost.
    async fn ask_voters(&self, peers: &Peers) -> Option<VoteResults> {
        let mut responses = VoteResults::new();
        let mut waits_since: Option<Instant> = None;
        loop {
            let members = self.newest_members();
            let is_voter = members::is_voter(&members, self.number);
            let absent = |responses: &BTreeMap<_, _>| -> Nodes {
                let voters = members.voters.iter().flatten().copied();
                let others = voters.filter(|it| is_voter && *it != self.number);
                others.filter(|it| !responses.contains_key(it)).insert_all()
            };
            responses.extend(self.ask_each(peers, &members, absent(&responses)).await);
            let absent = absent(&responses);
            let furthest = furthest(&responses);
            let term = responses.values().map(|it| it.vote.term).max();
            let has_term = self.abstain_through(term.unwrap_or(0), furthest).await;
            if is_voter && has_term && !could_decide(&members, &absent, self.number) {
                return Some(responses);
            }
            // The timeout starts only once a majority runs. Before that, this node blocks no
            // election.
            if !is_voter || have_majority(&members, &absent) {
                waits_since.get_or_insert_with(corelog_runtime::now);
            }
            if waits_since.is_some_and(|it| it.elapsed() >= self.restart.timeout) {
                warn_of(&members, &absent);
                return None;
            }
            corelog_runtime::sleep(RETRY_INTERVAL).await;
        }
    }

    async fn ask_each(&self, peers: &Peers, members: &Members, voters: Nodes) -> VoteResults {
        let asked = voters.into_iter().map(async |voter| {
            let broker = members.nodes.get(&voter)?.broker;
            Some((voter, self.ask_voter(peers, broker, voter).await?))
        });
        join_all(asked).await.into_iter().flatten().insert_all()
    }

    /// If the broker has since rejoined as another node, or has no metadata, returns that state
    /// instead.
    async fn ask_voter(
        &self,
        peers: &Peers,
        broker: BrokerId,
        voter: RaftNodeId,
    ) -> Option<VoteResult> {
        let ask = async |to| {
            let call = RequestVote {
                envelope: Envelope {
                    cluster_id: self.cluster_id.clone(),
                    from: self.number,
                    to,
                },
                vote: Vote {
                    term: 0,
                    node: self.number,
                    is_committed: false,
                },
                last: None,
                is_pre_vote: true,
                is_leader_transfer: false,
            };
            peers
                .call(broker, Endpoint::Metadata, &call, LEASE)
                .await
                .ok()
        };
        match ask(voter).await? {
            Err(RpcError::OtherNode(RaftNodeId::NONE)) => Some(VoteResult {
                vote: Vote::for_nobody(0),
                is_granted: false,
                last: None,
            }),
            Err(RpcError::OtherNode(other)) => ask(other).await?.ok(),
            response => response.ok(),
        }
    }

    /// Records an abstention in `term`, unless a vote of that term or later is persisted. Returns
    /// false if openraft rejects it.
    pub(super) async fn abstain_through(&self, term: u64, furthest: Option<EntryId>) -> bool {
        if self.log.vote().term >= term {
            return true;
        }
        let request = self.vote_request(Vote::for_nobody(term), self.last().max(furthest));
        let voted = self.raft.vote(request).await;
        voted.is_ok_and(|it| Vote::from(it.vote).term >= term)
    }
}

/// The last entry of the most up-to-date log.
fn furthest(responses: &VoteResults) -> Option<EntryId> {
    responses.values().filter_map(|it| it.last).max()
}

/// Whether `own` and the `absent` voters form a majority without any voter that has responded.
fn could_decide(members: &Members, absent: &Nodes, own: RaftNodeId) -> bool {
    let is_unheard = |it: &&RaftNodeId| **it == own || absent.contains(it);
    let is_majority = |voters: &Nodes| voters.iter().filter(is_unheard).count() * 2 > voters.len();
    !absent.is_empty() && members.voters.iter().any(is_majority)
}

/// Whether the voters that are not `absent` can elect.
fn have_majority(members: &Members, absent: &Nodes) -> bool {
    let is_majority = |voters: &Nodes| voters.difference(absent).count() * 2 > voters.len();
    members.voters.iter().all(is_majority)
}

fn warn_of(members: &Members, absent: &Nodes) {
    let brokers: BTreeSet<_> = absent
        .iter()
        .map(|it| members.nodes[it].broker)
        .insert_all();
    for broker in brokers {
        tracing::warn!(
            "voter {broker} has not responded within `controller.quorum.restart.timeout.ms`, so \
             this node votes without having compared its metadata with that voter's"
        );
    }
}
