//! The requests of a share group's members (KIP-932): heartbeats, fetches and acknowledgements.
//!
//! This module checks rights, quotas and session epochs. Locks and deliveries are in
//! [`corelog_shard::share`].

mod heartbeat;
mod reply;
mod request;
mod serve;
mod sessions;

pub(super) use heartbeat::handle as heartbeat;
pub(super) use reply::ShareReply;
pub(super) use serve::handle as fetch_or_acknowledge;
pub use sessions::ShareSessions;
pub(super) use sessions::{OwnedSessions, SessionSlot};
