//! Uses a cluster's object store as its backup: writes metadata snapshots, reads them back,
//! verifies logs and copies them. `corelog-remote` decides; this crate calls the store.
//!
//! It uses no clock, timer or thread, so a broker, a tool and the simulation all run the same code.
//!
//! Invariants:
//! - A restore never changes its source, and deletes nothing.
//! - Every step can be repeated after a failure.
//! - The source may be running: an object that is gone is looked for in a new listing.

mod cluster_store;
mod compacted;
mod copy;
mod download;
mod error;
mod owner;
mod read;
mod relisting;
mod replacements;
mod verify;
mod write;

pub use cluster_store::ClusterStore;
pub use compacted::{PartitionBackup, TopicBackup};
pub use copy::{LogCopy, Transfer};
pub use error::BackupError;
pub use read::Unreadable;
pub use verify::{Finding, Verified};
pub use write::{compacted_topic_of, settings_of, snapshot_of};

#[cfg(test)]
mod tests;
