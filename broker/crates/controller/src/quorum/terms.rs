//! What the quorum and the controller say to each other.

use corelog_protocol::BrokerId;
use corelog_runtime::Instant;

use crate::store::{EntryId, Member, MetadataError, NodeNumber};

/// What this node is in the quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Role {
    /// It was elected, has applied every entry of earlier terms, and hears a majority. One that hears
    /// none for a while may lead again in the same term.
    Leads { term: u64 },
    /// The broker that it takes for the leader, if it knows of one. Never this one.
    Follows(Option<BrokerId>),
}

/// Why records were not committed, as far as this node knows.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ProposeError {
    /// Nothing was appended.
    #[error("this node is not the active controller")]
    NotLeader,
    /// The records are in the log. The next leader may commit them, or void them.
    #[error(
        "the controller lost its majority or its disk before the change was committed: it may still take effect"
    )]
    Unknown,
    /// They do not apply to the image, the disk is full, or it has failed.
    #[error(transparent)]
    Storage(#[from] MetadataError),
}

/// Why the members did not change.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MembersError {
    #[error(transparent)]
    Propose(#[from] ProposeError),
    #[error(
        "broker {0} is no member of the quorum: start it with this cluster's `cluster.nodes` first"
    )]
    NoMember(BrokerId),
    /// The words name the cause and the remedy.
    #[error("{0}")]
    Refused(String),
}

/// The quorum as this node sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Description {
    pub(crate) term: u64,
    pub(crate) leader: Option<BrokerId>,
    /// The last entry of the image that this node shows.
    pub(crate) committed: Option<EntryId>,
    /// In the order of their numbers.
    pub(crate) members: Vec<MemberState>,
}

/// One member. Of others than itself, only the leader knows more than who they are.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct MemberState {
    pub(crate) number: NodeNumber,
    pub(crate) member: Member,
    pub(crate) is_voter: bool,
    /// The index of the last entry that it has flushed.
    pub(crate) reached: Option<u64>,
    /// When the last call was sent that it has answered.
    pub(crate) last_heard: Option<Instant>,
}
