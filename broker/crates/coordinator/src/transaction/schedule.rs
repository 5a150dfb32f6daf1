//! The entries of a coordinator by their `due`.

use std::collections::BTreeSet;

use corelog_runtime::Instant;
use corelog_types::TransactionalId;

use super::entry::{Entry, Phase};

type ByDue = BTreeSet<(Instant, TransactionalId)>;

#[derive(Default)]
pub(super) struct Schedule {
    timeouts: ByDue,
    expiries: ByDue,
    ending: ByDue,
    /// Also those whose time-out was taken, and waits for a producer id.
    pub(super) ongoing: usize,
}

impl Schedule {
    pub(super) fn add(&mut self, id: &TransactionalId, entry: &Entry) {
        self.ongoing += usize::from(entry.phase == Phase::Ongoing);
        self.of(entry.phase).insert((entry.due, id.clone()));
    }

    pub(super) fn remove(&mut self, id: &TransactionalId, phase: Phase, due: Instant) {
        self.ongoing -= usize::from(phase == Phase::Ongoing);
        self.of(phase).remove(&(due, id.clone()));
    }

    /// The next time-out or expiry.
    pub(super) fn due(&self) -> Option<Instant> {
        let firsts = [self.timeouts.first(), self.expiries.first()];
        firsts.into_iter().flatten().map(|(due, _)| *due).min()
    }

    /// Time-outs come before expiries: readers wait for them.
    pub(super) fn take_due(&mut self, now: Instant) -> Option<TransactionalId> {
        let mut sets = [&mut self.timeouts, &mut self.expiries].into_iter();
        let set = sets.find(|set| set.first().is_some_and(|(due, _)| *due <= now))?;
        set.pop_first().map(|(_, id)| id)
    }

    pub(super) fn ending_since(&self) -> Option<Instant> {
        self.ending.first().map(|(since, _)| *since)
    }

    /// Ids without an open or unfinished transaction, the longest idle first.
    pub(super) fn idle(&self) -> impl Iterator<Item = &TransactionalId> {
        self.expiries.iter().map(|(_, id)| id)
    }

    fn of(&mut self, phase: Phase) -> &mut ByDue {
        match phase {
            Phase::Ongoing => &mut self.timeouts,
            Phase::Prepare { .. } => &mut self.ending,
            Phase::Empty | Phase::Complete(_) => &mut self.expiries,
        }
    }
}
