//! Pending offsets, committed in transactions that are still open (KIP-447).
//!
//! A pending offset takes effect with its commit marker, unless a later record for the same key has
//! taken effect by then. So the last committed record in log order wins, regardless of marker
//! order. Compaction keeps that same record.

use std::collections::{BTreeMap, BTreeSet};

use corelog_protocol::kafka::GroupRecord;
use corelog_protocol::{PartitionIndex, ProducerEpoch, ProducerId, TransactionOutcome};
use corelog_types::{GroupId, Marker, ProducerIdAndEpoch};

use super::group::Group;
use super::offsets::OffsetAndMetadata;
use super::{Coordinator, group_of};

/// One group's pending offsets for one topic. Each partition's list is non-empty, in log order, and
/// newer than the committed offset.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Pending(BTreeMap<PartitionIndex, Vec<(ProducerId, OffsetAndMetadata)>>);

impl Pending {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = PartitionIndex> {
        self.0.keys().copied()
    }

    pub(super) fn last(&self, partition: PartitionIndex) -> Option<&OffsetAndMetadata> {
        self.0.get(&partition)?.last().map(|(_, offset)| offset)
    }

    pub(super) fn add(
        &mut self,
        partition: PartitionIndex,
        by: ProducerId,
        offset: OffsetAndMetadata,
    ) {
        let pending = self.0.entry(partition).or_default();
        pending.retain(|(producer, _)| *producer != by);
        pending.push((by, offset));
    }

    /// Drops the partition's pending offsets, because a later record has taken effect.
    pub(super) fn supersede(&mut self, partition: PartitionIndex) {
        self.0.remove(&partition);
    }

    /// Ends the producer's transaction. Returns its offset if that now takes effect.
    pub(super) fn end(
        &mut self,
        partition: PartitionIndex,
        by: ProducerId,
        outcome: TransactionOutcome,
    ) -> Option<OffsetAndMetadata> {
        let pending = self.0.get_mut(&partition)?;
        let position = pending.iter().position(|(producer, _)| *producer == by)?;
        let (_, offset) = pending.remove(position);
        let is_commit = outcome == TransactionOutcome::Commit;
        if is_commit {
            pending.drain(..position);
        }
        if pending.is_empty() {
            self.0.remove(&partition);
        }
        is_commit.then_some(offset)
    }
}

/// Indexes pending offsets by producer id, for applying markers.
#[derive(Debug, Default)]
pub(super) struct OpenTransactions {
    by_producer: BTreeMap<ProducerId, OpenTransaction>,
    /// The total number of indexed offsets, including superseded ones.
    offsets: usize,
}

#[derive(Debug)]
struct OpenTransaction {
    epoch: ProducerEpoch,
    offsets: BTreeMap<GroupId, BTreeSet<(String, PartitionIndex)>>,
}

impl OpenTransactions {
    pub(super) fn offsets(&self) -> usize {
        self.offsets
    }

    fn add(
        &mut self,
        by: ProducerIdAndEpoch,
        group_id: GroupId,
        topic: &str,
        partition: PartitionIndex,
    ) {
        let open = self.by_producer.entry(by.id).or_insert(OpenTransaction {
            epoch: by.epoch,
            offsets: BTreeMap::new(),
        });
        open.epoch = by.epoch;
        let of_group = open.offsets.entry(group_id).or_default();
        self.offsets += usize::from(of_group.insert((topic.to_owned(), partition)));
    }
}

impl Coordinator {
    /// Applies a new or replayed transactional record. Only offset commits wait for the marker; no
    /// other record is written transactionally.
    pub fn apply_in_transaction(&mut self, by: ProducerIdAndEpoch, record: &GroupRecord) {
        let GroupRecord::OffsetCommit {
            topic,
            partition,
            value: Some(value),
            ..
        } = record
        else {
            return self.apply(record);
        };
        let Some(group_id) = group_of(record) else {
            return;
        };
        let group = self.groups.entry(group_id.clone());
        let offsets = &mut group.or_insert_with(Group::new).offsets;
        offsets.apply_pending(topic, *partition, by.id, value);
        self.open.add(by, group_id, topic, *partition);
    }

    /// Applies a marker from the log. Returns the affected groups.
    pub fn apply_marker(
        &mut self,
        producer: ProducerId,
        outcome: TransactionOutcome,
    ) -> Vec<GroupId> {
        let Some(ended) = self.open.by_producer.remove(&producer) else {
            return Vec::new();
        };
        for (group_id, offsets) in &ended.offsets {
            self.open.offsets -= offsets.len();
            let Some(group) = self.groups.get_mut(group_id) else {
                continue;
            };
            for (topic, partition) in offsets {
                let offsets = &mut group.offsets;
                offsets.end_pending(topic, *partition, producer, outcome);
            }
        }
        assert_eq!(
            self.open.offsets == 0,
            self.open.by_producer.is_empty(),
            "the offset count matches the index"
        );
        ended.offsets.into_keys().collect()
    }

    /// Applies a marker that has just become durable. As in the partition, it only ends a
    /// transaction with exactly its epoch.
    pub fn end_transaction(&mut self, marker: &Marker) {
        if self.has_offsets_of(marker.producer) {
            for group_id in self.apply_marker(marker.producer.id, marker.outcome) {
                self.remove_or_reschedule(&group_id);
            }
        }
    }

    /// Whether the producer's open transaction has committed offsets here.
    pub fn has_offsets_of(&self, producer: ProducerIdAndEpoch) -> bool {
        let open = self.open.by_producer.get(&producer.id);
        open.is_some_and(|open| open.epoch == producer.epoch)
    }
}
