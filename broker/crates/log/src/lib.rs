//! A shard's storage engine: its partitions' logs and the commit journal that they share.
//!
//! An append is copied once into its partition's in-memory tail (`partition`), joins the next group
//! of the commit journal (`journal`), and is later written out to its segment in large aligned
//! writes. One fsync makes a group durable, however many partitions it spans. Large appends bypass
//! the journal: their whole blocks go directly to the segment, and the journal records only the
//! extent. Below `sync`, appends wait up to a second so that small ones can bypass too; at `written`
//! they are acknowledged from a ring in the page cache meanwhile. A checkpoint fsyncs the segments and recycles the journal (`checkpoint`). Startup
//! replays what no checkpoint covers (`recovery`).
//!
//! The modules are layers. Each uses only those to its right:
//!
//! ```text
//! replica_quarantine, quarantine, shard_log, opening → recovery → scrub → compaction
//!     → checkpoint → journal → truncation → reading → partition → producers → segments
//!     → transactions → resources
//! ```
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
mod error;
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

pub use error::{AppendError, LogError, LogFailure, ReadError, RearrangeError, RecoveryError};
pub use opening::{CreatedLogs, DirSnapshot, NewPartition};
pub use options::{CompactionConfig, CompactionOptions, JournalOptions, LogConfig, LogOptions};
pub use partition::AppendReservation;
pub use partition::directory::{PARTITION_METADATA, owner_named_in, remove_deleted_topics};
pub use partition::{
    AppendInfo, LogExtent, PartitionLog, PartitionStart, Retained, RetentionRules,
    RevocableBatches, SegmentOverview,
};
pub use paths::{DATA_FOLDER, ShardFile, quarantine_stem};
pub use producers::{Producer, Producers, SequenceRange};
pub use quarantine::quarantine_in;
pub use reading::{
    LogSlice, MIN_MEMORY_WAIT, MemoryWait, ReadBatches, ReadCursor, ReadLimits, wait_for_memory,
};
pub use recovery::{
    AbsenceReason, CheckpointDigest, KnownTopics, LOG_START_CHECKPOINT, LogStarts, Recovered,
    RecoveryRules, Suspect, encode_log_start, read_log_starts, recover, recover_telling,
    recover_with_rules,
};
#[doc(hidden)]
pub use recovery::{is_journal_copied, sync_data_directory, sync_data_directory_blocking};
pub use replica_quarantine::{CorruptCopyAction, QuarantineReason};
#[doc(hidden)]
pub use reread::{REREAD_PAUSES, read_evidence};
pub use resources::{
    DiskOptions, DiskScheduler, FetchMemory, FetchPermit, LogStats, RateLimit, failure_marker,
};
#[doc(hidden)]
pub use scrub::{RepairBatches, RepairError};
pub use shard_log::ShardLog;
#[doc(hidden)]
pub use truncation::{LogHistory, ProducerReplay};

use corelog_runtime::random_u64;

use canary::{Canary, is_planted};

/// One start of a data directory. Journals of earlier generations were replayed by the start that
/// made this one, so their groups mean nothing any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Generation {
    /// Counts startups, from 1.
    pub(crate) number: u64,
    /// Prevents client data from being mistaken for journal groups. The upper half is random; the
    /// lower half identifies the machine's boot.
    pub(crate) salt: u64,
}

impl Generation {
    /// The next generation. `boot` identifies the machine's current boot.
    fn next(self, boot: Option<u32>) -> Generation {
        let random = random_u64();
        Generation {
            number: self.number + 1,
            salt: boot.map_or(random, |boot| (random >> 32 << 32) | u64::from(boot)),
        }
    }

    /// Whether the machine has not rebooted since this generation began.
    fn is_since(self, boot: Option<u32>) -> bool {
        is_planted(Canary::RebootIgnored) || boot.is_some_and(|boot| self.salt as u32 == boot)
    }
}

/// Allocation dominates the run time of the simulations.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
