//! The batches of a portion that no caller sees: markers, and those of aborted transactions (KIP-98).

use std::cmp::Reverse;
use std::collections::BTreeSet;

use corelog_protocol::ProducerId;
use corelog_protocol::native::AbortedTransaction;
use corelog_protocol::record::BatchView;

/// Is shown the batches of one answer in their order. Each answer lists all aborted transactions that reach into it, so
/// nothing is carried from one to the next.
pub(super) struct Hidden {
    /// The aborted transactions that begin behind the batches seen so far, the earliest last.
    ahead: Vec<AbortedTransaction>,
    /// The producers whose aborted transaction has begun, and whose marker is still to come.
    aborted: BTreeSet<ProducerId>,
}

impl Hidden {
    pub(super) fn new(mut aborted: Vec<AbortedTransaction>) -> Self {
        aborted.sort_unstable_by_key(|transaction| Reverse(transaction.first_offset));
        Self {
            ahead: aborted,
            aborted: BTreeSet::new(),
        }
    }

    /// Whether the next batch is hidden. Asking twice about one batch changes nothing.
    pub(super) fn hides(&mut self, batch: &BatchView<'_>) -> bool {
        let producer = batch.producer_id().filter(|_| batch.is_transactional());
        let Some(producer) = producer else {
            return batch.is_control();
        };
        let last = batch.last_offset();
        while let Some(begun) = self.ahead.pop_if(|it| it.first_offset <= last) {
            self.aborted.insert(begun.producer_id);
        }
        if batch.is_control() {
            // Its record is not read: a producer has one transaction at a time, and compaction may have emptied it.
            self.aborted.remove(&producer);
            return true;
        }
        self.aborted.contains(&producer)
    }
}
