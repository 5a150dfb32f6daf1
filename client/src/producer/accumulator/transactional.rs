//! A partition's membership in the producer's transaction. It is checked only when a batch is
//! opened, so transactions add no cost to the append fast path.

use std::collections::VecDeque;
use std::sync::Arc;

use super::{
    Accumulator, BatchOutcome, FailedBatches, ProduceError, ProducerIdAndEpoch, Sequences,
};

pub(super) enum TransactionStatus {
    NonTransactional,
    /// Not in a transaction, so no batch may be opened.
    Outside,
    /// In the transaction. Holds the batches not known to be written, oldest first, and always the
    /// newest batch.
    Inside(VecDeque<Arc<BatchOutcome>>),
    /// Like `Outside`, but in-flight batches are not retried.
    Aborted,
}

impl TransactionStatus {
    pub(super) fn opened(&mut self, outcome: &Arc<BatchOutcome>) {
        if let Self::Inside(batches) = self {
            while batches.front().is_some_and(|first| first.is_written()) {
                batches.pop_front();
            }
            batches.push_back(Arc::clone(outcome));
        }
    }
}

impl Accumulator {
    /// Configures the accumulator for a transactional producer.
    pub(in crate::producer) fn outside_of_transactions(self) -> Self {
        self.state().transaction_status = TransactionStatus::Outside;
        self
    }

    /// Joins the transaction of this epoch; returns false if already joined. No batches of an
    /// earlier transaction may remain.
    pub(in crate::producer) fn enter(&self, identity: ProducerIdAndEpoch) -> bool {
        let mut state = self.state();
        if let TransactionStatus::Inside(_) = state.transaction_status {
            return false;
        }
        state.transaction_status = TransactionStatus::Inside(VecDeque::new());
        state.sequences = Some(Sequences::of_transaction(identity));
        state.recovering = false;
        state.not_before = None;
        true
    }

    /// Stops opening batches and makes the open one ready. Appends the batches that the commit must
    /// wait for: at least one if the partition had any.
    pub(in crate::producer) fn leave(&self, batches: &mut Vec<Arc<BatchOutcome>>) {
        let mut state = self.state();
        if let TransactionStatus::Inside(own) =
            std::mem::replace(&mut state.transaction_status, TransactionStatus::Outside)
        {
            batches.extend(own);
        }
        if let Some(open) = &mut state.open {
            open.due = true;
        }
    }

    /// Returns the queued batches to fail, and disables retries. Appends to `batches` like
    /// [`leave`](Self::leave).
    pub(in crate::producer) fn abort(&self, batches: &mut Vec<Arc<BatchOutcome>>) -> FailedBatches {
        let mut state = self.state();
        if let TransactionStatus::Inside(own) =
            std::mem::replace(&mut state.transaction_status, TransactionStatus::Aborted)
        {
            batches.extend(own);
        }
        // A concurrent `finish` will not find its batch, and discards the bytes.
        drop(state.seal());
        aborted(state.sealed.drain(..).collect())
    }
}

pub(super) fn aborted(batches: Vec<super::SealedBatch>) -> FailedBatches {
    FailedBatches {
        batches,
        error: ProduceError::Aborted,
    }
}
