//! DescribeRemoteLogs and RestoreTopic, for tiered storage.

use super::NewTopic;
use crate::native::table::fields;
use crate::{LeaderEpoch, Offset, PartitionIndex, TopicId};

fields! {
    /// Describes what the metadata records of the object store.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct DescribeRemoteLogsRequest: DescribeRemoteLogsRequestArgs {
        /// Topic names; empty for all.
        pub topics: Vec<String>,
    }

    /// The remote logs, as the responding broker knows them.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct DescribeRemoteLogsResponse: DescribeRemoteLogsResponseArgs {
        /// The first part of every object's name.
        pub cluster_id: String,
        /// The responding broker's store. `None` if it has none, or if the client lacks
        /// DescribeConfigs on the cluster.
        pub store_url: Option<String>,
        /// The requested topics that exist and are tiered, by name.
        pub topics: Vec<TieredTopic>,
        /// Their earlier logs, and those of deleted topics, whose objects are yet to be deleted.
        pub dropped: Vec<DroppedRemoteLog>,
    }

    /// A topic with `remote.storage.enable=true`.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct TieredTopic: TieredTopicArgs {
        /// Its name.
        pub name: String,
        /// Its id.
        pub id: TopicId,
        /// Part of its objects' names, as 16 hex digits. `None` until the controller has reached
        /// the store.
        pub log_id: Option<u64>,
        /// The partitions whose leader has recorded a start, in ascending order.
        pub partitions: Vec<RemotePartition>,
    }

    /// The offsets of a partition that are in the store.
    #[derive(Copy, Default)]
    #[non_exhaustive]
    pub struct RemotePartition: RemotePartitionArgs {
        /// The partition index.
        pub index: PartitionIndex,
        /// The first offset.
        pub start_offset: Offset,
        /// The offset after the last.
        pub end_offset: Offset,
        /// The leader epoch of the record before the end, if it is known.
        pub last_epoch: Option<LeaderEpoch>,
    }

    /// The remote log of a topic that was deleted, or whose tiering was switched off.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct DroppedRemoteLog: DroppedRemoteLogArgs {
        /// The topic's name.
        pub topic: String,
        /// As in [`TieredTopic::log_id`].
        pub log_id: u64,
        /// When it was dropped, in milliseconds since 1970.
        pub dropped_at_ms: i64,
        /// When its objects were first deleted, in milliseconds since 1970.
        pub emptied_at_ms: Option<i64>,
    }

    /// Creates a tiered topic whose objects are in the cluster's store already.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct RestoreTopicRequest: RestoreTopicRequestArgs {
        /// True to check the request and create nothing.
        pub validate_only: bool,
        /// The topic. `remote.storage.enable=true` is implied.
        pub topic: NewTopic,
        /// The log id in the objects' names. The cluster must not know it yet.
        pub log_id: u64,
        /// The first leader epoch of all partitions: above that of every object and record.
        pub leader_epoch: LeaderEpoch,
        /// The partitions that have a remote start. The others begin empty, at offset 0.
        pub partitions: Vec<RemotePartition>,
    }

    /// The topic was restored, by this request or an earlier one with the same log id.
    #[derive(Copy, Default)]
    #[non_exhaustive]
    pub struct RestoreTopicResponse: RestoreTopicResponseArgs {
        /// The topic's id; zero if the request only validated.
        pub id: TopicId,
    }
}
