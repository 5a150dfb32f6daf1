//! A topic as an image holds it.

use std::collections::BTreeMap;
use std::sync::Arc;

use corelog_config::TopicConfig;
use corelog_protocol::{PartitionIndex, TopicId};

use super::PartitionImage;
use super::defaults::SAFE_FACTOR;

/// One topic.
#[derive(Clone, PartialEq, Debug)]
pub struct TopicImage {
    pub id: TopicId,
    pub name: Arc<str>,
    /// True for topics that the cluster keeps for itself.
    pub internal: bool,
    /// What the topic sets itself.
    pub configs: BTreeMap<String, String>,
    /// All settings in force.
    pub config: Arc<TopicConfig>,
    /// Nobody has set `min.insync.replicas`: what `config` says is for the partitions that have replicas enough.
    pub(super) has_safe_minimum: bool,
    /// By partition index.
    pub partitions: Vec<PartitionImage>,
}

impl TopicImage {
    /// Whether it has a partition of this index, which a client sent.
    #[inline]
    pub fn has_partition(&self, index: i32) -> bool {
        let index = PartitionIndex::from_sentinel(index);
        index.is_some_and(|index| self.partition(index).is_some())
    }

    #[inline]
    pub fn partition(&self, partition: PartitionIndex) -> Option<&PartitionImage> {
        self.partitions.get(partition.get() as usize)
    }

    /// Every partition with its index.
    pub fn indexed_partitions(&self) -> impl Iterator<Item = (PartitionIndex, &PartitionImage)> {
        let index = |index| PartitionIndex::new(i32::try_from(index).expect("counted in i32"));
        self.partitions
            .iter()
            .enumerate()
            .map(move |(position, partition)| (index(position), partition))
    }

    /// The name of a partition's folder: `orders-3`, as Kafka names it.
    pub fn partition_folder(&self, partition: PartitionIndex) -> String {
        format!("{}-{partition}", self.name)
    }

    /// That of the partition with the most replicas.
    pub fn replication_factor(&self) -> usize {
        let partitions = self.partitions.iter();
        let factors = partitions.map(PartitionImage::replication_factor);
        factors.max().unwrap_or(0)
    }

    /// How many replicas of this partition of it must be in sync for anything to be committed. A leader may ask
    /// for more, never for fewer: the eligible replicas count on it.
    pub fn min_in_sync(&self, partition: &PartitionImage) -> usize {
        self.min_in_sync_of(partition.replication_factor())
    }

    /// With so many replicas, one stopped broker stops all produces with acks=all, though others hold the records.
    pub fn needs_all_of(&self, factor: usize) -> bool {
        factor > 1 && self.min_in_sync_of(factor) >= factor
    }

    fn min_in_sync_of(&self, factor: usize) -> usize {
        if self.has_safe_minimum && factor < SAFE_FACTOR {
            return 1;
        }
        let wanted = usize::from(self.config.min_insync_replicas);
        wanted.min(factor).max(1)
    }

    /// Where the in-sync set has the minimum, the high watermark moves without the eligible replicas.
    pub(super) fn drop_overtaken_eligible(&mut self) {
        for at in 0..self.partitions.len() {
            let partition = &self.partitions[at];
            if partition.in_sync_replicas.len() >= self.min_in_sync(partition) {
                self.partitions[at].eligible.clear();
                self.partitions[at].unverified.clear();
            }
        }
    }
}
