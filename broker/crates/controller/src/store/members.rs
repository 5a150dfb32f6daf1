//! Who keeps a copy of the metadata, and who votes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use corelog_metadata::DirectoryId;
use corelog_protocol::BrokerId;
use serde::{Deserialize, Serialize};

/// Names one copy of the metadata. The log gives numbers out and never gives one twice: an empty disk
/// under an old number could vote twice in one term.
#[derive(
    Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct NodeNumber(pub u64);

impl NodeNumber {
    /// No node has it.
    pub(crate) const NONE: Self = Self(0);
    /// The founder's.
    pub(crate) const FIRST: Self = Self(1);

    pub(crate) fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl fmt::Display for NodeNumber {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

/// Whose copy a node is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Member {
    pub broker: BrokerId,
    pub directory: DirectoryId,
    /// It is a voter, or becomes one when it has caught up.
    pub wants_vote: bool,
}

/// The nodes at one point of the log.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Members {
    /// One set; during a change of voters the old and the new one, and each must have its majority.
    pub voters: Vec<BTreeSet<NodeNumber>>,
    /// Voters and learners.
    pub nodes: BTreeMap<NodeNumber, Member>,
    /// Above every number that was ever given.
    pub next_number: NodeNumber,
}

impl Members {
    /// A cluster of one.
    pub(crate) fn alone(node: NodeNumber, member: Member) -> Self {
        let member = Member {
            wants_vote: true,
            ..member
        };
        Self {
            voters: vec![BTreeSet::from([node])],
            nodes: BTreeMap::from([(node, member)]),
            next_number: node.next(),
        }
    }

    /// The one node that decides, if there is no other voter and no change under way.
    pub(crate) fn sole_voter(&self) -> Option<NodeNumber> {
        match &self.voters[..] {
            [voters] if voters.len() == 1 => voters.first().copied(),
            _ => None,
        }
    }
}
