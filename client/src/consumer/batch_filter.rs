//! Filters out control batches and batches of aborted transactions (KIP-98).

use std::cmp::Reverse;
use std::collections::BTreeSet;

use corelog_protocol::ProducerId;
use corelog_protocol::native::AbortedTransaction;
use corelog_protocol::record::BatchView;

/// Must see the batches of one fetch response in order. Each response lists all aborted
/// transactions that overlap it, so no state carries over.
pub(crate) struct BatchFilter {
    /// Aborted transactions that start after the batches seen so far, earliest last.
    ahead: Vec<AbortedTransaction>,
    /// The producers whose aborted transaction has begun, and whose marker is still to come.
    aborted: BTreeSet<ProducerId>,
}

impl BatchFilter {
    pub(crate) fn new(mut aborted: Vec<AbortedTransaction>) -> Self {
        aborted.sort_unstable_by_key(|transaction| Reverse(transaction.first_offset));
        Self {
            ahead: aborted,
            aborted: BTreeSet::new(),
        }
    }

    /// Whether to skip the next batch. Idempotent for the same batch.
    pub(crate) fn skips(&mut self, batch: &BatchView<'_>) -> bool {
        let producer = batch.producer_id().filter(|_| batch.is_transactional());
        let Some(producer) = producer else {
            return batch.is_control();
        };
        let last = batch.last_offset();
        while let Some(begun) = self.ahead.pop_if(|it| it.first_offset <= last) {
            self.aborted.insert(begun.producer_id);
        }
        if batch.is_control() {
            // Do not parse the marker: a producer has one transaction at a time, and compaction may
            // have emptied the batch.
            self.aborted.remove(&producer);
            return true;
        }
        self.aborted.contains(&producer)
    }
}
