//! The commit journal, a write-ahead log shared by a shard's partitions: its format, group commit,
//! and scanning for recovery.

mod body_checksum;
mod bypass;
mod cache_ring;
mod commit;
mod copy_builder;
mod disk_times;
mod extent_checksum;
mod files;
pub mod format;
mod forming;
mod gathering;
mod group;
mod invariants;
pub mod partial_blocks;
mod progress_file;
mod ring_growth;
pub mod ring_scan;
mod scan;
mod unflushed;

pub use cache_ring::CacheRing;
pub use commit::GroupCommitter;
pub use files::{CheckpointGuard, JournalFiles};
pub use group::{GroupBuilder, GroupMetadata};
pub use progress_file::ProgressFile;
pub use scan::{ScannedBody, ScannedGroup, ScannedJournal, scan_shard_journals};
