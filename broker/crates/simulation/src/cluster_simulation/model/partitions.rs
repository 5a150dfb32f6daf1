//! Tracks each partition's metadata over time, to decide which data loss is permitted.

use std::collections::{BTreeMap, BTreeSet};

use corelog_metadata::{MetadataImage, PartitionImage, RemoteRange, TopicImage};
use corelog_protocol::{BrokerId, Durability, LeaderEpoch, Offset};

use super::super::plan::{Node, node_of};
use super::history::{Cause, History};
use super::repairs::Repairs;
use super::{Model, PartitionId, ensure};

#[derive(Default)]
pub(crate) struct Partitions(pub(super) BTreeMap<PartitionId, Partition>);

#[derive(Default)]
pub(super) struct Partition {
    pub(super) name: String,
    pub(super) history: History,
    pub(super) repairs: Repairs,
    /// Every node that was ever a replica.
    hosts: BTreeSet<Node>,
    /// Whether it ever had a single replica.
    pub(super) was_alone: bool,
    pub(super) was_replicated: bool,
    /// The fewest replicas that ever had to hold a committed record.
    fewest_holders: usize,
    /// Every durability that its topic ever had.
    durabilities: Vec<Durability>,
    /// Compaction may rewrite its batches during the run.
    pub(super) is_compacted: bool,
    /// It has the gaps of its source.
    pub(super) is_mirror: bool,
    /// What the newest image records of a tiered partition.
    pub(super) remote: Option<RemoteRange>,
    /// The records below this offset came from a restore, so only the store has ever had them.
    pub(super) restored_end: Offset,
    /// An unclean election was allowed, or asked for.
    may_be_unclean: bool,
    /// The leader epochs in which it was recovering, each with the epoch in which that began.
    pub(super) recoveries: BTreeMap<LeaderEpoch, LeaderEpoch>,
    /// The leader epochs that began with a leader transfer.
    pub(super) transferred_epochs: BTreeSet<LeaderEpoch>,
    /// The highest offset in any DeleteRecords request, or the highest start that `retention.*` allows.
    pub(super) deletable_below: Offset,
    /// How many of the newest offsets retention must keep. `None` if it deletes nothing, or is tiered.
    pub(super) retained_offsets: Option<i64>,
    /// On a full disk a leader applies retention without waiting for its followers.
    pub(super) expires_on_full_disks: bool,
    /// The highest latest offset that ListOffsets has returned.
    pub(super) listed_end: Offset,
}

impl Partitions {
    pub(crate) fn may_be_deleted(&mut self, partition_id: PartitionId, below: Offset) {
        let partition = self.0.get_mut(&partition_id).unwrap();
        partition.deletable_below = partition.deletable_below.max(below);
    }

    /// From now on, retention may delete all but this many of the newest offsets.
    pub(crate) fn retains(&mut self, partition_id: PartitionId, offsets: i64) {
        self.0.get_mut(&partition_id).unwrap().retained_offsets = Some(offsets);
    }

    pub(crate) fn expires_on_full_disks(&mut self, partition_id: PartitionId) {
        self.0.get_mut(&partition_id).unwrap().expires_on_full_disks = true;
    }

    /// Records a replica's log end offset, from which retention counts back.
    pub(super) fn has_grown_to(&mut self, partition_id: PartitionId, end: Offset) {
        if let Some(retained) = self.0[&partition_id].retained_offsets {
            self.may_be_deleted(partition_id, Offset::new((end.get() - retained).max(0)));
        }
    }

    pub(crate) fn deletable_below(&self, partition_id: PartitionId) -> Offset {
        self.0[&partition_id].deletable_below
    }

    pub(crate) fn may_be_elected_uncleanly(&mut self, partition_id: PartitionId) {
        self.0.get_mut(&partition_id).unwrap().may_be_unclean = true;
    }

    /// For an internal partition once a repair may close its segment, which lets it be compacted.
    pub(crate) fn set_compacted(&mut self, partition_id: PartitionId) {
        self.0.get_mut(&partition_id).unwrap().is_compacted = true;
    }

    pub(crate) fn is_compacted(&self, partition_id: PartitionId) -> bool {
        self.0[&partition_id].is_compacted
    }

    /// The highest high watermark exposed by any leader.
    pub(crate) fn committed_end(&self, partition_id: PartitionId) -> Offset {
        self.0[&partition_id].history.committed.end
    }

    pub(crate) fn weakest_durability(&self, partition_id: PartitionId) -> Durability {
        self.0[&partition_id].weakest_durability()
    }
}

impl Partition {
    fn learn(&mut self, topic: &TopicImage, state: &PartitionImage) {
        let config = &topic.config;
        let isr_and_elr = topic.min_in_sync(state);
        self.fewest_holders = match self.hosts.is_empty() {
            true => isr_and_elr.min(state.in_sync_replicas.len()),
            false => isr_and_elr.min(self.fewest_holders),
        };
        self.hosts
            .extend(state.replicas.iter().copied().map(node_of));
        self.was_alone |= state.replicas.len() == 1;
        self.was_replicated |= state.replicas.len() > 1;
        if !self.durabilities.contains(&config.durability) {
            self.durabilities.push(config.durability);
        }
        let has = |name, value| topic.configs.get(name).is_some_and(|it| it == value);
        self.is_compacted |= !topic.internal
            && ["compact", "compact,delete"]
                .into_iter()
                .any(|it| has("cleanup.policy", it));
        self.is_mirror = topic.mirror.is_some();
        self.may_be_unclean |= has("unclean.leader.election.enable", "true");
        if let Some(since) = state.recovering_since {
            self.recoveries.insert(state.leader_epoch, since);
        }
        // A reversal removes committed records, as an unclean election does.
        if let Some(first) = topic
            .mirror
            .as_ref()
            .filter(|it| !it.reversed_ends.is_empty())
            .map(|it| it.epochs.first)
        {
            self.recoveries.entry(first).or_insert(first);
            self.may_be_unclean = true;
        }
        if state.is_leader_transferred {
            self.transferred_epochs.insert(state.leader_epoch);
        }
    }

    pub(super) fn weakest_durability(&self) -> Durability {
        let levels = [Durability::Memory, Durability::Written, Durability::Sync];
        let weakest = levels.into_iter().find(|it| self.durabilities.contains(it));
        weakest.unwrap()
    }

    /// Whether an image up to `epoch` began a recovery whose leader has not been observed yet.
    pub(super) fn awaits_loss_point(&self, epoch: LeaderEpoch) -> bool {
        let mut marks = self.recoveries.range(..=epoch);
        marks.any(|(_, since)| *since > self.history.since())
    }

    /// Whether no data loss has occurred or been permitted.
    pub(super) fn is_lossless(&self) -> bool {
        self.history.breaks.is_empty() && self.recoveries.is_empty()
    }
}

impl Model {
    /// Records and checks a new image.
    pub(super) fn learn(&mut self, image: &MetadataImage) -> Result<(), String> {
        for topic in image.topics() {
            for (index, state) in topic.indexed_partitions() {
                let partition_id = (topic.id, index);
                let partition =
                    self.partitions
                        .0
                        .entry(partition_id)
                        .or_insert_with(|| Partition {
                            name: topic.partition_dir_name(index),
                            ..Partition::default()
                        });
                let range = image.remote.range(topic.id, index);
                if let Some(restored) = range.filter(|_| partition.hosts.is_empty()) {
                    partition.history.committed.end = restored.end;
                    partition.restored_end = restored.end;
                }
                partition.learn(topic, state);
                // Images may be observed out of order.
                let ranges = [partition.remote, range].into_iter();
                partition.remote = ranges.flatten().max_by_key(|it| (it.end, it.start));
                let expires = topic
                    .config
                    .retention_ms
                    .is_some_and(|it| it.as_secs() < 60)
                    || topic.config.retention_bytes.is_some();
                if let Some(range) = partition.remote.filter(|_| expires) {
                    partition.deletable_below = partition.deletable_below.max(range.start);
                }
                let checked = self.check_state(image, partition_id, state);
                checked.map_err(|why| {
                    let (name, offset) = (&topic.name, image.offset);
                    format!("{name}-{index} {why}, at offset {offset}: {state:?}")
                })?;
                self.check_holders(partition_id)?;
            }
        }
        Ok(())
    }

    fn check_state(
        &self,
        image: &MetadataImage,
        partition_id: PartitionId,
        state: &PartitionImage,
    ) -> Result<(), String> {
        let is_in_sync = |it: &BrokerId| state.in_sync_replicas.contains(it);
        ensure!(
            (state.leader).is_none_or(|it| is_in_sync(&it) && image.is_live(it)),
            "has a leader that is fenced, or not in sync"
        );
        ensure!(
            state.isr_and_elr().all(|it| state.replicas.contains(&it))
                && !state.eligible.iter().any(is_in_sync),
            "has sets that do not fit its replicas"
        );
        let partition = &self.partitions.0[&partition_id];
        ensure!(
            state.recovering_since.is_none()
                || partition.may_be_unclean
                || self.lossy_hosts(partition) >= partition.fewest_holders,
            "is recovering, although a replica that held all has lost nothing"
        );
        Ok(())
    }

    /// How many of the partition's past and present replicas may have lost data.
    fn lossy_hosts(&self, partition: &Partition) -> usize {
        let durability = partition.weakest_durability();
        let is_lossy = |node: &&Node| {
            self.metadata.is_given_up(**node)
                || self.bad_disks.is_one_of_several(**node)
                || self.process_runs.may_have_lost(**node, durability)
        };
        partition.hosts.iter().filter(is_lossy).count()
    }

    /// Whether the partition may lose records without being marked as recovering. That is possible
    /// if no other replica could detect the loss, or if the topic's durability changed after the
    /// write. It is also possible with several corrupted disks, but must then be
    /// [reported](Model::is_short) in another way.
    pub(super) fn may_lose_unmarked(&self, partition: &Partition) -> bool {
        (partition.was_alone || partition.durabilities.len() > 1 || self.bad_disks.are_several())
            && self.lossy_hosts(partition) > 0
    }

    /// Why `node` may lack records when it becomes leader.
    pub(super) fn cause_of_loss(&self, partition: &Partition, node: Node) -> Cause {
        match partition.may_be_unclean || self.has_lost_a_disk_of(partition) {
            true => Cause::Unclean,
            false => Cause::Unflushed(node),
        }
    }

    fn has_lost_a_disk_of(&self, partition: &Partition) -> bool {
        (partition.hosts.iter())
            .any(|node| self.metadata.is_given_up(*node) || self.bad_disks.is_one_of_several(*node))
    }

    /// Whether the lost disk may have held the last complete copy.
    pub(crate) fn may_need_rescue(&self, partition_id: PartitionId) -> bool {
        let partition = &self.partitions.0[&partition_id];
        self.has_lost_a_disk_of(partition)
            && self.lossy_hosts(partition) >= partition.fewest_holders
    }

    /// Whether even records fsynced by the whole ISR may be lost.
    pub(crate) fn may_have_lost_anything(&self, partition_id: PartitionId) -> bool {
        let partition = &self.partitions.0[&partition_id];
        let has_lost_a_disk = self.has_lost_a_disk_of(partition);
        has_lost_a_disk && partition.was_alone
            || (has_lost_a_disk || partition.may_be_unclean) && !partition.is_lossless()
    }

    /// The lowest offset from which a permitted loss, after the first `known` ones, may have
    /// replaced records.
    pub(crate) fn first_lost_offset(&self, id: PartitionId, known: usize) -> Option<Offset> {
        let breaks = &self.partitions.0[&id].history.breaks[known..];
        breaks.iter().map(|it| it.kept).min()
    }

    pub(crate) fn has_lost_some_of(&self, topic: &str) -> bool {
        let image = self.metadata.newest();
        let topic = image.as_ref().and_then(|it| it.topic(topic));
        topic.is_some_and(|topic| {
            let mut partitions = topic.indexed_partitions();
            partitions.any(|(index, _)| self.may_have_lost_anything((topic.id, index)))
        })
    }

    pub(crate) fn name_of(&self, partition_id: PartitionId) -> &str {
        &self.partitions.0[&partition_id].name
    }
}
