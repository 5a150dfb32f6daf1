//! Topics and partitions as an image holds them.

use std::collections::BTreeMap;
use std::sync::Arc;

use corelog_protocol::{BrokerId, LeaderEpoch, PartitionIndex, TopicId};
use smallvec::SmallVec;

use super::PartitionChange;
use crate::config::TopicConfig;

/// Brokers that hold a partition. Up to four lie in the list itself, so a copy of a topic allocates nothing for them.
pub(crate) type Replicas = SmallVec<[BrokerId; 4]>;

/// One topic.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct TopicImage {
    pub id: TopicId,
    pub name: Arc<str>,
    /// True for topics that the cluster keeps for itself.
    pub internal: bool,
    /// What the topic sets itself.
    pub configs: BTreeMap<String, String>,
    /// All settings in force.
    pub config: Arc<TopicConfig>,
    /// By partition index.
    pub partitions: Vec<PartitionImage>,
}

/// One partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PartitionImage {
    /// `None` while no in-sync replica lives.
    pub leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    pub replicas: Replicas,
    /// The last one stays in it when its broker is fenced: nobody else holds what was acknowledged.
    pub in_sync_replicas: Replicas,
    /// Raised by every change of this partition.
    pub partition_epoch: i32,
}

impl TopicImage {
    /// Whether it has a partition of this index, which a client sent.
    pub(crate) fn has_partition(&self, index: i32) -> bool {
        let index = PartitionIndex::from_sentinel(index);
        index.is_some_and(|index| self.partition(index).is_some())
    }

    pub(crate) fn partition(&self, partition: PartitionIndex) -> Option<&PartitionImage> {
        self.partitions.get(partition.get() as usize)
    }

    /// Every partition with its index.
    pub(crate) fn indexed_partitions(
        &self,
    ) -> impl Iterator<Item = (PartitionIndex, &PartitionImage)> {
        let index = |index| PartitionIndex::new(i32::try_from(index).expect("counted in i32"));
        self.partitions
            .iter()
            .enumerate()
            .map(move |(position, partition)| (index(position), partition))
    }

    /// The name of a partition's folder: `orders-3`, as Kafka names it.
    pub(crate) fn partition_folder(&self, partition: PartitionIndex) -> String {
        format!("{}-{partition}", self.name)
    }
}

impl PartitionImage {
    /// A new partition: all replicas are in sync, and the first leads.
    pub(crate) fn on(replicas: &[BrokerId]) -> Self {
        Self {
            leader: replicas.first().copied(),
            leader_epoch: LeaderEpoch::ZERO,
            replicas: replicas.into(),
            in_sync_replicas: replicas.into(),
            partition_epoch: 0,
        }
    }

    /// A new term of office, also for the leader that it had. `None`: its epochs are used up.
    pub(super) fn lead(&mut self, leader: Option<BrokerId>) -> Option<()> {
        self.leader_epoch = LeaderEpoch::new(self.leader_epoch.get().checked_add(1)?);
        self.partition_epoch = self.partition_epoch.checked_add(1)?;
        self.leader = leader;
        Some(())
    }

    /// `None`: its epochs are used up.
    pub(super) fn change(&mut self, change: &PartitionChange) -> Option<()> {
        match change.leader {
            Some(leader) => self.lead(leader)?,
            None => self.partition_epoch = self.partition_epoch.checked_add(1)?,
        }
        if let Some(replicas) = &change.replicas {
            self.replicas.clone_from(replicas);
        }
        if let Some(in_sync) = &change.in_sync_replicas {
            self.in_sync_replicas.clone_from(in_sync);
        }
        Some(())
    }
}
