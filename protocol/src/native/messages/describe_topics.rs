//! DescribeTopics: configuration, placement and offsets of topics.

use super::parts::{ConfigEntry, TopicSelector};
use crate::native::table::fields;
use crate::{BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionIndex, ShardId, TopicId};

fields! {
    /// Describes topics.
    #[derive(Default)]
    pub struct DescribeTopicsRequest: DescribeTopicsRequestArgs {
        /// The topics; `None` for all.
        pub topics: Option<Vec<TopicSelector>>,
    }

    /// The topics asked for.
    pub struct DescribeTopicsResponse: DescribeTopicsResponseArgs {
        /// The topics.
        pub topics: Vec<TopicDescription>,
    }

    /// The description of one topic.
    pub struct TopicDescription: TopicDescriptionArgs {
        /// The error code.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
        /// Its name; empty if it was asked for by an id that is unknown.
        pub name: String,
        /// Its id; zero if it was asked for by a name that is unknown.
        pub id: TopicId,
        /// Whether this is an internal topic.
        pub internal: bool,
        /// The effective configuration.
        pub configs: Vec<ConfigEntry>,
        /// Its partitions.
        pub partitions: Vec<PartitionDescription>,
    }

    /// The description of one partition.
    pub struct PartitionDescription: PartitionDescriptionArgs {
        /// The partition index.
        pub index: PartitionIndex,
        /// The broker that leads it.
        pub leader: Option<BrokerId>,
        /// The shard that owns it there.
        pub leader_shard: ShardId,
        /// The leader's epoch.
        pub leader_epoch: LeaderEpoch,
        /// The assigned replicas.
        pub replicas: Vec<BrokerId>,
        /// The ISR.
        pub in_sync_replicas: Vec<BrokerId>,
        /// The log start offset.
        pub log_start_offset: Offset,
        /// The high watermark.
        pub high_watermark: Offset,
        /// The last stable offset.
        pub last_stable_offset: Offset,
        /// The log end offset.
        pub log_end_offset: Offset,
        /// Bytes of record batches kept.
        pub size_bytes: u64,
    }
}
