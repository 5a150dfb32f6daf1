//! The types of the quorum's interface to the controller: roles, errors and status.

use corelog_protocol::BrokerId;
use corelog_runtime::Instant;

use crate::store::{EntryId, Member, MetadataError, RaftNodeId};

/// This node's Raft role.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Role {
    /// Elected, has applied all entries of earlier terms, and is in contact with a majority. A
    /// leader that loses contact for a while may resume in the same term.
    Leader { term: u64 },
    /// Holds the current leader, if known. Never this broker.
    Follower(Option<BrokerId>),
}

/// Why records were not committed, as far as this node knows.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ProposeError {
    /// Nothing was appended.
    #[error("this node is not the active controller")]
    NotLeader,
    /// The records were appended. The next leader may commit or truncate them.
    #[error(
        "the controller lost its majority or its disk before the change was committed: it may still take effect"
    )]
    Unknown,
    /// The records do not apply to the image, or the disk is full or has failed.
    #[error(transparent)]
    Storage(#[from] MetadataError),
}

/// Why a membership change failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MembersError {
    #[error(transparent)]
    Propose(#[from] ProposeError),
    #[error(
        "broker {0} is no member of the quorum: start it with this cluster's `cluster.nodes` first"
    )]
    NoMember(BrokerId),
    /// The message names the cause and the remedy.
    #[error("{0}")]
    Refused(String),
}

/// The quorum as this node sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct QuorumStatus {
    pub(crate) term: u64,
    pub(crate) leader: Option<BrokerId>,
    /// The last entry of this node's published image.
    pub(crate) committed: Option<EntryId>,
    /// Sorted by node number.
    pub(crate) members: Vec<MemberState>,
}

/// One member's status. Only the leader knows the progress of other members.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct MemberState {
    pub(crate) number: RaftNodeId,
    pub(crate) member: Member,
    pub(crate) is_voter: bool,
    /// The index of its last fsynced entry.
    pub(crate) reached: Option<u64>,
    /// The send time of the last request that it acknowledged.
    pub(crate) last_heard: Option<Instant>,
}
