//! Offsets that were committed in transactions which have not ended (KIP-447).
//!
//! Such an offset counts once a marker says that its transaction was committed, and only if no record behind
//! it in the log counts by then. So of all records of one key that count, the last in the log wins, whenever
//! their markers come. That is the record that compaction keeps.

use std::collections::{BTreeMap, BTreeSet};

use corelog_protocol::kafka::GroupRecord;
use corelog_protocol::{PartitionIndex, ProducerEpoch, ProducerId, TransactionOutcome};
use corelog_types::{GroupId, Identity, Marker};

use super::group::Group;
use super::offsets::Committed;
use super::{Coordinator, group_of};

/// The pending offsets of one topic in one group. Those of a partition are in the order of the log, all behind
/// the record that counts, and there is at least one.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Pending(BTreeMap<PartitionIndex, Vec<(ProducerId, Committed)>>);

impl Pending {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = PartitionIndex> {
        self.0.keys().copied()
    }

    pub(super) fn last(&self, partition: PartitionIndex) -> Option<&Committed> {
        self.0.get(&partition)?.last().map(|(_, offset)| offset)
    }

    pub(super) fn add(&mut self, partition: PartitionIndex, by: ProducerId, offset: Committed) {
        let pending = self.0.entry(partition).or_default();
        pending.retain(|(producer, _)| *producer != by);
        pending.push((by, offset));
    }

    /// A record that counts stands behind them: they never will.
    pub(super) fn supersede(&mut self, partition: PartitionIndex) {
        self.0.remove(&partition);
    }

    /// The producer's transaction has ended. Its offset comes out if it counts from now on.
    pub(super) fn end(
        &mut self,
        partition: PartitionIndex,
        by: ProducerId,
        outcome: TransactionOutcome,
    ) -> Option<Committed> {
        let pending = self.0.get_mut(&partition)?;
        let position = pending.iter().position(|(producer, _)| *producer == by)?;
        let (_, offset) = pending.remove(position);
        let counts = outcome == TransactionOutcome::Commit;
        if counts {
            pending.drain(..position);
        }
        if pending.is_empty() {
            self.0.remove(&partition);
        }
        counts.then_some(offset)
    }
}

/// Where a marker finds what it ends.
#[derive(Debug, Default)]
pub(super) struct OpenTransactions {
    by_producer: BTreeMap<ProducerId, OpenTransaction>,
    /// How many offsets they name together, those that were superseded since included.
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

    fn note(&mut self, by: Identity, group_id: GroupId, topic: &str, partition: PartitionIndex) {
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
    /// Puts a record of a producer's transaction into effect: one that was just decided, or one that is read
    /// again. Only offsets wait for the marker; nobody writes anything else in a transaction.
    pub fn apply_in_transaction(&mut self, by: Identity, record: &GroupRecord) {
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
        self.open.note(by, group_id, topic, *partition);
    }

    /// Puts a marker that is in the partition into effect. The groups that it concerns come out.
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
        ended.offsets.into_keys().collect()
    }

    /// The partition has taken a marker, durably. As there, it ends a transaction of exactly its epoch.
    pub fn end_transaction(&mut self, marker: &Marker) {
        if self.has_offsets_of(marker.producer) {
            for group_id in self.apply_marker(marker.producer.id, marker.outcome) {
                self.settle(&group_id);
            }
        }
    }

    /// Whether the producer's open transaction has brought offsets.
    pub fn has_offsets_of(&self, producer: Identity) -> bool {
        let open = self.open.by_producer.get(&producer.id);
        open.is_some_and(|open| open.epoch == producer.epoch)
    }
}
