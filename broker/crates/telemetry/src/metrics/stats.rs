//! Per-partition stats and committed offsets, as shards report them for `/metrics`.

use std::collections::BTreeMap;
use std::ops::AddAssign;
use std::sync::Arc;

use corelog_protocol::{Offset, PartitionIndex};

/// A snapshot of one partition. Traffic is counted from when the partition was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionStats {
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

/// Bytes and records sent to consumers.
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

/// Fetch traffic of a partition that was counted outside its own shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForwardedFetchStats {
    pub topic: Arc<str>,
    pub partition: PartitionIndex,
    pub sent: Sent,
}

/// A group's committed offset for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    pub group: String,
    pub topic: String,
    pub partition: PartitionIndex,
    pub offset: i64,
}

/// The stats of one shard's partitions and groups. Plain data that can be sent to another thread.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardStats {
    pub topics: BTreeMap<Arc<str>, Vec<PartitionStats>>,
    /// Traffic from other shards' partitions to consumers connected to this shard.
    pub sent_elsewhere: Vec<ForwardedFetchStats>,
    /// Offsets of the groups that this shard coordinates, wherever their partitions are.
    pub committed: Vec<CommittedOffset>,
    /// How many committed offsets were omitted because of the requested limit.
    pub committed_left_out: usize,
}

/// Each group's lag, by topic and partition.
pub(super) type Lags = BTreeMap<String, Vec<(String, PartitionIndex, u64)>>;

/// The lag of the groups that a shard or a broker coordinates.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct GroupLags {
    pub consumer: Lags,
    pub share: Lags,
    /// Offsets whose lag is to be taken from this broker's replicas, on whichever shard.
    pub of_local_replicas: Vec<CommittedOffset>,
    /// How many partitions were omitted because of the requested limit.
    pub left_out: usize,
    /// How many were omitted because their leaders did not respond, and the silent coordinators.
    pub unknown: usize,
}

impl GroupLags {
    pub fn add(&mut self, more: Self) {
        self.consumer.extend(more.consumer);
        self.share.extend(more.share);
        self.of_local_replicas.extend(more.of_local_replicas);
        self.left_out += more.left_out;
        self.unknown += more.unknown;
    }

    /// Skips a negative offset, which only has a meaning for clients.
    pub fn add_committed(&mut self, at: &CommittedOffset, high_watermark: Offset) {
        if let Ok(offset) = u64::try_from(at.offset) {
            let lag = high_watermark.get().unsigned_abs().saturating_sub(offset);
            let lags = self.consumer.entry(at.group.clone()).or_default();
            lags.push((at.topic.clone(), at.partition, lag));
        }
    }
}
