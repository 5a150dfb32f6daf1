//! The requests of a share group's members (KIP-932), in the form that both protocols translate to.
//!
//! This module checks rights, quotas and session epochs. Locks and deliveries are in
//! [`corelog_shard::share`].

mod heartbeat;
mod request;
mod response;
mod serve;
mod sessions;

pub(crate) use heartbeat::heartbeat;
pub(crate) use request::{NamedPartition, SessionChange, ShareRequest, invalid};
pub(crate) use response::{PartitionResult, Served, code_and_message};
pub(crate) use serve::Member;
pub use sessions::ShareSessions;
pub(crate) use sessions::{
    CLOSING_EPOCH, OPENING_EPOCH, OwnedSessions, SessionKey, SessionNode, SessionSlot,
};
