//! Tracks open transactions and their completion.

use std::collections::{BTreeMap, BTreeSet};

use corelog_protocol::record::{Attributes, BatchHeader, EndMarker};
use corelog_protocol::{Offset, ProducerEpoch, ProducerId, TransactionOutcome};

use super::Aborted;

/// The first offsets of a log's open transactions.
#[derive(Debug, Default)]
pub(crate) struct OpenTransactions(BTreeSet<Offset>);

/// A transaction that a marker has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Ended {
    pub(crate) marker_offset: Offset,
    /// The last stable offset before the marker.
    pub(crate) stable_before: Offset,
    pub(crate) aborted: Option<Aborted>,
}

impl OpenTransactions {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// The first offset of the earliest.
    pub(crate) fn first(&self) -> Option<Offset> {
        self.0.first().copied()
    }

    pub(crate) fn open(&mut self, first_offset: Offset) {
        self.0.insert(first_offset);
    }

    /// Removes a transaction without completing it.
    pub(crate) fn forget(&mut self, first_offset: Offset) {
        self.0.remove(&first_offset);
    }

    /// The marker at `offset` ends the transaction that began at `first_offset`.
    pub(crate) fn end(
        &mut self,
        first_offset: Offset,
        marker: &EndMarker,
        offset: Offset,
    ) -> Ended {
        self.forget(first_offset);
        let last_stable_offset = self.first().unwrap_or(Offset::new(offset.get() + 1));
        let aborted = Aborted {
            producer_id: marker.producer_id,
            first_offset,
            last_offset: offset,
            last_stable_offset,
        };
        Ended {
            marker_offset: offset,
            stable_before: first_offset.min(last_stable_offset),
            aborted: (marker.outcome == TransactionOutcome::Abort).then_some(aborted),
        }
    }
}

/// A batch's marker: `held`, or a synthetic commit if compaction has emptied the control batch. No
/// records of such a transaction remain, so its outcome does not matter.
pub(crate) fn ending(header: &BatchHeader, held: Option<&EndMarker>) -> Option<EndMarker> {
    let is_control = Attributes::from_bits(header.attributes.get()).is_control();
    if !is_control || header.records_count.get() != 0 {
        return held.copied();
    }
    Some(EndMarker {
        producer_id: ProducerId::from_sentinel(header.producer_id.get())?,
        producer_epoch: ProducerEpoch::from_sentinel(header.producer_epoch.get())?,
        outcome: TransactionOutcome::Commit,
        coordinator_epoch: -1,
    })
}

/// Finds the transactions in a sequential scan, without building full producer state.
#[derive(Debug, Default)]
pub struct Scan {
    /// For each open transaction: its latest producer epoch and its first offset.
    by_producer: BTreeMap<ProducerId, (ProducerEpoch, Offset)>,
    open: OpenTransactions,
    end: Offset,
}

impl Scan {
    /// Applies the next batch and its marker, if any. Returns the transaction that it aborts.
    pub fn note(&mut self, header: &BatchHeader, marker: Option<&EndMarker>) -> Option<Aborted> {
        let attributes = Attributes::from_bits(header.attributes.get());
        if !attributes.is_transactional() {
            return None;
        }
        let offset = Offset::from_sentinel(header.base_offset.get())?;
        let records = i64::from(header.last_offset_delta.get()) + 1;
        self.end = Offset::new(offset.get().saturating_add(records));
        if attributes.is_control() {
            let marker = ending(header, marker)?;
            let (_, first_offset) = self.by_producer.remove(&marker.producer_id)?;
            return self.open.end(first_offset, &marker, offset).aborted;
        }
        let id = ProducerId::from_sentinel(header.producer_id.get())?;
        let epoch = ProducerEpoch::from_sentinel(header.producer_epoch.get())?;
        let open = self.by_producer.entry(id).or_insert((epoch, offset));
        open.0 = epoch;
        self.open.open(open.1);
        None
    }

    /// No batch at or after this offset is transactional.
    pub(crate) fn end(&self) -> Offset {
        self.end
    }

    /// The producer id, epoch and first offset of each open transaction, ordered by producer id.
    pub fn open(&self) -> impl Iterator<Item = (ProducerId, ProducerEpoch, Offset)> {
        let open = self.by_producer.iter();
        open.map(|(id, (epoch, first_offset))| (*id, *epoch, *first_offset))
    }
}
