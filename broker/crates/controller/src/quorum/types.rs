//! openraft's type configuration, and conversions for the store's ids, votes and entries.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

use corelog_collections::InsertAll;
use corelog_protocol::BrokerId;
use openraft::entry::RaftPayload;
use openraft::vote::RaftLeaderId;
use openraft::{Membership, SnapshotMeta, StoredMembership};

use super::engine::RaftRuntime;
use super::machine::Machine;
use crate::store::{Entry, EntryId, EntryKind, Members, RaftNodeId, State, Vote};

openraft::declare_raft_types!(
    pub(super) Types:
        D = Payload,
        R = (),
        NodeId = RaftNodeId,
        Node = BrokerId,
        LeaderId = Candidate,
        Payload = Payload,
        AsyncRuntime = RaftRuntime,
);

pub(super) type Raft = openraft::Raft<Types, Machine>;
pub(super) type RaftId = openraft::LogId<Leader>;
pub(super) type RaftVote = openraft::Vote<Candidate>;
pub(super) type RaftEntry = openraft::Entry<Leader, Payload>;
pub(super) type RaftMembers = StoredMembership<Leader, RaftMembership>;
type RaftMembership = Membership<RaftNodeId, BrokerId>;
pub(super) type RaftSnapshot = openraft::Snapshot<Leader, RaftMembership, Rc<State>>;

/// Candidates of the same term are unordered, so a node votes once per term and a term has one
/// leader, as in the Raft paper. openraft's default allows several successive leaders in a term.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Candidate(Leader);

/// The elected leader of a term.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Leader {
    pub(super) term: u64,
    pub(super) node: RaftNodeId,
}

impl RaftLeaderId for Candidate {
    type Term = u64;
    type NodeId = RaftNodeId;
    type Committed = Leader;

    fn new(term: u64, node: RaftNodeId) -> Self {
        Self(Leader { term, node })
    }

    fn term(&self) -> u64 {
        self.0.term
    }

    fn node_id(&self) -> &RaftNodeId {
        &self.0.node
    }

    fn to_committed(&self) -> Leader {
        self.0
    }
}

impl PartialOrd for Candidate {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        match self.0.term.cmp(&other.0.term) {
            Ordering::Equal if self.0.node != other.0.node => None,
            order => Some(order),
        }
    }
}

impl PartialEq<Leader> for Candidate {
    fn eq(&self, _: &Leader) -> bool {
        false
    }
}

/// A leader orders after all candidates of its term.
impl PartialOrd<Leader> for Candidate {
    fn partial_cmp(&self, leader: &Leader) -> Option<Ordering> {
        Some(self.0.term.cmp(&leader.term).then(Ordering::Less))
    }
}

impl fmt::Display for Candidate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for Leader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "T{}-N{}", self.term, self.node)
    }
}

/// An entry's payload. openraft's membership is derived from the richer `Members`.
#[derive(Debug)]
pub(super) struct Payload(pub(super) EntryKind);

impl RaftPayload for Payload {
    type D = Self;
    type Membership = RaftMembership;

    fn blank() -> Self {
        Self(EntryKind::Blank)
    }

    fn with_normal(self, records: Self) -> Self {
        records
    }

    fn with_membership(self, membership: RaftMembership) -> Self {
        let own = self.get_membership();
        assert_eq!(
            own,
            Some(membership),
            "openraft does not change the membership"
        );
        self
    }

    fn get_membership(&self) -> Option<RaftMembership> {
        match &self.0 {
            EntryKind::Members(members) => Some(membership(members)),
            EntryKind::Records { .. } | EntryKind::Blank => None,
        }
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.0 {
            EntryKind::Records { .. } => "records",
            EntryKind::Blank => "blank",
            EntryKind::Members(_) => "members",
        })
    }
}

pub(super) fn membership(members: &Members) -> RaftMembership {
    if members.nodes.is_empty() {
        return Membership::default();
    }
    let nodes = members.nodes.iter().map(|(node, it)| (*node, it.broker));
    Membership::new(members.voters.clone(), nodes.insert_all::<BTreeMap<_, _>>())
        .expect("members are checked where they are read or received")
}

pub(super) fn stored_members(state: &State) -> RaftMembers {
    RaftMembers::new(state.members_id.map(Into::into), membership(&state.members))
}

pub(super) fn snapshot(state: Rc<State>) -> RaftSnapshot {
    RaftSnapshot {
        meta: SnapshotMeta {
            last_log_id: state.id.map(Into::into),
            last_membership: stored_members(&state),
        },
        snapshot: state,
    }
}

impl From<EntryId> for RaftId {
    fn from(id: EntryId) -> Self {
        let (term, node) = (id.term, id.leader);
        Self::new(Leader { term, node }, id.index)
    }
}

impl From<RaftId> for EntryId {
    fn from(id: RaftId) -> Self {
        Self {
            term: id.leader_id.term,
            leader: id.leader_id.node,
            index: id.index,
        }
    }
}

impl From<Vote> for RaftVote {
    fn from(vote: Vote) -> Self {
        Self {
            leader_id: Candidate::new(vote.term, vote.node),
            committed: vote.is_committed,
        }
    }
}

impl From<RaftVote> for Vote {
    fn from(vote: RaftVote) -> Self {
        Self {
            term: vote.leader_id.0.term,
            node: vote.leader_id.0.node,
            is_committed: vote.committed,
        }
    }
}

impl From<Entry> for RaftEntry {
    fn from(entry: Entry) -> Self {
        Self {
            log_id: entry.id.into(),
            payload: Payload(entry.kind),
        }
    }
}

impl From<RaftEntry> for Entry {
    fn from(entry: RaftEntry) -> Self {
        Self {
            id: entry.log_id.into(),
            kind: entry.payload.0,
        }
    }
}
