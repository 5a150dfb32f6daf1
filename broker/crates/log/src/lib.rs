//! A shard's storage engine: its partitions' logs and the commit journal that they share.
//!
//! An append is copied once into its partition's in-memory tail (`partition`), joins the next group
//! of the commit journal (`journal`), and is later written out to its segment in large aligned
//! writes. One fsync makes a group durable, however many partitions it spans. Large appends bypass
//! the journal: their whole blocks go directly to the segment, and the journal records only the
//! extent. A checkpoint fsyncs the segments and recycles the journal (`checkpoint`). Startup
//! replays what no checkpoint covers (`recovery`).
//!
//! The modules are layers. Each uses only those to its right:
//!
//! ```text
//! aside, quarantine, shard_log, opening → recovery → compaction → checkpoint → journal
//!     → truncation → reading → partition → producers → segments → transactions → resources
//! ```
//!
//! All state belongs to one shard and uses `Rc`, `Cell` and `RefCell`; no borrow is held across an
//! `.await`. The log does not know about leaders or clients. It reports each partition's end offset
//! at every durability level and stores the high watermark. The replica decides what may be read or
//! acknowledged.
//!
//! Formats: `broker/docs/on_disk_format.md`.

mod aside;
pub(crate) mod canary;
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
#[cfg(test)]
mod tests;
mod transactions;
mod truncation;

pub(crate) use aside::{Aside, DamagedCopy};
pub(crate) use compaction::Pace;
pub use error::{AppendError, LogError, LogFailure, ReadError, RearrangeError, RecoveryError};
pub use opening::{CreatedLogs, NewPartition, View};
pub use options::{CompactionConfig, CompactionOptions, JournalOptions, LogConfig, LogOptions};
pub(crate) use partition::Berth;
pub(crate) use partition::folder::{PARTITION_METADATA, owner_named_in, remove_deleted_topics};
pub use partition::{
    AppendInfo, LogExtent, PartitionLog, PartitionStart, Retained, RetentionRules, SegmentOverview,
};
pub(crate) use paths::DATA_FOLDER;
pub use paths::ShardFile;
pub(crate) use producers::{Producer, Producers, Run};
pub(crate) use quarantine::quarantine_in;
pub use reading::{LogSlice, Portion, ReadBatches, Room};
pub(crate) use recovery::{Absence, CheckpointDigest, RecoveryRules, recover_with_rules};
pub use recovery::{KnownTopics, Recovered, Suspect, recover, recover_telling};
pub(crate) use recovery::{LOG_START_CHECKPOINT, LogStarts, encode_log_start, read_log_starts};
pub use resources::{FlushPace, Lending, Loan, LogStats};
pub(crate) use resources::{LEAST_HELD_BACK, failure_mark};
pub use shard_log::ShardLog;

use corelog_protocol::{PartitionIndex, TopicId};

use crate::field_reader::FieldReader;
use crate::runtime::random_u64;
use canary::{Canary, is_planted};

/// One partition of one topic, named by the topic's id: a topic deleted and created again under
/// the same name is another topic.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
pub struct TopicPartition {
    /// The topic.
    pub topic_id: TopicId,
    /// The partition's number within the topic.
    pub partition: PartitionIndex,
}

impl TopicPartition {
    /// As the files of the journal's directory name it: the topic's id, and the partition.
    pub(crate) fn put(self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(self.topic_id.as_bytes());
        bytes.extend_from_slice(&self.partition.get().to_le_bytes());
    }

    /// Reads what [`TopicPartition::put`] wrote.
    pub(crate) fn take(fields: &mut FieldReader<'_>) -> Option<TopicPartition> {
        Some(TopicPartition {
            topic_id: TopicId::from_bytes(fields.array()?),
            partition: PartitionIndex::try_from(fields.i32()?).ok()?,
        })
    }
}

impl std::fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic_id, self.partition)
    }
}

/// Identifies one broker run on a data directory. Journal groups of earlier generations have been
/// replayed and are ignored.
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
        is_planted(Canary::AnyBootIsThisOne) || boot.is_some_and(|boot| self.salt as u32 == boot)
    }
}
