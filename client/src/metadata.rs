//! Partition metadata, as exposed to applications.

use corelog_protocol::{BrokerId, LeaderEpoch, PartitionIndex, ShardId};

use crate::cluster::Topic;

/// A partition's leader and replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionInfo {
    /// The partition's index in its topic.
    pub partition: PartitionIndex,
    /// The broker that leads it, if one does.
    pub leader: Option<BrokerId>,
    /// The leader's shard that owns the partition.
    pub leader_shard: Option<ShardId>,
    /// The leader epoch.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The assigned replicas.
    pub replicas: Vec<BrokerId>,
    /// The ISR: the replicas that have every record acknowledged with `acks=all`.
    pub in_sync_replicas: Vec<BrokerId>,
}

impl PartitionInfo {
    pub(crate) fn list(topic: &Topic) -> Vec<Self> {
        topic
            .partitions
            .iter()
            .zip(0..)
            .map(|(partition, index)| Self {
                partition: PartitionIndex::new(index),
                leader: partition.leader.map(|node| node.broker),
                leader_shard: partition.leader.map(|node| node.shard),
                leader_epoch: partition.leader_epoch,
                replicas: partition.replicas.clone(),
                in_sync_replicas: partition.in_sync_replicas.clone(),
            })
            .collect()
    }
}
