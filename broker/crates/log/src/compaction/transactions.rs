//! A compaction round's transaction state: which transactions were aborted, and which still have a
//! retained batch.
//!
//! Every transaction with a batch below the last stable offset is complete, so one that was not
//! aborted was committed.

use std::collections::HashSet;
use std::ops::RangeInclusive;

use corelog_protocol::record::BatchView;
use corelog_protocol::{Offset, ProducerId};

/// The transactions that overlap the segment being read.
#[derive(Default)]
pub(super) struct Transactions {
    /// Producer, first offset and offset of the marker; sorted.
    aborted: Vec<(ProducerId, Offset, Offset)>,
    /// Producers with a retained batch since their last marker, in any segment of the round.
    /// Bounded by the number of concurrently open transactions.
    with_batch_left: HashSet<ProducerId>,
}

impl Transactions {
    /// Sets the aborted transactions that overlap the next batches, wherever their markers are.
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
        // A producer's transactions do not overlap, so only the latest to start can contain the
        // batch.
        let begun = self
            .aborted
            .partition_point(|&(id, first, _)| (id, first) <= (producer, offset));
        let last_begun = self.aborted[..begun].last();
        last_begun.is_some_and(|&(id, _, marker)| id == producer && offset < marker)
    }

    /// Records that a batch is retained, even if empty. Its marker must then be retained too, or a
    /// replay would see an open transaction.
    pub(super) fn batch_stays(&mut self, batch: &BatchView<'_>) {
        self.with_batch_left.extend(producer_of(batch));
    }

    /// Whether the transaction that `marker` ends has a retained batch.
    pub(super) fn has_batch_left(&self, marker: &BatchView<'_>) -> bool {
        let producer = marker.producer_id();
        producer.is_some_and(|producer| self.with_batch_left.contains(&producer))
    }

    /// Ends the transaction: the producer's next batch belongs to a new one.
    pub(super) fn end(&mut self, marker: &BatchView<'_>) {
        if let Some(producer) = marker.producer_id() {
            self.with_batch_left.remove(&producer);
        }
    }
}

fn producer_of(batch: &BatchView<'_>) -> Option<ProducerId> {
    batch.producer_id().filter(|_| batch.is_transactional())
}
