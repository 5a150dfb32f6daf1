//! Per-partition request arguments and route hints, shared by both protocols.

use crate::{BrokerId, LeaderEpoch, Offset, PartitionIndex, ShardId, Timestamp, TopicId};

/// Where the next request for a partition should go: this one reached the wrong shard and was
/// forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RouteHint {
    /// The partition's leader.
    pub broker: BrokerId,
    /// The shard that owns the partition there.
    pub shard: ShardId,
}

/// Where to read in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchPartition {
    /// The topic.
    pub topic_id: TopicId,
    /// The partition.
    pub partition: PartitionIndex,
    /// The leader epoch that the client knows.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The leader epoch of the last batch that the client holds.
    pub last_fetched_epoch: Option<LeaderEpoch>,
    /// Offset of the first record wanted. The batch that holds it comes whole.
    pub fetch_offset: Offset,
    /// The maximum bytes of this partition.
    pub max_bytes: u32,
}

/// Which offset is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetQuery {
    /// The log start offset.
    Earliest,
    /// The high watermark, or the last stable offset with `read_committed`.
    Latest,
    /// The first record whose timestamp is this or later.
    Timestamp(Timestamp),
}

/// Which records are deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeleteUntil {
    /// Everything that can be read now. Kafka writes this as offset -1.
    HighWatermark,
    /// Everything before this offset.
    Offset(Offset),
}
