//! The classic group protocol: JoinGroup, SyncGroup, Heartbeat and LeaveGroup, as in Kafka 4. The
//! group leader computes the assignment and the coordinator distributes it.
//!
//! A `ClassicGroup` lives on the shard that owns its partition of `__consumer_offsets`. It does
//! no I/O and reads no clock. Each request yields an `Outcome`: records to append, and responses
//! to send once they are durable. A request that waits for other members is parked under its
//! [`Token`], and a later call completes it exactly once.
//!
//! A rebalance:
//!
//! 1. *PreparingRebalance*: every member sends JoinGroup and waits. When all have joined or the
//!    rebalance timeout expires, the generation is incremented and all get their responses.
//! 2. *CompletingRebalance*: the leader has all subscriptions. Every member sends SyncGroup and
//!    waits for the leader's, which carries the assignments.
//! 3. The assignments are recorded and returned. The group is *Stable* until a member joins,
//!    leaves, changes its subscription or times out.
//!
//! Invariants:
//! * The durable state matches the log: new and replayed records both go through
//!   `ClassicGroup::apply`. Everything else (parked requests, deadlines, a generation without
//!   assignments) may be lost, in which case the members rejoin.
//! * A generation's assignments come from a single SyncGroup, sent by its leader.
//! * A member without a session deadline has a parked request, whose response sets one.
//!
//! Subscriptions and assignments are opaque here, and committed offsets are kept elsewhere.

mod budget;
mod canary;
mod commits;
mod config;
mod describe;
mod error;
mod group;
mod heartbeat;
mod join;
mod leave;
mod member;
mod migration;
mod rebalance;
mod record;
mod reply;
mod request;
mod sync;
#[cfg(test)]
mod tests;

pub(in crate::group) use budget::charged;
pub use commits::CONSUMER;
pub(crate) use commits::{CommitIdentity, OffsetExpiry};
pub use config::ClassicConfig;
pub use describe::{GroupDescription, GroupState, MemberDescription};
pub(crate) use error::ClassicError;
pub(crate) use group::ClassicGroup;
pub(in crate::group) use member::{copied, metadata_bytes, shared_names};
pub(crate) use migration::{MigratingMember, MigratingMembers};
pub(crate) use record::{GroupMetadata, GroupRecord, MemberMetadata};
pub use reply::{Joined, Left, Synced};
pub(crate) use reply::{Outcome, Reply};
pub(crate) use request::RequestContext;
pub use request::{
    Assignment, HeartbeatRequest, JoinRequest, LeaveRequest, LeavingMember, Protocol, SyncRequest,
    Token,
};
