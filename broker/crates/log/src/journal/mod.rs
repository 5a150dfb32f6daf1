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
pub(crate) mod format;
mod forming;
mod gathering;
mod group;
mod invariants;
pub(crate) mod partial_blocks;
mod progress_file;
mod ring_growth;
pub(crate) mod ring_scan;
mod scan;
mod unflushed;

pub(crate) use cache_ring::CacheRing;
pub(crate) use commit::GroupCommitter;
pub(crate) use files::{CheckpointGuard, JournalFiles};
pub(crate) use group::{GroupBuilder, GroupMetadata};
pub use progress_file::ProgressFile;
pub(crate) use scan::ScannedJournal;
pub use scan::{ScannedBody, ScannedGroup, scan_shard_journals};
