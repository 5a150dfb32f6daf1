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
//! The modules are layers. Each uses only those to its right:
//!
//! ```text
//! released → replica_quarantine, quarantine, shard_log, opening → recovery → scrub → checkpoint
//!   → directories → journal → compaction → truncation → reading → partition → producers
//!   → segments → transactions → resources
//! ```
//!
//! A partition reaches the journal through the queues in `resources`. An `async fn` is compiled in
//! each crate that awaits it, so the large ones off the data path return boxed futures.
//!
//! All state belongs to one shard and uses `Rc`, `Cell` and `RefCell`; no borrow is held across an
//! `.await`. The log does not know about leaders or clients. It reports each partition's end offset
//! at every durability level and stores the high watermark. The replica decides what may be read or
//! acknowledged.
//!
//! Formats: `broker/docs/on_disk_format.md`.

pub mod canary;
mod checkpoint;
mod compaction;
pub mod directories;
mod error;
#[doc(hidden)]
pub mod formats;
mod generation;
pub mod inspect;
mod journal;
pub mod observer;
mod opening;
mod options;
mod partition;
#[doc(hidden)]
pub mod parts;
mod paths;
mod producers;
mod quarantine;
mod reading;
mod recovery;
pub mod released;
mod replica_quarantine;
mod reread;
mod resources;
mod scrub;
mod segments;
mod shard_log;
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;
mod transactions;
mod truncation;
mod with_released;

pub use corelog_log_scheduler::{DiskLimits, DiskOptions, DiskScheduler};
pub use error::{AppendError, LogError, LogFailure, ReadError, RearrangeError, RecoveryError};
pub use generation::Generation;
pub use opening::{CreatedLogs, DirSnapshot, NewPartition};
pub use options::{CompactionConfig, CompactionOptions, JournalOptions, LogConfig, LogOptions};
pub use partition::AppendReservation;
pub use partition::directory::{PARTITION_METADATA, owner_named_in};
pub use partition::{
    AppendInfo, LogExtent, PartitionLog, PartitionStart, Retained, RetentionRules,
    RevocableBatches, SegmentOverview,
};
#[doc(hidden)]
pub use partition::{LOST_OFFSETS, OffsetRanges, Provenance, Redundancy};
pub use paths::{DATA_FOLDER, ShardFile, quarantine_stem};
pub use producers::{Producer, Producers, SequenceRange};
pub use quarantine::quarantine_in;
pub use reading::{LogSlice, MemoryWait, ReadBatches, ReadCursor, ReadLimits};
pub use recovery::{
    AbsenceReason, CheckpointDigest, KnownTopics, LOG_START_CHECKPOINT, LogStarts, Recovered,
    RecoveryRules, Replayer, Replayers, Suspect, encode_log_start, read_log_starts, recover,
    recover_telling, recover_with_rules,
};
#[doc(hidden)]
pub use recovery::{is_journal_copied, sync_data_directory, sync_data_directory_blocking};
pub use replica_quarantine::{CorruptCopyAction, QuarantineReason};
#[doc(hidden)]
pub use reread::{REREAD_PAUSES, read_evidence};
#[doc(hidden)]
pub use resources::RangeEntry;
pub use resources::{FetchMemory, FetchPermit, LogStats, failure_marker};
#[doc(hidden)]
pub use scrub::{RepairBatches, RepairError, Scrub, gaps};
#[doc(hidden)]
pub use shard_log::MovedLog;
pub use shard_log::ShardLog;
#[doc(hidden)]
pub use truncation::{LogHistory, ProducerReplay};

/// Allocation dominates the run time of the simulations.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
