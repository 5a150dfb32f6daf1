//! The I/O of tiered storage: a leader's uploads, reads and deletions, and the controller's work on
//! whole logs. `corelog-remote` has the formats and rules, and the replica moves the local start.
//!
//! | type | one for each | holds |
//! |---|---|---|
//! | [`RemoteStore`] | node | the store's client, the upload slots, rate limits and troubles |
//! | [`ShardTiering`] | shard | downloaded pieces, proposals for the controller, metrics |
//! | `Leader` | led partition and epoch | the list of objects; a task that uploads and deletes |
//! | [`RemoteLogKeeper`] | active controller | new and dropped logs |
//! | [`SnapshotWriter`] | active controller | the last snapshot, which a restore needs |
//!
//! Invariants:
//! - An end is proposed only after its objects are put, and `topic.json` was read beside them.
//! - All calls to the store run in tasks of their own, except those of a search by timestamp.
//! - Without a tiered topic there is no thread, timer or buffer.

mod backups;
mod cache;
pub mod canary;
mod cut;
mod deleting;
mod downloads;
mod failure;
mod history;
mod keeper;
mod leader;
mod pace;
mod reading;
mod recorded_ends;
mod recording;
mod schedule;
mod shard;
mod slots;
mod store;
mod uploads;

pub use backups::SnapshotWriter;
pub use corelog_remote::{StoredGroup, StoredOffset};
pub use keeper::RemoteLogKeeper;
pub use shard::{Proposals, ShardTiering};
pub use store::{Limits, RemoteStore};
