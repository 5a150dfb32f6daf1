//! Tracks every produced record with its acknowledgements and reads, to detect loss, duplication
//! and reordering.

use std::collections::BTreeMap;

use corelog_protocol::{Durability, LeaderEpoch, Offset, ProducerId, TransactionOutcome};

use super::history::{Break, Cause};
use super::{Life, Model, Place, Transaction, ensure};

/// The number of a record, which is also its content.
pub(crate) type Value = usize;

/// A record's key is its value modulo this.
const KEYS: usize = 7;

pub(crate) fn key_of(value: Value) -> u8 {
    (value % KEYS) as u8
}

/// A broker's response that places a record at an offset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Promise {
    pub(crate) kind: PromiseKind,
    pub(crate) offset: Offset,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) durability: Durability,
    pub(crate) by: Life,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PromiseKind {
    AcksAll,
    AcksOne,
    Read,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Stored {
    pub(crate) place: Place,
    pub(crate) offset: Offset,
    pub(crate) value: Value,
    pub(crate) producer: Option<ProducerId>,
    pub(crate) fate: Fate,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fate {
    /// Not transactional.
    Plain,
    Open,
    Ended(TransactionOutcome),
}

pub(super) struct Sent {
    place: Place,
    pub(super) transaction: Option<Transaction>,
    promises: Vec<Promise>,
}

#[derive(Default)]
pub(crate) struct Records {
    pub(super) sent: Vec<Sent>,
    /// All leader changes are planned, so acks=1 must be as safe as acks=all.
    pub(crate) are_moves_planned: bool,
}

impl Records {
    pub(crate) fn send(&mut self, place: Place, transaction: Option<Transaction>) -> Value {
        self.sent.push(Sent {
            place,
            transaction,
            promises: Vec::new(),
        });
        self.sent.len() - 1
    }
}

impl Model {
    pub(crate) fn promised(&mut self, value: Value, promise: Promise) -> Result<(), String> {
        self.count(match promise.kind {
            PromiseKind::AcksAll => "records acknowledged",
            PromiseKind::AcksOne => "records acknowledged at acks=1",
            PromiseKind::Read => "records read",
        });
        let sent = &mut self.records.sent[value];
        let is_it = |it: &Promise| (it.kind, it.offset) == (promise.kind, promise.offset);
        if !sent.promises.iter().any(is_it) {
            sent.promises.push(promise);
        }
        let partition = &self.partitions.0[&sent.place];
        let committed_end = partition.history.committed.end;
        ensure!(
            promise.kind == PromiseKind::AcksOne
                || promise.offset < committed_end
                || !partition.is_unbroken(),
            "an offset is told before its commit: {} is committed below {committed_end}, and {value} has \
             {promise:?}",
            partition.name
        );
        Ok(())
    }

    /// Checks a fetched record.
    pub(crate) fn read(&mut self, record: &Stored, promise: Promise) -> Result<(), String> {
        self.check_was_sent(record)?;
        self.check_fate(record)?;
        self.promised(record.value, promise)
    }

    /// Whether the record was acknowledged, and no fault permits its loss.
    pub(crate) fn must_stand(&self, value: Value) -> bool {
        let Sent {
            place, promises, ..
        } = &self.records.sent[value];
        promises.iter().any(|it| self.excuse(*place, it).is_none())
    }

    /// The reason why an observed record is allowed to be missing, if any.
    fn excuse(&self, place: Place, promise: &Promise) -> Option<&'static str> {
        let partition = &self.partitions.0[&place];
        let is_lost_by = |it: &Break| {
            let is_hit = match it.cause {
                Cause::Unclean => true,
                Cause::Unflushed(node) if node == promise.by.node => {
                    !self.lives.keep(promise.by, promise.durability)
                }
                Cause::Unflushed(_) => promise.durability != Durability::Sync,
            };
            is_hit && promise.epoch < it.epoch && promise.offset >= it.kept
        };
        let image = self.metadata.newest().unwrap();
        if image.topic_by_id(place.0).is_none() || promise.offset < partition.doomed_below {
            Some("records deleted")
        } else if self.bad_disks.is_unreadable(place, promise.offset) {
            Some("records offline")
        } else if partition.history.breaks.iter().any(is_lost_by) {
            Some("records lost as allowed")
        } else {
            let may_be_lost = partition.was_replicated && !self.records.are_moves_planned;
            (promise.kind == PromiseKind::AcksOne && may_be_lost)
                .then_some("records lost at acks=1")
        }
    }

    fn check_was_sent(&self, record: &Stored) -> Result<(), String> {
        let sent = self.records.sent.get(record.value);
        ensure!(
            sent.is_some_and(|it| it.place == record.place),
            "{} holds {record:?}, which nobody sent there",
            self.name_of(record.place)
        );
        Ok(())
    }

    /// Checks the final contents of all partitions. Each partition's records must be in offset
    /// order.
    pub(crate) fn check_records(&mut self, stored: &[Stored]) -> Result<(), String> {
        let mut found: BTreeMap<Value, &Stored> = BTreeMap::new();
        let mut last_of_producers = BTreeMap::new();
        let mut last_of_keys = BTreeMap::new();
        for record in stored {
            self.check_was_sent(record)?;
            let (place, name) = (record.place, self.name_of(record.place));
            let before = found.insert(record.value, record);
            ensure!(
                before.is_none(),
                "{name} holds a record twice: {before:?} and {record:?}"
            );
            let before =
                (record.producer).and_then(|id| last_of_producers.insert((place, id), record));
            ensure!(
                before.is_none_or(|it| it.value < record.value),
                "{name} holds records out of order: {before:?} and {record:?}"
            );
            last_of_keys.insert((place, key_of(record.value)), record.offset);
        }
        for value in 0..self.records.sent.len() {
            let (place, offset) = (
                self.records.sent[value].place,
                found.get(&value).map(|it| it.offset),
            );
            for promise in std::mem::take(&mut self.records.sent[value].promises) {
                if promise.kind == PromiseKind::AcksOne {
                    self.check_handed_over(place, promise.epoch, promise.offset)?;
                }
                if offset == Some(promise.offset) {
                    continue;
                }
                let is_compacted_away = self.partitions.is_compacted(place)
                    && offset.is_none()
                    && last_of_keys.get(&(place, key_of(value))) > Some(&promise.offset);
                let excuse = is_compacted_away.then_some("records compacted away");
                let Some(excuse) = excuse.or_else(|| self.excuse(place, &promise)) else {
                    return Err(format!(
                        "a record of {} is lost: {value}, with {promise:?}, is at {offset:?}",
                        self.name_of(place)
                    ));
                };
                self.count(excuse);
            }
        }
        Ok(())
    }
}
