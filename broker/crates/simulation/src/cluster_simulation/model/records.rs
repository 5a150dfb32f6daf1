//! Tracks every produced record with its acknowledgements and reads, to detect loss, duplication
//! and reordering.

use std::collections::BTreeMap;

use corelog_log::observer::ObservedBatch;
use corelog_protocol::{Durability, LeaderEpoch, Offset, ProducerId, TransactionOutcome};

use super::super::plan::Node;
use super::history::{Cause, LossPoint};
use super::{Model, PartitionId, ProcessRun, Transaction, ensure};

/// The number of a record, which is also its content.
pub(crate) type Value = usize;

/// A record's key is its value modulo this, unless [another is set](Records::set_key).
pub(crate) const KEYS: usize = 7;

pub(crate) fn key_of(value: Value) -> u8 {
    (value % KEYS) as u8
}

/// A broker's response that places a record at an offset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Observation {
    pub(crate) kind: ObservationKind,
    pub(crate) offset: Offset,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) durability: Durability,
    pub(crate) by: ProcessRun,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ObservationKind {
    AcksAll,
    AcksOne,
    /// There is no response: the leader was seen to append the record.
    AcksZero,
    Read,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct FetchedRecord {
    pub(crate) partition_id: PartitionId,
    pub(crate) offset: Offset,
    pub(crate) value: Value,
    pub(crate) producer: Option<ProducerId>,
    pub(crate) status: TransactionStatus,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TransactionStatus {
    /// Not transactional.
    Plain,
    Open,
    Ended(TransactionOutcome),
}

pub(super) struct Sent {
    partition_id: PartitionId,
    key: u8,
    is_tombstone: bool,
    pub(super) transaction: Option<Transaction>,
    observations: Vec<Observation>,
}

#[derive(Default)]
pub(crate) struct Records {
    pub(super) sent: Vec<Sent>,
    /// The record that was first acknowledged at acks=all, or read, at each offset.
    committed: BTreeMap<(PartitionId, Offset), Value>,
    /// All leader changes but those after `failed_leaders` are planned, so acks=0 and acks=1 must
    /// be as safe as acks=all.
    pub(crate) are_moves_planned: bool,
    /// The epochs whose leader was hit by a fault, each with the high watermark at that time.
    failed_leaders: BTreeMap<(PartitionId, LeaderEpoch), Offset>,
    /// The records sent with acks=0 that no leader has appended yet, by their partition's
    /// directory and their batch's CRC.
    pub(crate) unappended: BTreeMap<(String, u32), Vec<Value>>,
}

impl Records {
    pub(crate) fn send(
        &mut self,
        partition_id: PartitionId,
        transaction: Option<Transaction>,
    ) -> Value {
        self.sent.push(Sent {
            partition_id,
            key: key_of(self.sent.len()),
            is_tombstone: false,
            transaction,
            observations: Vec::new(),
        });
        self.sent.len() - 1
    }

    pub(crate) fn set_key(&mut self, value: Value, key: u8, is_tombstone: bool) {
        (self.sent[value].key, self.sent[value].is_tombstone) = (key, is_tombstone);
    }

    /// The offset of each key's last tombstone: among those known to be committed, or else among all
    /// that a leader has appended and that no other record is known to have replaced.
    fn last_tombstones(&self, is_certain: bool) -> BTreeMap<(PartitionId, u8), Offset> {
        let mut offsets = BTreeMap::new();
        for (value, sent) in self.sent.iter().enumerate().filter(|it| it.1.is_tombstone) {
            for offset in sent.observations.iter().map(|it| it.offset) {
                let committed = self.committed.get(&(sent.partition_id, offset));
                if committed.map_or(!is_certain, |it| *it == value) {
                    let last = offsets
                        .entry((sent.partition_id, sent.key))
                        .or_insert(offset);
                    *last = offset.max(*last);
                }
            }
        }
        offsets
    }
}

impl ObservationKind {
    fn is_committed(self) -> bool {
        matches!(self, Self::AcksAll | Self::Read)
    }
}

impl Model {
    /// Permits the loss of what the leader of `epoch` has not committed yet.
    pub(crate) fn leader_has_failed(&mut self, partition_id: PartitionId, epoch: LeaderEpoch) {
        let committed_end = self.partitions.committed_end(partition_id);
        self.records
            .failed_leaders
            .entry((partition_id, epoch))
            .or_insert(committed_end);
    }

    /// Observes the records of an appended batch, if it was sent with acks=0.
    pub(super) fn observe_unacknowledged(
        &mut self,
        node: Node,
        batch: ObservedBatch,
    ) -> Result<(), String> {
        let values = self.records.unappended.remove(&(batch.folder, batch.crc));
        for (value, offset) in values.into_iter().flatten().zip(batch.base_offset.get()..) {
            let observation = Observation {
                kind: ObservationKind::AcksZero,
                offset: Offset::new(offset),
                epoch: batch.leader_epoch.unwrap(),
                durability: Durability::Memory,
                by: self.process_runs.now(node),
            };
            self.record_observation(value, observation)?;
        }
        Ok(())
    }

    pub(crate) fn record_observation(
        &mut self,
        value: Value,
        observation: Observation,
    ) -> Result<(), String> {
        self.count(match observation.kind {
            ObservationKind::AcksAll => "records acknowledged",
            ObservationKind::AcksOne => "records acknowledged at acks=1",
            ObservationKind::AcksZero => "records appended at acks=0",
            ObservationKind::Read => "records read",
        });
        let sent = &mut self.records.sent[value];
        let is_it =
            |it: &Observation| (it.kind, it.offset) == (observation.kind, observation.offset);
        if !sent.observations.iter().any(is_it) {
            sent.observations.push(observation);
        }
        let partition = &self.partitions.0[&sent.partition_id];
        if !observation.kind.is_committed() || !partition.is_lossless() {
            return Ok(());
        }
        let (name, offset) = (&partition.name, observation.offset);
        let committed_end = partition.history.committed.end;
        ensure!(
            offset < committed_end,
            "an offset is exposed before its commit: {name} is committed below {committed_end}, and {value} has \
             {observation:?}"
        );
        let first = *(self.records.committed.entry((sent.partition_id, offset))).or_insert(value);
        ensure!(
            first == value,
            "a record of {name} is lost: offset {offset} was committed with {first}, and {value} has {observation:?}"
        );
        // A recopied log has no producer state for the records that were deleted before.
        let is_other = |it: &&Observation| {
            it.kind.is_committed()
                && it.offset != offset
                && it.offset.min(offset) >= partition.deletable_below
        };
        let other = sent.observations.iter().find(is_other);
        ensure!(
            other.is_none(),
            "{name} holds a record twice: {value}, with {other:?} and {observation:?}"
        );
        Ok(())
    }

    /// Checks a fetched record.
    pub(crate) fn read(
        &mut self,
        record: &FetchedRecord,
        observation: Observation,
    ) -> Result<(), String> {
        self.check_was_sent(record)?;
        self.check_transaction_status(record)?;
        self.record_observation(record.value, observation)
    }

    /// Whether the record was acknowledged, and no fault permits its loss.
    pub(crate) fn must_survive(&self, value: Value) -> bool {
        let Sent {
            partition_id,
            observations,
            ..
        } = &self.records.sent[value];
        observations
            .iter()
            .any(|it| self.loss_reason(*partition_id, it).is_none())
    }

    /// The reason why an observed record is allowed to be missing, if any.
    fn loss_reason(
        &self,
        partition_id: PartitionId,
        observation: &Observation,
    ) -> Option<&'static str> {
        let partition = &self.partitions.0[&partition_id];
        let is_lost_by = |it: &LossPoint| {
            let is_hit = match it.cause {
                Cause::Unclean => true,
                Cause::Unflushed(node) if node == observation.by.node => !self
                    .process_runs
                    .keep(observation.by, observation.durability),
                Cause::Unflushed(_) => observation.durability != Durability::Sync,
            };
            is_hit && observation.epoch < it.epoch && observation.offset >= it.kept
        };
        let image = self.metadata.newest().unwrap();
        if image.topic_by_id(partition_id.0).is_none()
            || observation.offset < partition.deletable_below
        {
            Some("records deleted")
        } else if partition.repairs.given_up.contains(&observation.offset) {
            Some("records given up")
        } else if self
            .bad_disks
            .is_unreadable(partition_id, observation.offset)
        {
            Some("records offline")
        } else if partition.history.breaks.iter().any(is_lost_by) {
            Some("records lost as allowed")
        } else {
            let mut failures = self.records.failed_leaders.iter();
            let has_leader_failed = failures.any(|(&(id, epoch), &committed_end)| {
                id == partition_id
                    && observation.epoch <= epoch
                    && observation.offset >= committed_end
            });
            let may_be_lost =
                partition.was_replicated && (has_leader_failed || !self.records.are_moves_planned);
            (!observation.kind.is_committed() && may_be_lost).then_some("records lost at acks=1")
        }
    }

    fn check_was_sent(&self, record: &FetchedRecord) -> Result<(), String> {
        let sent = self.records.sent.get(record.value);
        ensure!(
            sent.is_some_and(|it| it.partition_id == record.partition_id),
            "{} holds {record:?}, which nobody sent there",
            self.name_of(record.partition_id)
        );
        Ok(())
    }

    /// Checks the final contents of all partitions. Each partition's records must be in offset
    /// order.
    pub(crate) fn check_records(&mut self, stored: &[FetchedRecord]) -> Result<(), String> {
        // After a loss, other records may have taken these offsets.
        (self.records.committed).retain(|(id, _), _| self.partitions.0[id].is_lossless());
        let mut found: BTreeMap<Value, &FetchedRecord> = BTreeMap::new();
        let mut last_of_producers = BTreeMap::new();
        let mut last_of_keys = BTreeMap::new();
        for record in stored {
            self.check_was_sent(record)?;
            let (partition_id, name) = (record.partition_id, self.name_of(record.partition_id));
            let before = found.insert(record.value, record);
            ensure!(
                before.is_none(),
                "{name} holds a record twice: {before:?} and {record:?}"
            );
            let before = (record.producer)
                .and_then(|id| last_of_producers.insert((partition_id, id), record));
            ensure!(
                before.is_none_or(|it| it.value < record.value),
                "{name} holds records out of order: {before:?} and {record:?}"
            );
            if record.status != TransactionStatus::Ended(TransactionOutcome::Abort) {
                last_of_keys.insert(
                    (partition_id, self.records.sent[record.value].key),
                    record.offset,
                );
            }
        }
        for ((partition_id, key), tombstone) in self.records.last_tombstones(true) {
            let last = last_of_keys.get(&(partition_id, key));
            let is_deleted = |it: &Offset| {
                *it < tombstone
                    && !self.records.sent[self.records.committed[&(partition_id, *it)]].is_tombstone
            };
            ensure!(
                !last.is_some_and(is_deleted),
                "a record of {} has outlived its tombstone: it is at {last:?}, and that was at {tombstone}",
                self.name_of(partition_id)
            );
        }
        let tombstones = self.records.last_tombstones(false);
        for value in 0..self.records.sent.len() {
            let (partition_id, offset) = (
                self.records.sent[value].partition_id,
                found.get(&value).map(|it| it.offset),
            );
            let Sent {
                key, transaction, ..
            } = self.records.sent[value];
            let is_uncommitted = transaction.is_some_and(|it| !self.transactions.is_committed(it));
            for observation in std::mem::take(&mut self.records.sent[value].observations) {
                if observation.kind == ObservationKind::AcksOne {
                    self.check_leader_transfer(
                        partition_id,
                        observation.epoch,
                        observation.offset,
                    )?;
                }
                if offset == Some(observation.offset) {
                    continue;
                }
                let is_compacted_away = self.partitions.is_compacted(partition_id)
                    && offset.is_none()
                    && (last_of_keys.get(&(partition_id, key)) > Some(&observation.offset)
                        || tombstones.get(&(partition_id, key)) >= Some(&observation.offset)
                        || is_uncommitted);
                let loss_reason = is_compacted_away.then_some("records compacted away");
                let Some(loss_reason) =
                    loss_reason.or_else(|| self.loss_reason(partition_id, &observation))
                else {
                    return Err(format!(
                        "a record of {} is lost: {value}, with {observation:?}, is at {offset:?}",
                        self.name_of(partition_id)
                    ));
                };
                self.count(loss_reason);
            }
        }
        Ok(())
    }
}
