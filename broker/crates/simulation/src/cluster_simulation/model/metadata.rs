//! Checks that the metadata has a single history: one leader per term and per epoch, equal images
//! at equal offsets, no rollback, and no shard ahead of its node's disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use corelog_metadata::MetadataImage;
use corelog_protocol::{BrokerId, LeaderEpoch};

use super::super::plan::{Node, id_of};
use super::{PartitionId, ProcessRun, ensure};

#[derive(Default)]
pub(crate) struct Metadata {
    /// Every image applied by a shard or loaded at startup, by offset, with its digest.
    images: BTreeMap<i64, (u32, Arc<MetadataImage>)>,
    /// Set where heaps are measured, because an image counts for the broker that built it.
    pub(crate) drops_old_images: bool,
    /// The digests of the dropped images, by offset.
    dropped: BTreeMap<i64, u32>,
    /// The newest image that each node has applied with its current disk.
    applied: BTreeMap<Node, Arc<MetadataImage>>,
    /// Each term's leader, and whether it ran on a replacement disk.
    terms: BTreeMap<u64, (Node, bool)>,
    epochs: BTreeMap<(PartitionId, LeaderEpoch), ProcessRun>,
    /// The latest voter set, with the index of its entry.
    voters: (u64, BTreeSet<BrokerId>),
    /// Voters whose removal was ever requested.
    unconfirmed_voters: BTreeSet<BrokerId>,
    lost_disks: BTreeSet<Node>,
    deletion_requested: BTreeSet<String>,
    /// Whether a reassignment was ever requested.
    pub(crate) has_moves: bool,
}

impl Metadata {
    pub(super) fn opened(&self, node: Node, image: &MetadataImage) -> Result<(), String> {
        let (found, applied) = (image.offset, self.applied_by(node));
        ensure!(
            found >= applied,
            "a shard of broker {} was ahead of its disk: it had applied offset {applied}, and the next \
             start finds {found}",
            id_of(node)
        );
        Ok(())
    }

    /// Returns false if another shard of the node has already applied the image.
    pub(super) fn applied(&mut self, node: Node, image: &Arc<MetadataImage>) -> bool {
        if (self.applied.get(&node)).is_some_and(|it| Arc::ptr_eq(it, image)) {
            return false;
        }
        if image.offset >= self.applied_by(node) {
            self.applied.insert(node, Arc::clone(image));
        }
        true
    }

    /// Checks an image against the known ones, and returns whether it is new.
    pub(super) fn note(&mut self, image: &Arc<MetadataImage>) -> Result<bool, String> {
        if image.offset < 0 || self.applied.values().any(|it| Arc::ptr_eq(it, image)) {
            return Ok(false);
        }
        let (offset, digest) = (image.offset, image.digest());
        if let Some(known) = self.dropped.get(&offset) {
            ensure!(*known == digest, "two images at offset {offset}");
            return Ok(false);
        }
        if let Some((known, other)) = self.images.get(&offset) {
            ensure!(
                *known == digest,
                "two images at offset {offset}:\n{:?}\n{:?}",
                other.to_records(),
                image.to_records()
            );
            return Ok(false);
        }
        if let Some((_, (_, earlier))) = self.images.range(..offset).next_back() {
            self.check_successor(earlier, image)?;
        }
        if let Some((_, (_, later))) = self.images.range(offset..).next() {
            self.check_successor(image, later)?;
        }
        self.images.insert(offset, (digest, Arc::clone(image)));
        if self.drops_old_images && self.images.len() > 2 {
            let (offset, (digest, _)) = self.images.pop_first().unwrap();
            self.dropped.insert(offset, digest);
        }
        Ok(true)
    }

    fn check_successor(
        &self,
        earlier: &MetadataImage,
        later: &MetadataImage,
    ) -> Result<(), String> {
        let checked = self.check_monotonic(earlier, later);
        checked.map_err(|why| format!("from offset {} to {}, {why}", earlier.offset, later.offset))
    }

    fn check_monotonic(
        &self,
        earlier: &MetadataImage,
        later: &MetadataImage,
    ) -> Result<(), String> {
        ensure!(
            earlier.cluster_id == later.cluster_id,
            "the cluster is another"
        );
        ensure!(
            earlier.next_producer_id <= later.next_producer_id,
            "producers' ids are taken back"
        );
        for topic in earlier.topics() {
            let name = &topic.name;
            let Some(then) = later.topic_by_id(topic.id) else {
                ensure!(
                    self.deletion_requested.contains(&**name),
                    "topic {name} is lost"
                );
                continue;
            };
            ensure!(
                topic.partitions.len() <= then.partitions.len(),
                "{name} loses partitions"
            );
            for (index, (one, other)) in topic.partitions.iter().zip(&then.partitions).enumerate() {
                let has_new_leader = other.leader.is_some() && other.leader != one.leader;
                let may_move = topic.internal || self.has_moves || !self.lost_disks.is_empty();
                ensure!(
                    one.leader_epoch <= other.leader_epoch
                        && (!has_new_leader || one.leader_epoch < other.leader_epoch)
                        && (may_move || one.replicas == other.replicas),
                    "{name}-{index} goes from {one:?} to {other:?}"
                );
            }
        }
        Ok(())
    }

    /// Returns whether the term is new.
    pub(super) fn leads_term(&mut self, node: Node, term: u64) -> Result<bool, String> {
        let leader = (node, self.is_given_up(node));
        let before = self.terms.insert(term, leader);
        ensure!(
            before.is_none_or(|it| it == leader),
            "two leaders of term {term}: {before:?} and {leader:?}"
        );
        Ok(before.is_none())
    }

    /// Two runs of one broker count as different leaders, because the second may lack the first's
    /// writes.
    pub(crate) fn leads_partition(
        &mut self,
        process_run: ProcessRun,
        partition_id: PartitionId,
        epoch: LeaderEpoch,
    ) -> Result<(), String> {
        let first = *self
            .epochs
            .entry((partition_id, epoch))
            .or_insert(process_run);
        ensure!(
            first == process_run,
            "two leaders of epoch {epoch} of {}: {first:?} and {process_run:?}",
            self.name_of(partition_id)
        );
        Ok(())
    }

    /// Returns whether the voter set changed.
    pub(super) fn vote(&mut self, index: u64, voters: BTreeSet<BrokerId>) -> bool {
        if index < self.voters.0 {
            return false;
        }
        let (_, before) = std::mem::replace(&mut self.voters, (index, voters));
        !before.is_empty() && before != self.voters.1
    }

    pub(crate) fn voters(&self) -> &BTreeSet<BrokerId> {
        &self.voters.1
    }

    /// The voters that no request in flight can remove.
    pub(crate) fn confirmed_voters(&self) -> BTreeSet<BrokerId> {
        self.voters() - &self.unconfirmed_voters
    }

    pub(crate) fn may_lose_its_vote(&mut self, broker: BrokerId) {
        self.unconfirmed_voters.insert(broker);
    }

    pub(crate) fn can_lose_a_disk(&self) -> bool {
        self.lost_disks.is_empty() && self.confirmed_voters().len() >= 3
    }

    pub(crate) fn loses_its_disk(&mut self, node: Node) {
        self.lost_disks.insert(node);
        self.applied.remove(&node);
    }

    /// Allows the node's disk to hold less than its shards had applied.
    pub(super) fn may_have_forgotten(&mut self, node: Node) {
        self.applied.remove(&node);
    }

    pub(crate) fn is_given_up(&self, node: Node) -> bool {
        self.lost_disks.contains(&node)
    }

    pub(crate) fn may_be_deleted(&mut self, topic: &str) {
        self.deletion_requested.insert(topic.to_owned());
    }

    pub(super) fn is_deletion_requested(&self, topic: &str) -> bool {
        self.deletion_requested.contains(topic)
    }

    /// The leader of the latest term, which may be gone.
    pub(crate) fn controller(&self) -> Option<Node> {
        self.terms.values().next_back().map(|(node, _)| *node)
    }

    pub(crate) fn applied_by(&self, node: Node) -> i64 {
        self.applied.get(&node).map_or(-1, |image| image.offset)
    }

    pub(crate) fn newest(&self) -> Option<Arc<MetadataImage>> {
        self.images().next_back().cloned()
    }

    fn images(&self) -> impl DoubleEndedIterator<Item = &Arc<MetadataImage>> {
        self.images.values().map(|(_, image)| image)
    }

    fn name_of(&self, (topic, index): PartitionId) -> String {
        let name = self
            .images()
            .find_map(|it| Some(&*it.topic_by_id(topic)?.name));
        format!("{}-{index}", name.unwrap_or("?"))
    }
}
