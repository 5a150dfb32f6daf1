//! A coordinator's transactional ids, ordered by deadline.

use std::collections::BTreeSet;

use corelog_runtime::Instant;
use corelog_types::TransactionalId;

use super::metadata::{TransactionMetadata, TxnState};

type ByDue = BTreeSet<(Instant, TransactionalId)>;

#[derive(Default)]
pub(super) struct Schedule {
    timeouts: ByDue,
    expiries: ByDue,
    ending: ByDue,
    /// The number of Ongoing transactions, including timed-out ones that wait for a producer id.
    pub(super) ongoing: usize,
}

impl Schedule {
    pub(super) fn add(&mut self, id: &TransactionalId, entry: &TransactionMetadata) {
        self.ongoing += usize::from(entry.phase == TxnState::Ongoing);
        self.of(entry.phase).insert((entry.deadline, id.clone()));
    }

    pub(super) fn remove(&mut self, id: &TransactionalId, phase: TxnState, due: Instant) {
        self.ongoing -= usize::from(phase == TxnState::Ongoing);
        self.of(phase).remove(&(due, id.clone()));
    }

    /// The next transaction timeout or id expiration.
    pub(super) fn due(&self) -> Option<Instant> {
        let firsts = [self.timeouts.first(), self.expiries.first()];
        firsts.into_iter().flatten().map(|(due, _)| *due).min()
    }

    /// Pops an overdue id. Timeouts come first, because they block read_committed consumers.
    pub(super) fn take_due(&mut self, now: Instant) -> Option<TransactionalId> {
        let mut sets = [&mut self.timeouts, &mut self.expiries].into_iter();
        let set = sets.find(|set| set.first().is_some_and(|(due, _)| *due <= now))?;
        set.pop_first().map(|(_, id)| id)
    }

    pub(super) fn oldest_prepare_at(&self) -> Option<Instant> {
        self.ending.first().map(|(since, _)| *since)
    }

    /// Ids without an open or unfinished transaction, the longest idle first.
    pub(super) fn idle(&self) -> impl Iterator<Item = &TransactionalId> {
        self.expiries.iter().map(|(_, id)| id)
    }

    fn of(&mut self, phase: TxnState) -> &mut ByDue {
        match phase {
            TxnState::Ongoing => &mut self.timeouts,
            TxnState::Prepare { .. } => &mut self.ending,
            TxnState::Empty | TxnState::Complete(_) => &mut self.expiries,
        }
    }
}
