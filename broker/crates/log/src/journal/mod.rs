//! The commit journal, a write-ahead log shared by a shard's partitions: its format, group commit,
//! and scanning for recovery.

mod append_throttle;
mod bypass;
mod commit;
mod disk_times;
mod extent_checksum;
mod files;
pub(crate) mod format;
mod forming;
mod group;
mod page_cache_copies;
pub(crate) mod partial_blocks;
mod progress_file;
mod scan;
mod unflushed;

pub(crate) use commit::GroupCommitter;
pub(crate) use files::JournalFiles;
pub(crate) use group::{GroupBuilder, GroupMetadata};
pub(crate) use progress_file::ProgressFile;
pub(crate) use scan::{ScannedBody, ScannedGroup, ScannedJournal, scan_shard_journals};
