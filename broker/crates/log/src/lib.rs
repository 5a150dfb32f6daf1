//! A shard's storage engine: its partitions' logs and the commit journal that they share.
//!
//! An append is copied once into its partition's in-memory tail (`partition`), joins the next group
//! of the commit journal (`journal`), and is later written out to its segment in large aligned
//! writes. One fsync makes a group durable, however many partitions it spans. Large appends bypass
//! the journal: their whole blocks go directly to the segment, and the journal records only the
//! extent. With a `durability` below `sync`, appends wait up to a second so that small ones can
//! bypass too; at `written` they are acknowledged from a ring in the page cache meanwhile. A
//! checkpoint fsyncs the segments and recycles the journal (`checkpoint`). Startup replays what no
//! checkpoint covers (`recovery`).
//!
//! This crate starts, checkpoints, scrubs and recovers the logs, and re-exports what the broker needs
//! of four crates that hold the data path:
//!
//! | crate | contents |
//! |---|---|
//! | `corelog-log-journal` | the journal's format, group commit and scan |
//! | `corelog-log-reading` | reads of segment files, with read-ahead |
//! | `corelog-log-core` | `PartitionLog`: tail, segments, truncation and compaction |
//! | `corelog-log-scheduler` | the disk scheduler |
//!
//! The modules are layers. Each uses only those to its right:
//!
//! ```text
//! released → replica_quarantine, quarantine, shard_log, opening → recovery → scrub → checkpoint
//! ```
//!
//! All state belongs to one shard and uses `Rc`, `Cell` and `RefCell`; no borrow is held across an
//! `.await`. The log does not know about leaders or clients. It reports each partition's end offset
//! at every durability level and stores the high watermark. The replica decides what may be read or
//! acknowledged.
//!
//! Formats: `broker/docs/on_disk_format.md`.

mod checkpoint;
pub mod directories;
pub mod inspect;
mod opening;
#[doc(hidden)]
pub mod parts;
mod quarantine;
mod recovery;
pub mod released;
mod replica_quarantine;
mod scrub;
mod shard_log;
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;

pub use corelog_log_core::partition::AppendReservation;
pub use corelog_log_core::partition::directory::{PARTITION_METADATA, owner_named_in};
pub use corelog_log_core::partition::{
    AppendInfo, LogExtent, PartitionLog, PartitionStart, Retained, RetentionRules,
    RevocableBatches, SegmentOverview,
};
#[doc(hidden)]
pub use corelog_log_core::partition::{LOST_OFFSETS, OffsetRanges, Provenance, Redundancy};
pub use corelog_log_core::paths::{DATA_FOLDER, ShardFile, quarantine_stem};
pub use corelog_log_core::producers::{Producer, Producers, SequenceRange};
pub use corelog_log_core::reading::{
    LogSlice, MIN_MEMORY_WAIT, MemoryWait, ReadBatches, ReadCursor, ReadLimits, wait_for_memory,
};
#[doc(hidden)]
pub use corelog_log_core::reread::{REREAD_PAUSES, read_evidence};
#[doc(hidden)]
pub use corelog_log_core::resources::RangeEntry;
pub use corelog_log_core::resources::{FetchMemory, FetchPermit, LogStats, failure_marker};
#[doc(hidden)]
pub use corelog_log_core::truncation::{LogHistory, ProducerReplay};
pub use corelog_log_core::{
    AppendError, LogError, LogFailure, ReadError, RearrangeError, RecoveryError,
};
pub use corelog_log_core::{
    CompactionConfig, CompactionOptions, JournalOptions, LogConfig, LogOptions,
};
pub use corelog_log_core::{Generation, canary, observer};
pub use corelog_log_scheduler::{DiskLimits, DiskOptions, DiskScheduler, DiskStats};
pub use opening::{CreatedLogs, DirSnapshot, NewPartition};
pub use quarantine::quarantine_in;
pub use recovery::{
    AbsenceReason, CheckpointDigest, KnownTopics, LOG_START_CHECKPOINT, LogStarts, Recovered,
    RecoveryRules, Replayer, Replayers, Suspect, encode_log_start, read_log_starts, recover,
    recover_telling, recover_with_rules,
};
#[doc(hidden)]
pub use recovery::{is_journal_copied, sync_data_directory, sync_data_directory_blocking};
pub use replica_quarantine::{CorruptCopyAction, QuarantineReason};
#[doc(hidden)]
pub use scrub::{RepairBatches, RepairError, Scrub, gaps};
#[doc(hidden)]
pub use shard_log::MovedLog;
pub use shard_log::ShardLog;

/// Allocation dominates the run time of the simulations.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
