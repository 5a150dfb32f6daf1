//! DescribeReplicas: who holds and leads each partition, what is on the move, and how far the answering broker's replicas
//! reach.

use super::parts::TopicSelector;
use crate::native::table::fields;
use crate::{BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId};

fields! {
    /// Asks one broker for the replicas of topics. It is answered without a controller as well.
    #[derive(Default)]
    pub struct DescribeReplicasRequest: DescribeReplicasRequestArgs {
        /// The topics; none: all of them.
        pub topics: Option<Vec<TopicSelector>>,
        /// True to be told how far the broker's own replicas reach.
        pub with_logs: bool,
    }

    /// The replicas, as the metadata of one broker has them.
    pub struct DescribeReplicasResponse: DescribeReplicasResponseArgs {
        /// The broker that answers.
        pub broker: BrokerId,
        /// What all brokers may write and send. Level 2 has replication.
        pub feature_level: u16,
        /// Size of the file system with its data, where that is known.
        pub disk_bytes: Option<u64>,
        /// What is free of it.
        pub disk_free_bytes: Option<u64>,
        /// The registered brokers, by id.
        pub brokers: Vec<BrokerStanding>,
        /// The topics asked for, in the order of the request.
        pub topics: Vec<TopicReplicas>,
    }

    /// What decides whether a broker gets leaders and replicas.
    pub struct BrokerStanding: BrokerStandingArgs {
        /// The broker.
        pub id: BrokerId,
        /// True if it has stopped, is silent, or is starting.
        pub fenced: bool,
        /// True if it gives up what it leads, and gets nothing new.
        pub draining: bool,
        /// Its `broker.rack`.
        pub rack: Option<String>,
        /// The highest feature level that its program knows.
        pub highest_feature_level: u16,
    }

    /// The replicas of one topic.
    pub struct TopicReplicas: TopicReplicasArgs {
        /// Why there is no more to say of the topic.
        pub error: ErrorCode,
        /// Its name; empty if it was asked for by an id that is unknown.
        pub name: String,
        /// Its id; zero if it was asked for by a name that is unknown.
        pub id: TopicId,
        /// True for a topic of the cluster's own.
        pub internal: bool,
        /// True if its settings name replicas that catch up under a throttle.
        pub throttled: bool,
        /// Its partitions, by index.
        pub partitions: Vec<PartitionReplicas>,
    }

    /// The replicas of one partition.
    pub struct PartitionReplicas: PartitionReplicasArgs {
        /// Its number.
        pub index: PartitionIndex,
        /// The broker that leads it.
        pub leader: Option<BrokerId>,
        /// The leader's epoch.
        pub leader_epoch: LeaderEpoch,
        /// With fewer replicas in sync, it takes no produce at `acks=all`.
        pub min_in_sync: u16,
        /// The brokers that hold it, the preferred leader first. During a move: the old ones and the new ones.
        pub replicas: Vec<BrokerId>,
        /// Those of them that keep up.
        pub in_sync: Vec<BrokerId>,
        /// Those that do not keep up, and still hold all that was acknowledged (KIP-966).
        pub eligible: Vec<BrokerId>,
        /// Those that a move adds.
        pub adding: Vec<BrokerId>,
        /// Those that go when the move is complete.
        pub removing: Vec<BrokerId>,
        /// Who led it last, while no replica is known to hold all that was acknowledged.
        pub last_known_leader: Option<BrokerId>,
        /// To whom the leader is asked to hand over.
        pub successor: Option<BrokerId>,
        /// The epoch of a leader that may have lacked acknowledged records, until all replicas follow it.
        pub recovering_since: Option<LeaderEpoch>,
        /// How far replicas reach. A broker tells of its own only.
        pub logs: Vec<ReplicaLog>,
    }

    /// How far one replica reaches.
    #[derive(Copy)]
    pub struct ReplicaLog: ReplicaLogArgs {
        /// The broker that holds it.
        pub broker: BrokerId,
        /// Offset of the first record kept.
        pub log_start_offset: Offset,
        /// End of what it knows to be committed.
        pub high_watermark: Offset,
        /// End of its log.
        pub log_end_offset: Offset,
        /// The newest leader epoch that its log knows.
        pub last_epoch: Option<LeaderEpoch>,
        /// Bytes of record batches kept.
        pub size_bytes: u64,
    }
}
