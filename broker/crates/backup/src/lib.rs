//! A cluster's store as its backup: writes snapshots, reads them back, verifies logs and copies
//! them. `corelog-remote` decides; this crate calls the store.
//!
//! It uses no clock, timer or thread, so a broker, a tool and the simulation all run the same code.
//!
//! Invariants:
//! - A restore never changes its source, and deletes nothing.
//! - Every step can be repeated after a failure.

mod cluster_store;
mod copy;
mod download;
mod error;
mod read;
mod verify;
mod write;

pub use cluster_store::ClusterStore;
pub use copy::{LogCopy, Transfer};
pub use error::BackupError;
pub use read::Unreadable;
pub use verify::{Finding, Verified};
pub use write::snapshot_of;

#[cfg(test)]
mod tests;
