//! A topic's state in the metadata image.

use std::collections::BTreeMap;
use std::sync::Arc;

use corelog_config::TopicConfig;
use corelog_protocol::{PartitionIndex, TopicId};

use super::defaults::IMPLICIT_MIN_ISR_FACTOR;
use super::{Mirror, PartitionImage};

/// One topic.
#[derive(Clone, PartialEq, Debug)]
pub struct TopicImage {
    pub id: TopicId,
    pub name: Arc<str>,
    /// True for `__consumer_offsets` and `__transaction_state`.
    pub internal: bool,
    /// The topic's config overrides.
    pub configs: BTreeMap<String, String>,
    /// The effective config.
    pub config: Arc<TopicConfig>,
    /// `min.insync.replicas` is not set anywhere, so the value in `config` applies only to
    /// partitions with enough replicas.
    pub(super) has_implicit_min_isr: bool,
    /// By partition index.
    pub partitions: Vec<PartitionImage>,
    /// Set if the topic is a mirror, or was one.
    pub mirror: Option<Arc<Mirror>>,
}

impl TopicImage {
    /// Whether a client-supplied partition index exists.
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

    /// The name of a partition's directory: `orders-3`, as Kafka names it.
    pub fn partition_dir_name(&self, partition: PartitionIndex) -> String {
        format!("{}-{partition}", self.name)
    }

    /// The highest replication factor among the partitions.
    pub fn replication_factor(&self) -> usize {
        let partitions = self.partitions.iter();
        let factors = partitions.map(PartitionImage::replication_factor);
        factors.max().unwrap_or(0)
    }

    /// The partition's effective min ISR, below which nothing is committed. A leader may require
    /// more but never fewer, because the ELR relies on it.
    pub fn min_in_sync(&self, partition: &PartitionImage) -> usize {
        self.min_in_sync_of(partition.replication_factor())
    }

    /// Whether min ISR equals a replication factor above 1, so that one stopped broker blocks all
    /// acks=all produces.
    pub fn min_isr_requires_all(&self, factor: usize) -> bool {
        factor > 1 && self.min_in_sync_of(factor) >= factor
    }

    fn min_in_sync_of(&self, factor: usize) -> usize {
        if self.has_implicit_min_isr && factor < IMPLICIT_MIN_ISR_FACTOR {
            return 1;
        }
        let wanted = usize::from(self.config.min_insync_replicas);
        wanted.min(factor).max(1)
    }

    /// Clears the ELR of partitions that meet min ISR, since their high watermark advances without
    /// its members.
    pub(super) fn clear_stale_elr(&mut self) {
        for at in 0..self.partitions.len() {
            let partition = &self.partitions[at];
            if partition.in_sync_replicas.len() >= self.min_in_sync(partition) {
                self.partitions[at].eligible.clear();
                self.partitions[at].unverified.clear();
            }
        }
    }
}
