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
mod applied;
mod calls;
pub mod canary;
mod catch_up;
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
#[doc(hidden)]
pub mod testing;
mod turn;
mod vouchers;
mod warnings;
pub mod witness;

pub use condition::{Condition, Stall};
pub use member::Controller;
pub use node::{EnterError, Node, Own};
pub use store::{Member, MetadataError, SNAPSHOT, SNAPSHOT_MAX_BYTES, SnapshotOwner, StoredCopy};

/// The simulations do little but allocate.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
