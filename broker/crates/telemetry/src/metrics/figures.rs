//! What operators ask for by name: how far partitions have come, and groups in them.

use std::collections::BTreeMap;
use std::ops::AddAssign;
use std::sync::Arc;

use corelog_protocol::{Offset, PartitionIndex};

/// One partition at one moment. What went through it counts since it was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionFigures {
    pub partition: PartitionIndex,
    pub log_start_offset: Offset,
    pub high_watermark: Offset,
    pub log_end_offset: Offset,
    pub size_bytes: u64,
    pub produce_bytes: u64,
    pub produce_records: u64,
    pub fetch_bytes: u64,
    pub fetch_records: u64,
}

/// Record batches that readers were sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sent {
    pub bytes: u64,
    pub records: u64,
}

impl AddAssign for Sent {
    fn add_assign(&mut self, more: Self) {
        self.bytes += more.bytes;
        self.records += more.records;
    }
}

/// What readers were sent of one partition, beside what it counts itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SentOfPartition {
    pub topic: Arc<str>,
    pub partition: PartitionIndex,
    pub sent: Sent,
}

/// Where a group goes on reading.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    pub group: String,
    pub topic: String,
    pub partition: PartitionIndex,
    pub offset: i64,
}

/// What one shard tells of the partitions and groups that it has. Plain data, so that it can leave the
/// core.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardFigures {
    pub topics: BTreeMap<Arc<str>, Vec<PartitionFigures>>,
    /// Of other shards' partitions, to readers here.
    pub sent_elsewhere: Vec<SentOfPartition>,
    /// Of groups that are coordinated there, wherever the partitions are.
    pub committed: Vec<CommittedOffset>,
    /// Offsets of further groups, beyond as many as were asked for.
    pub committed_left_out: usize,
}
