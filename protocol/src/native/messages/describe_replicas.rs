//! DescribeReplicas: replica placement, leaders, reassignments, and the log offsets of the
//! responding broker's replicas.

use super::parts::TopicSelector;
use crate::native::table::fields;
use crate::{BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId};

fields! {
    /// Requests one broker's view of the replicas. Works without a controller.
    #[derive(Default)]
    pub struct DescribeReplicasRequest: DescribeReplicasRequestArgs {
        /// The topics; `None` for all.
        pub topics: Option<Vec<TopicSelector>>,
        /// Whether to include the log offsets of the broker's own replicas.
        pub with_logs: bool,
    }

    /// The replicas, as the metadata of one broker has them.
    pub struct DescribeReplicasResponse: DescribeReplicasResponseArgs {
        /// The responding broker.
        pub broker: BrokerId,
        /// The cluster's feature level, which selects disk and wire formats. Level 2 adds
        /// replication.
        pub feature_level: u16,
        /// Size of the file system with its data, where that is known.
        pub disk_bytes: Option<u64>,
        /// Its free space.
        pub disk_free_bytes: Option<u64>,
        /// The registered brokers, by id.
        pub brokers: Vec<BrokerStanding>,
        /// The topics asked for, in the order of the request.
        pub topics: Vec<TopicReplicas>,
    }

    /// The broker state that affects leader election and replica placement.
    pub struct BrokerStanding: BrokerStandingArgs {
        /// The broker.
        pub id: BrokerId,
        /// Whether it is fenced: stopped, unresponsive or starting.
        pub fenced: bool,
        /// Whether it is draining: it transfers its leaderships, and is assigned nothing new.
        pub draining: bool,
        /// Its `broker.rack`.
        pub rack: Option<String>,
        /// The highest feature level that it supports.
        pub highest_feature_level: u16,
    }

    /// The replicas of one topic.
    pub struct TopicReplicas: TopicReplicasArgs {
        /// The error code.
        pub error: ErrorCode,
        /// Its name; empty if it was asked for by an id that is unknown.
        pub name: String,
        /// Its id; zero if it was asked for by a name that is unknown.
        pub id: TopicId,
        /// Whether this is an internal topic.
        pub internal: bool,
        /// Whether its config lists throttled replicas.
        pub throttled: bool,
        /// Its partitions, by index.
        pub partitions: Vec<PartitionReplicas>,
    }

    /// The replicas of one partition.
    pub struct PartitionReplicas: PartitionReplicasArgs {
        /// The partition index.
        pub index: PartitionIndex,
        /// The broker that leads it.
        pub leader: Option<BrokerId>,
        /// The leader's epoch.
        pub leader_epoch: LeaderEpoch,
        /// The minimum ISR size for `acks=all` produces.
        pub min_in_sync: u16,
        /// The brokers that hold it, the preferred leader first. During a move: the old ones and
        /// the new ones.
        pub replicas: Vec<BrokerId>,
        /// The ISR.
        pub in_sync: Vec<BrokerId>,
        /// The ELR: replicas outside the ISR that still have all acknowledged records (KIP-966).
        pub eligible: Vec<BrokerId>,
        /// The replicas that a reassignment is adding.
        pub adding: Vec<BrokerId>,
        /// The replicas to remove when the reassignment completes.
        pub removing: Vec<BrokerId>,
        /// The last leader, set while no replica is known to have all acknowledged records.
        pub last_known_leader: Option<BrokerId>,
        /// The target of a pending leader transfer.
        pub successor: Option<BrokerId>,
        /// The epoch of a leader that may have lacked acknowledged records, until all replicas
        /// follow it.
        pub recovering_since: Option<LeaderEpoch>,
        /// Per-replica log offsets. A broker reports only its own.
        pub logs: Vec<ReplicaLog>,
    }

    /// The offsets and size of one replica's log.
    #[derive(Copy)]
    pub struct ReplicaLog: ReplicaLogArgs {
        /// The broker that holds it.
        pub broker: BrokerId,
        /// The log start offset.
        pub log_start_offset: Offset,
        /// The replica's high watermark.
        pub high_watermark: Offset,
        /// The log end offset.
        pub log_end_offset: Offset,
        /// The newest leader epoch that its log knows.
        pub last_epoch: Option<LeaderEpoch>,
        /// Bytes of record batches kept.
        pub size_bytes: u64,
    }
}
