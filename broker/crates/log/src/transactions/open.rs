//! The transactions that are open, and what the end of one leaves.

use std::collections::{BTreeMap, BTreeSet};

use corelog_protocol::record::{Attributes, BatchHeader, EndMarker};
use corelog_protocol::{Offset, ProducerEpoch, ProducerId, TransactionOutcome};

use super::Aborted;

/// The first offsets of a log's open transactions.
#[derive(Debug, Default)]
pub(crate) struct OpenTransactions(BTreeSet<Offset>);

/// A marker has ended a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Ended {
    pub(crate) marker_offset: Offset,
    /// The first offset of the earliest one that was open until then, this one included.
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

    /// It was never there, as far as the log tells.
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

/// The marker that a batch stands for: the one it holds, or one that compaction has emptied. Nothing is
/// left of that one's transaction that a list would have to hide.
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

/// Finds the transactions in batches that are read in order, without remembering any other producer.
#[derive(Debug, Default)]
pub struct Scan {
    /// The epoch of each one's last batch, and the offset of its first.
    by_producer: BTreeMap<ProducerId, (ProducerEpoch, Offset)>,
    open: OpenTransactions,
    end: Offset,
}

impl Scan {
    /// Takes the next batch, and the marker that it holds. Returns the transaction that it aborts.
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

    /// Nothing at or behind it belongs to a transaction.
    pub(crate) fn end(&self) -> Offset {
        self.end
    }

    /// Producer, epoch and first offset of those that no marker has ended, by producer.
    pub fn open(&self) -> impl Iterator<Item = (ProducerId, ProducerEpoch, Offset)> {
        let open = self.by_producer.iter();
        open.map(|(id, (epoch, first_offset))| (*id, *epoch, *first_offset))
    }
}
