//! What the metadata threads of a cluster say to each other, beside the quorum's own calls.

use corelog_config::{ClusterNodes, ListenAddress};
use corelog_metadata::cluster::{ClusterView, ControllerError, VoterChange};
use corelog_metadata::command::{Command, Outcome};
use corelog_metadata::{BrokerRegistration, DirectoryId, FeatureLevels, Incarnation, LastRun};
use corelog_peer::{Call, IDENTIFY};
use corelog_protocol::BrokerId;
use serde::{Deserialize, Serialize};

use super::store::{Member, NodeNumber};

/// Who is there? Any node answers, also one that belongs to no cluster yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Identify {}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct Identity {
    pub broker: BrokerId,
    pub directory: DirectoryId,
    pub incarnation: Incarnation,
    /// By its `process.roles`.
    pub may_vote: bool,
    /// Its `cluster.nodes`.
    pub nodes: ClusterNodes,
    /// `None`: its folder is empty.
    pub cluster: Option<Belonging>,
    #[serde(default)]
    pub features: FeatureLevels,
}

/// What a node knows of its cluster.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct Belonging {
    pub id: String,
    pub members: usize,
    /// How often it was recovered without a quorum.
    pub recoveries: u64,
    /// Who the controller is and where, if it knows of one.
    pub controller: Option<(BrokerId, ListenAddress)>,
    /// The index of the last entry that it knows to be committed.
    #[serde(default)]
    pub committed: u64,
}

/// To the controller: a node with an empty folder wants to be a member.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Join {
    pub cluster_id: String,
    pub member: Member,
    /// Of its data folder. The member has another one if that was a member's before.
    pub folder: DirectoryId,
    pub address: ListenAddress,
    #[serde(default)]
    pub features: FeatureLevels,
}

/// To the controller: a broker has started, and has replayed its journals.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Register {
    pub node: NodeNumber,
    pub registration: BrokerRegistration,
    /// The start that is registered under its id, as far as it knows. The call of a start that has died may arrive
    /// after that of the next one, and is known by this.
    pub replaces: Option<Incarnation>,
    #[serde(default)]
    pub last_run: Option<LastRun>,
}

/// To every voter, so that the next controller knows who lives when it takes over.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct Heartbeat {
    pub broker: BrokerId,
    pub node: NodeNumber,
    pub incarnation: Incarnation,
    pub address: ListenAddress,
    pub version: String,
    #[serde(default)]
    pub features: FeatureLevels,
    /// The metadata offset that all its shards have applied.
    pub applied: i64,
    /// Nothing is left on its disk of the topics deleted at or below this offset.
    pub deletions_finished: Option<i64>,
    /// Why it does not vouch for its shards.
    pub trouble: Option<String>,
    /// Why it should lead only what no other broker can.
    #[serde(default)]
    pub degradation: Option<String>,
}

/// What the controller, and no other voter, answers to a heartbeat.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Heard {
    pub is_member: bool,
    /// Of the controller's image.
    pub offset: i64,
    /// A later node stands for the sender's broker. This is the data folder that is registered, or the unknown one.
    #[serde(default)]
    pub replaced_in: Option<DirectoryId>,
}

/// A heartbeat in a cluster whose partitions may have several replicas.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct AskingHeartbeat {
    pub beat: Heartbeat,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Voucher {
    pub heard: Option<Heard>,
    /// Who answers.
    pub node: NodeNumber,
    /// Of the last entry that it holds, committed or not.
    pub last_index: u64,
}

/// To the controller: a command that any broker was given.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Execute {
    pub command: Command,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Executed {
    pub outcome: Outcome,
    /// Of an image that holds the effect.
    pub offset: i64,
}

/// To the controller, who alone knows how far the members are.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ViewCluster {}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct ChangeVoters(pub VoterChange);

macro_rules! calls {
    ($($call:ty = $kind:tt => $answer:ty,)+) => {
        $(impl Call for $call {
            const KIND: u16 = $kind;
            type Answer = $answer;
        })+
    };
}

calls! {
    Identify = IDENTIFY => Identity,
    Join = 21 => Result<NodeNumber, ControllerError>,
    Register = 22 => Result<(), ControllerError>,
    Heartbeat = 23 => Option<Heard>,
    Execute = 24 => Result<Executed, ControllerError>,
    ViewCluster = 25 => ClusterView,
    ChangeVoters = 26 => Result<(), ControllerError>,
    AskingHeartbeat = 30 => Voucher,
}
