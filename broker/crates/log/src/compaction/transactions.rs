//! What a round knows of transactions: which were aborted, and which have a batch left.
//!
//! Every transaction with a batch below the last stable offset has ended, so one that is not among
//! the aborted ones was committed.

use std::collections::HashSet;
use std::ops::RangeInclusive;

use corelog_protocol::record::BatchView;
use corelog_protocol::{Offset, ProducerId};

/// The transactions of the segment that is being read, and those that reach into it.
#[derive(Default)]
pub(super) struct Transactions {
    /// Producer, first offset and offset of the marker; sorted.
    aborted: Vec<(ProducerId, Offset, Offset)>,
    /// Producers of which a batch has stayed since their last marker, in any segment of the round:
    /// no more than had a transaction open at one time.
    with_batch_left: HashSet<ProducerId>,
}

impl Transactions {
    /// The aborted transactions that overlap the batches to come, wherever their markers are.
    pub(super) fn expect(
        &mut self,
        aborted: impl Iterator<Item = (ProducerId, RangeInclusive<Offset>)>,
    ) {
        let aborted = aborted.map(|(id, offsets)| (id, *offsets.start(), *offsets.end()));
        self.aborted = aborted.collect();
        self.aborted.sort_unstable();
    }

    /// Whether a batch of records belongs to an aborted transaction.
    pub(super) fn is_aborted(&self, batch: &BatchView<'_>) -> bool {
        let Some(producer) = producer_of(batch) else {
            return false;
        };
        let offset = batch.last_offset();
        // The transactions of one producer do not overlap: only the last one begun can hold it.
        let begun = self
            .aborted
            .partition_point(|&(id, first, _)| (id, first) <= (producer, offset));
        let last_begun = self.aborted[..begun].last();
        last_begun.is_some_and(|&(id, _, marker)| id == producer && offset < marker)
    }

    /// A batch stays, if only as a header: without its marker it would open a transaction for whoever
    /// reads the log back.
    pub(super) fn batch_stays(&mut self, batch: &BatchView<'_>) {
        self.with_batch_left.extend(producer_of(batch));
    }

    /// Whether a batch is left of the transaction that this marker ends.
    pub(super) fn has_batch_left(&self, marker: &BatchView<'_>) -> bool {
        let producer = marker.producer_id();
        producer.is_some_and(|producer| self.with_batch_left.contains(&producer))
    }

    /// The marker has gone by: the producer's next batch belongs to another transaction.
    pub(super) fn end(&mut self, marker: &BatchView<'_>) {
        if let Some(producer) = marker.producer_id() {
            self.with_batch_left.remove(&producer);
        }
    }
}

fn producer_of(batch: &BatchView<'_>) -> Option<ProducerId> {
    batch.producer_id().filter(|_| batch.is_transactional())
}
