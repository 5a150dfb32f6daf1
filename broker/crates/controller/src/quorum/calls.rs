//! What the members of the quorum say to each other. These types are the protocol, so none is openraft's:
//! brokers of neighbouring versions must understand each other whatever Raft they are built on.

use bytes::Bytes;
use corelog_peer::Call;
use serde::{Deserialize, Serialize};

use crate::store::{Entry, EntryId, NodeNumber, Vote};

/// A snapshot travels in pieces of this size. A call with entries has as much, or one larger entry.
pub(super) const PIECE_BYTES: usize = 1 << 20;

pub(super) type Answer<T> = Result<T, Refusal>;

/// A broker id outlives a disk and a cluster, so each call says which node it is meant for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Envelope {
    pub(super) cluster_id: String,
    pub(super) from: NodeNumber,
    pub(super) to: NodeNumber,
}

/// Why a call was not looked at. It has changed nothing.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub(super) enum Refusal {
    #[error("it belongs to cluster `{0}`")]
    OtherCluster(String),
    #[error("it has another data folder now, as node {0}")]
    OtherNode(NodeNumber),
    #[error("it knows the caller as removed from the quorum")]
    Removed,
    #[error("it cannot use what was sent: {0}")]
    Malformed(String),
    #[error("it has stopped, or waits for the other voters after its start")]
    Stopped,
}

/// From the leader. Without entries it is a heartbeat, or tells of a commit.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Append {
    pub(super) envelope: Envelope,
    pub(super) vote: Vote,
    pub(super) after: Option<EntryId>,
    pub(super) entries: Vec<Entry>,
    pub(super) committed: Option<EntryId>,
}

#[derive(PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Appended {
    Flushed,
    /// The log does not hold the entry that these were to follow.
    Conflict,
    HigherVote(Vote),
}

impl Call for Append {
    const KIND: u16 = 1;
    type Answer = Answer<Appended>;
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct AskVote {
    pub(super) envelope: Envelope,
    pub(super) vote: Vote,
    pub(super) last: Option<EntryId>,
    /// A pre-vote: it asks whether the vote would be granted, and changes nothing.
    pub(super) is_trial: bool,
    /// The leader has asked the candidate to take over.
    pub(super) is_hand_over: bool,
}

#[derive(PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Voted {
    pub(super) vote: Vote,
    pub(super) is_granted: bool,
    pub(super) last: Option<EntryId>,
}

impl Call for AskVote {
    const KIND: u16 = 2;
    type Answer = Answer<Voted>;
}

/// Pieces are sent one after the other. The last is answered with the receiver's vote, once the snapshot is
/// on its disk.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SnapshotPiece {
    pub(super) envelope: Envelope,
    pub(super) vote: Vote,
    /// CRC-32C of the whole snapshot.
    pub(super) checksum: u32,
    pub(super) length: u64,
    pub(super) position: u64,
    pub(super) bytes: Bytes,
}

impl Call for SnapshotPiece {
    const KIND: u16 = 3;
    type Answer = Answer<Option<Vote>>;
}

/// From the leader to all voters: `successor` asks for their votes as soon as it has `last`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct HandOver {
    pub(super) envelope: Envelope,
    pub(super) vote: Vote,
    pub(super) successor: NodeNumber,
    pub(super) last: Option<EntryId>,
}

impl Call for HandOver {
    const KIND: u16 = 4;
    type Answer = Answer<()>;
}
