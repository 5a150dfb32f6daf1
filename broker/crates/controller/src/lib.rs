//! The controller, the only writer of cluster metadata. It turns commands into records, commits
//! them through the Raft quorum, and publishes the resulting image.
//!
//! It runs on every node's metadata thread. The quorum's leader is the *active* controller.
//!
//! | module | purpose |
//! |---|---|
//! | `decide` | the records that a command produces; no I/O |
//! | `sessions` | broker liveness; no I/O |
//! | `bootstrap` | whether an empty node creates or joins a cluster; no I/O |
//! | `store`, `quorum` | the metadata log on disk, and its replication |
//! | `node`, `catch_up` | startup: joining the quorum and catching up |
//! | `member` | the handle that forwards requests to the active controller |
//! | `active`, `batch` | the active controller's request handlers and event loop |
//! | `heartbeats`, `confirmations` | heartbeats, and the responses that renew leader leases |
//! | `shutdown` | controlled shutdown |
//!
//! A command completes only after every shard of the receiving broker has applied it, so a client
//! that created a topic can produce to it at once, on any shard.

mod active;
#[cfg(test)]
pub(crate) mod alone;
mod applied;
mod calls;
pub(crate) mod canary;
mod catch_up;
mod cluster;
mod command;
mod condition;
mod decide;
mod forming;
mod heartbeats;
mod leaving;
mod member;
mod node;
mod quorum;
mod sessions;
mod standing;
mod store;
mod tally;
mod topic_name;
mod turn;
mod vouchers;
mod warnings;

pub(crate) use cluster::{ClusterView, ControllerError, MemberView, VoterChange};
pub(crate) use command::{
    AlterSettings, AlterTopic, Command, ConfigChange, CreatedTopic, DeletedTopic, Drain, Drained,
    Elected, Election, InSyncProposal, LogOfReplica, MorePartitions, NamedPartition, NewTopic,
    Outcome, ProducerIdBlock, Reassignment, SeenPartition, TopicError, TopicSelector,
};
pub(crate) use condition::{Condition, Stall};
pub(crate) use member::Controller;
pub(crate) use node::{EnterError, Node, Own};
pub(crate) use store::{
    Member, MetadataError, SNAPSHOT, SNAPSHOT_MAX_BYTES, SnapshotOwner, StoredCopy,
};
pub(crate) use topic_name::check_name;
