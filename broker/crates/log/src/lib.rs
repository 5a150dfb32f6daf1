//! One core's logs: the files of its partitions and the commit journal they share.
//!
//! A record's bytes are copied once into its partition's tail (`partition`), join the next group of
//! the shard's commit journal (`journal`), and go to the partition's segment later in large whole
//! blocks. A group is durable with one flush, whatever the number of partitions in it. Large appends skip
//! the journal: their whole blocks go straight to the segment and the journal only records the extent. A
//! checkpoint makes everything the journal held redundant and recycles its files (`checkpoint`); a start
//! replays what no checkpoint covers (`recovery`).
//!
//! The modules are layers. Each uses only those to its right:
//!
//! ```text
//! aside, quarantine, shard_log, opening → recovery → compaction → checkpoint → journal → truncation → reading → partition
//!     → producers → segments → transactions → resources
//! ```
//!
//! Everything here lives on one core: `Rc`, `Cell` and `RefCell`, and no borrow is held across an
//! `.await`. This module knows nothing of roles or clients. It reports per partition how far the log
//! reaches at each durability level, and keeps the high watermark that it is told; what may be read or
//! acknowledged is the partition's decision.
//!
//! Formats: `broker/docs/on_disk_format.md`.

mod aside;
pub mod canary;
mod checkpoint;
mod compaction;
mod error;
pub mod inspect;
mod journal;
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
mod resources;
mod segments;
mod shard_log;
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;
mod transactions;
mod truncation;
pub mod witness;

pub use aside::{Aside, DamagedCopy};
pub use compaction::Pace;
pub use error::{AppendError, LogError, LogFailure, ReadError, RearrangeError, RecoveryError};
pub use opening::{CreatedLogs, NewPartition, View};
pub use options::{CompactionConfig, CompactionOptions, JournalOptions, LogConfig, LogOptions};
pub use partition::Berth;
pub use partition::folder::{PARTITION_METADATA, owner_named_in, remove_deleted_topics};
pub use partition::{
    AppendInfo, LogExtent, PartitionLog, PartitionStart, Retained, RetentionRules, SegmentOverview,
};
pub use paths::{DATA_FOLDER, ShardFile};
pub use producers::{Producer, Producers, Run};
pub use quarantine::quarantine_in;
pub use reading::{LogSlice, Portion, ReadBatches, Room};
pub use recovery::{
    Absence, CheckpointDigest, KnownTopics, LOG_START_CHECKPOINT, LogStarts, Recovered,
    RecoveryRules, Suspect, encode_log_start, read_log_starts, recover, recover_telling,
    recover_with_rules,
};
pub use resources::{FlushPace, LEAST_HELD_BACK, Lending, Loan, LogStats, failure_mark};
pub use shard_log::ShardLog;

use corelog_runtime::random_u64;

use canary::{Canary, is_planted};

/// One start of a data directory. Journals of earlier generations were replayed by the start that
/// made this one, so their groups mean nothing any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Generation {
    /// Counts starts, from 1.
    pub(crate) number: u64,
    /// Keeps bytes that clients chose from passing for journal groups. The upper half is random, and the
    /// lower half says when the machine was started.
    pub(crate) salt: u64,
}

impl Generation {
    /// The one behind this, on a machine whose start `boot` tells.
    fn next(self, boot: Option<u32>) -> Generation {
        let random = random_u64();
        Generation {
            number: self.number + 1,
            salt: boot.map_or(random, |boot| (random >> 32 << 32) | u64::from(boot)),
        }
    }

    /// The machine has run ever since it began.
    fn is_since(self, boot: Option<u32>) -> bool {
        is_planted(Canary::AnyBootIsThisOne) || boot.is_some_and(|boot| self.salt as u32 == boot)
    }
}

/// The simulations do little but allocate.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
