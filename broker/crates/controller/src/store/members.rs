//! Quorum membership: voters and learners.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::RangeFrom;

use corelog_collections::InsertAll;
use corelog_metadata::DirectoryId;
use corelog_protocol::BrokerId;
use corelog_types::impl_field;
use serde::{Deserialize, Serialize};

/// The Raft node id, which identifies one copy of the metadata. Assigned through the log and never
/// reused: an empty disk under an old number could vote twice in a term.
#[derive(
    Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct RaftNodeId(pub u64);

impl_field!(RaftNodeId(_));

impl RaftNodeId {
    /// Never assigned.
    pub(crate) const NONE: Self = Self(0);
    /// The node that bootstrapped the cluster.
    pub(crate) const FIRST: Self = Self(1);

    pub(crate) fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl fmt::Display for RaftNodeId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

/// The broker and data directory behind a node number.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Member {
    pub broker: BrokerId,
    pub directory: DirectoryId,
    /// It is a voter, or becomes one when it has caught up.
    pub wants_vote: bool,
}

impl_field!(Member: broker, directory, wants_vote);

/// The bytes that a member's id has in common with the id of its data directory.
const SHARED_BYTES: RangeFrom<usize> = 8..;

impl Member {
    /// A new id under which the same data directory joins again. It keeps half of the directory's
    /// id, by which the controller tells this node from a replacement disk.
    pub(crate) fn draw_id_to_rejoin(self) -> DirectoryId {
        let mut id = *DirectoryId::draw().as_bytes();
        id[SHARED_BYTES].copy_from_slice(&self.directory.as_bytes()[SHARED_BYTES]);
        DirectoryId::from_bytes(id)
    }

    /// Whether this member has joined, or joined again, from the data directory `folder`.
    pub(crate) fn is_in(self, folder: DirectoryId) -> bool {
        self.directory.as_bytes()[SHARED_BYTES] == folder.as_bytes()[SHARED_BYTES]
    }
}

/// The membership at one log index.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Members {
    /// One set, or the old and the new set during joint consensus.
    pub voters: Vec<BTreeSet<RaftNodeId>>,
    /// Voters and learners.
    pub nodes: BTreeMap<RaftNodeId, Member>,
    /// Greater than every number assigned so far.
    pub next_number: RaftNodeId,
}

impl_field!(Members: next_number, voters, nodes);

impl Members {
    /// A cluster of one.
    pub(crate) fn alone(node: RaftNodeId, member: Member) -> Self {
        let member = Member {
            wants_vote: true,
            ..member
        };
        Self {
            voters: vec![[node].into_iter().insert_all()],
            nodes: [(node, member)].into_iter().insert_all(),
            next_number: node.next(),
        }
    }

    /// The only voter, if there is exactly one and no change is in progress.
    pub(crate) fn sole_voter(&self) -> Option<RaftNodeId> {
        match &self.voters[..] {
            [voters] if voters.len() == 1 => voters.first().copied(),
            _ => None,
        }
    }
}
