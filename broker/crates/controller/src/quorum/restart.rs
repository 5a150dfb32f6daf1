//! What a voter does after a start, because its disk may have gone back to an earlier state.
//!
//! Raft counts on every voter to remember its votes and the entries that it has acknowledged. A folder that was restored,
//! or whose last write is damaged, does not, and nothing in it says so. But every majority that this voter was a part of
//! has other members. So it asks them for their terms and the ends of their logs, with a pre-vote that cannot be granted.
//!
//! Invariant: until they have answered, it acknowledges no entry and takes no part in elections. Then it votes in none of
//! the terms that they knew, and only for a log that reaches as far as theirs. Absent voters are waited for
//! `controller.quorum.restart.timeout.ms`: two of three must still be able to elect.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_peer::{Peers, Seat};
use corelog_protocol::BrokerId;
use corelog_runtime::Instant;
use futures_util::future::{Either, join_all, select};
use openraft::raft::VoteRequest;

use super::calls::{AskVote, Envelope, Refusal, Voted};
use super::members::{self, Nodes};
use super::node::{HEARTBEAT, LEASE, Node};
use crate::canary::{Canary, is_planted};
use crate::store::{EntryId, Members, NodeNumber, Vote};

/// Before the voters that have not answered are asked again.
const PAUSE: Duration = Duration::from_millis(50);

type Answers = BTreeMap<NodeNumber, Voted>;

/// How far this node has come with finding out what it may have forgotten.
pub(super) struct Restart {
    phase: Cell<Phase>,
    timeout: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Asking,
    /// Another voter holds this entry, which may have been committed with this node's help.
    Behind(EntryId),
    Over,
}

impl Restart {
    /// With a `timeout` of zero nobody is asked.
    pub(super) fn new(timeout: Duration) -> Self {
        let phase = match timeout.is_zero() || is_planted(Canary::RestartedVoterTrusted) {
            true => Phase::Over,
            false => Phase::Asking,
        };
        let phase = Cell::new(phase);
        Self { phase, timeout }
    }

    /// Whether this node may help to elect a candidate, itself included, whose log ends there.
    pub(super) fn may_elect(&self, last: Option<EntryId>) -> bool {
        match self.phase.get() {
            Phase::Asking => false,
            Phase::Behind(furthest) => last >= Some(furthest),
            Phase::Over => true,
        }
    }

    /// The highest index that this node may have acknowledged without holding it now.
    pub(super) fn forgotten_index(&self) -> u64 {
        match self.phase.get() {
            Phase::Asking => u64::MAX,
            Phase::Behind(furthest) => furthest.index,
            Phase::Over => 0,
        }
    }
}

/// Takes the node through the phases.
pub(super) async fn run(node: Rc<Node>, peers: Rc<Peers>) {
    let restart = &node.restart;
    if restart.phase.get() == Phase::Over {
        return;
    }
    if let Some(answers) = node.ask_voters(&peers).await {
        let caught_up = node.catch_up_with(&peers, answers);
        if corelog_runtime::timeout(restart.timeout, caught_up)
            .await
            .is_err()
        {
            tracing::warn!(
                "another voter had more of the metadata at this start, and no controller has sent it within \
                 `controller.quorum.restart.timeout.ms`: this node votes by what it has"
            );
        }
    }
    restart.phase.set(Phase::Over);
    node.stirred.notify_waiters();
}

impl Node {
    /// Whether a leader's call may be taken. The caller may have been deposed with a vote that this node has forgotten.
    pub(super) async fn may_follow(&self) -> bool {
        let may = || !self.awaits_voters();
        let allowed = self.until(|| may().then_some(()));
        may() || corelog_runtime::timeout(HEARTBEAT, allowed).await.is_ok()
    }

    /// This node is a voter that has started, and too few of the others have answered it.
    pub(super) fn awaits_voters(&self) -> bool {
        self.restart.phase.get() == Phase::Asking
            && members::is_voter(&self.newest_members(), self.number)
    }

    /// Returns when this node's log reaches as far as those of the voters that have answered.
    ///
    /// Those that are ahead are asked again, since the disk that goes back may be theirs. Else this node would wait for an
    /// entry that nobody has, and others could time out and elect without what this one holds.
    async fn catch_up_with(&self, peers: &Peers, mut answers: Answers) {
        while let Some(end) = furthest(&answers).filter(|end| Some(*end) > self.last()) {
            if self.restart.phase.replace(Phase::Behind(end)) != Phase::Behind(end) {
                self.stirred.notify_waiters();
            }
            let ahead = answers.iter().filter(|(_, it)| it.last == Some(end));
            let ahead: Nodes = ahead.map(|(voter, _)| *voter).collect();
            let asked = async {
                corelog_runtime::sleep(HEARTBEAT).await;
                self.ask_each(peers, &self.newest_members(), ahead).await
            };
            let caught_up = self.until(|| (self.last() >= Some(end)).then_some(()));
            if let Either::Right((newer, _)) = select(pin!(caught_up), pin!(asked)).await {
                // What they have appended since was not committed with a promise that this node has forgotten.
                answers.extend(newer.into_iter().filter(|(_, it)| it.last < Some(end)));
            }
        }
    }

    /// What the other voters hold; `None` if too few have answered in time.
    ///
    /// A learner asks nobody and elects nobody: it may have been a voter in entries that it has forgotten.
    async fn ask_voters(&self, peers: &Peers) -> Option<Answers> {
        let mut answers = Answers::new();
        let mut waits_since: Option<Instant> = None;
        loop {
            let members = self.newest_members();
            let is_voter = members::is_voter(&members, self.number);
            let absent = |answers: &BTreeMap<_, _>| -> Nodes {
                let voters = members.voters.iter().flatten().copied();
                let others = voters.filter(|it| is_voter && *it != self.number);
                others.filter(|it| !answers.contains_key(it)).collect()
            };
            answers.extend(self.ask_each(peers, &members, absent(&answers)).await);
            let absent = absent(&answers);
            let furthest = furthest(&answers);
            let term = answers.values().map(|it| it.vote.term).max();
            let has_term = self.abstain_through(term.unwrap_or(0), furthest).await;
            if is_voter && has_term && !could_decide(&members, &absent, self.number) {
                return Some(answers);
            }
            // While too few voters run to elect anybody, nobody waits for this one.
            if !is_voter || have_majority(&members, &absent) {
                waits_since.get_or_insert_with(corelog_runtime::now);
            }
            if waits_since.is_some_and(|it| it.elapsed() >= self.restart.timeout) {
                warn_of(&members, &absent);
                return None;
            }
            corelog_runtime::sleep(PAUSE).await;
        }
    }

    async fn ask_each(&self, peers: &Peers, members: &Members, voters: Nodes) -> Answers {
        let asked = voters.into_iter().map(async |voter| {
            let broker = members.nodes.get(&voter)?.broker;
            Some((voter, self.ask_voter(peers, broker, voter).await?))
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// If the broker has another copy of the metadata by now, or none, that is the answer.
    async fn ask_voter(&self, peers: &Peers, broker: BrokerId, voter: NodeNumber) -> Option<Voted> {
        let ask = async |to| {
            let call = AskVote {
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
                is_trial: true,
                is_hand_over: false,
            };
            peers.call(broker, Seat::Metadata, &call, LEASE).await.ok()
        };
        match ask(voter).await? {
            Err(Refusal::OtherNode(NodeNumber::NONE)) => Some(Voted {
                vote: Vote::for_nobody(0),
                is_granted: false,
                last: None,
            }),
            Err(Refusal::OtherNode(other)) => ask(other).await?.ok(),
            answer => answer.ok(),
        }
    }

    /// Votes for nobody in `term`, unless the disk holds a vote of that term or a later one. False if that is refused.
    async fn abstain_through(&self, term: u64, furthest: Option<EntryId>) -> bool {
        if self.log.vote().term >= term {
            return true;
        }
        let request = VoteRequest {
            vote: Vote::for_nobody(term).into(),
            last_log_id: self.last().max(furthest).map(Into::into),
            leadership_transfer: true,
        };
        let voted = self.raft.vote(request).await;
        voted.is_ok_and(|it| Vote::from(it.vote).term >= term)
    }
}

/// The end of the longest log.
fn furthest(answers: &Answers) -> Option<EntryId> {
    answers.values().filter_map(|it| it.last).max()
}

/// Whether `own` and the `absent` voters could have elected or committed without any voter that has answered.
fn could_decide(members: &Members, absent: &Nodes, own: NodeNumber) -> bool {
    let is_unheard = |it: &&NodeNumber| **it == own || absent.contains(it);
    let is_majority = |voters: &Nodes| voters.iter().filter(is_unheard).count() * 2 > voters.len();
    !absent.is_empty() && members.voters.iter().any(is_majority)
}

/// Whether the voters that are not `absent` can elect.
fn have_majority(members: &Members, absent: &Nodes) -> bool {
    let is_majority = |voters: &Nodes| voters.difference(absent).count() * 2 > voters.len();
    members.voters.iter().all(is_majority)
}

fn warn_of(members: &Members, absent: &Nodes) {
    let brokers: BTreeSet<_> = absent.iter().map(|it| members.nodes[it].broker).collect();
    for broker in brokers {
        tracing::warn!(
            "voter {broker} has not answered within `controller.quorum.restart.timeout.ms`, so this node votes \
             without having compared its metadata with that one's"
        );
    }
}
