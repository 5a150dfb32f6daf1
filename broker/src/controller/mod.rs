//! The one writer of the metadata: decides what a command changes, makes it durable, publishes the
//! image.
//!
//! `decide` is a pure state machine, `MetadataStore` its log and snapshot on disk, and
//! `ControllerHandle` the task that joins them. All of it lives on shard 0. A command is answered
//! when every shard has applied the image that holds it: a client that created a topic may produce
//! to it at once, on any core.

mod applied;
pub(crate) mod canary;
mod cluster;
mod command;
mod decide;
mod handle;
mod quorum;
mod store;
mod topic_name;

pub(crate) use cluster::{ClusterView, ControllerError, MemberView, VoterChange};
pub(crate) use command::{
    AlterSettings, AlterTopic, Command, ConfigChange, CreatedTopic, DeletedTopic, MorePartitions,
    NewTopic, Outcome, ProducerIdBlock, TopicError, TopicSelector,
};
pub(crate) use decide::Rules;
pub(crate) use handle::{ControllerHandle, create_topics_at_start};
pub(crate) use store::old::{BrokerStart, MetadataStore};
pub(crate) use store::{Member, MetadataError, StoredCopy};
pub(crate) use topic_name::check_name;
