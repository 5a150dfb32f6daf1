//! The one writer of the metadata: decides what a command changes, has the quorum commit it, publishes the image.
//!
//! All of it lives on the metadata thread of every node; the node that leads the quorum is the *active* controller.
//!
//! - Pure: `decide` (what a command changes), `sessions` (who lives), `forming` (from empty folders to a cluster).
//! - `store` is one member's log on its disk, and `quorum` keeps those of all members equal.
//! - `node` makes this process a member. Then `member` carries what is asked here to the active controller, which
//!   is `active` and decides in `turn`s; `heartbeats` tell it who is there, and their answers are the
//!   `vouchers` by which leaders are certain. `catch_up` is a node's part at its start, `leaving` a broker's before
//!   its stop.
//!
//! A command is answered when every shard of the broker that was asked has applied the image that holds it: a
//! client that created a topic may produce to it at once, on any core.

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
