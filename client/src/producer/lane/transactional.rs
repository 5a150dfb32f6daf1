//! A lane's part in its producer's transaction. Only a lane that has entered opens batches, so the way of a record into an
//! open batch is the same with transactions as without.

use std::collections::VecDeque;
use std::sync::Arc;

use super::{BatchOutcome, Gone, Identity, Lane, ProduceError, Sequences};

/// Where a lane stands.
pub(super) enum Standing {
    /// Its producer has no transactions.
    Free,
    /// It opens no batch before it has entered a transaction.
    Outside,
    /// The batches of the transaction that are not known to be written, the oldest first. The newest one stays in any case.
    Inside(VecDeque<Arc<BatchOutcome>>),
    /// As `Outside`, and what comes back is not sent again.
    Aborted,
}

impl Standing {
    pub(super) fn opened(&mut self, outcome: &Arc<BatchOutcome>) {
        if let Self::Inside(batches) = self {
            while batches.front().is_some_and(|first| first.is_written()) {
                batches.pop_front();
            }
            batches.push_back(Arc::clone(outcome));
        }
    }
}

impl Lane {
    /// A lane of a producer that has transactions.
    pub(in crate::producer) fn outside_of_transactions(self) -> Self {
        self.state().standing = Standing::Outside;
        self
    }

    /// Enters the transaction of this epoch; false if it has before. Nothing of an earlier one is left in the lane.
    pub(in crate::producer) fn enter(&self, identity: Identity) -> bool {
        let mut state = self.state();
        if let Standing::Inside(_) = state.standing {
            return false;
        }
        state.standing = Standing::Inside(VecDeque::new());
        state.sequences = Some(Sequences::of_transaction(identity));
        state.recovering = false;
        state.not_before = None;
        true
    }

    /// Opens no more batches, and lets the open one leave at once. Adds those that a commit must see written: at least one
    /// if there was any.
    pub(in crate::producer) fn leave(&self, batches: &mut Vec<Arc<BatchOutcome>>) {
        let mut state = self.state();
        if let Standing::Inside(own) = std::mem::replace(&mut state.standing, Standing::Outside) {
            batches.extend(own);
        }
        if let Some(open) = &mut state.open {
            open.due = true;
        }
    }

    /// Gives up what is not under way, and what comes back from now on. Adds batches as [`leave`](Self::leave) does.
    pub(in crate::producer) fn abort(&self, batches: &mut Vec<Arc<BatchOutcome>>) -> Gone {
        let mut state = self.state();
        if let Standing::Inside(own) = std::mem::replace(&mut state.standing, Standing::Aborted) {
            batches.extend(own);
        }
        // Whoever makes the bytes of one of them finds nobody who wants them.
        drop(state.seal());
        aborted(state.sealed.drain(..).collect())
    }
}

pub(super) fn aborted(batches: Vec<super::SealedBatch>) -> Gone {
    Gone {
        batches,
        error: ProduceError::Aborted,
    }
}
