//! Metadata: brokers, topics, and which shard of which broker leads each partition.

use super::parts::TopicSelector;
use crate::native::table::fields;
use crate::{BrokerId, Durability, ErrorCode, LeaderEpoch, PartitionIndex, ShardId, TopicId};

fields! {
    /// Asks about topics.
    #[derive(Default)]
    pub struct MetadataRequest: MetadataRequestArgs {
        /// The topics; `None` for all.
        pub topics: Option<Vec<TopicSelector>>,
    }

    /// The cluster as the responding broker knows it.
    pub struct MetadataResponse: MetadataResponseArgs {
        /// The cluster.
        pub cluster_id: String,
        /// A broker that forwards commands to the controller. DescribeCluster returns the active
        /// controller.
        pub controller: Option<BrokerId>,
        /// How far the broker has applied the metadata log.
        pub metadata_offset: i64,
        /// The epoch of the metadata log's leader.
        pub metadata_epoch: i32,
        /// The live brokers.
        pub brokers: Vec<BrokerInfo>,
        /// The topics asked for.
        pub topics: Vec<TopicMetadata>,
    }

    /// One broker and where its native listener is.
    pub struct BrokerInfo: BrokerInfoArgs {
        /// The broker.
        pub id: BrokerId,
        /// Host name or address to connect to.
        pub host: String,
        /// Port to connect to.
        pub port: u16,
        /// How many shards it has.
        pub shards: u16,
    }

    /// One topic.
    pub struct TopicMetadata: TopicMetadataArgs {
        /// The error code.
        pub error: ErrorCode,
        /// Its name; empty if it was asked for by an id that is unknown.
        pub name: String,
        /// Its id; zero if it was asked for by a name that is unknown.
        pub id: TopicId,
        /// The durability that an acknowledgement guarantees.
        pub durability: Durability,
        /// Whether this is an internal topic.
        pub internal: bool,
        /// Its partitions.
        pub partitions: Vec<PartitionMetadata>,
    }

    /// One partition.
    pub struct PartitionMetadata: PartitionMetadataArgs {
        /// Why the partition cannot be used now.
        pub error: ErrorCode,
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
    }
}
