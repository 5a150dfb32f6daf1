//! Delayed commands, which wait for markers or for a producer id (decision 19).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use corelog_runtime::Instant;
use corelog_types::TransactionalId;

use super::rules::DelayReason;
use super::{Command, TransactionError};

/// How long a command waits before it fails with a retriable error.
pub(super) const MAX_DELAY: Duration = Duration::from_millis(500);
/// The limit on delayed commands per coordinator. Further ones fail at once with a retriable error.
pub(super) const WAITERS_MAX: usize = 4096;

pub(super) struct DelayedCommand<R> {
    pub id: TransactionalId,
    pub command: Command,
    pub reply: R,
    pub arrival: ArrivalKey,
}

/// Orders commands by arrival, and therefore by deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ArrivalKey {
    until: Instant,
    number: u64,
}

pub(super) struct Purgatory<R> {
    waiters: BTreeMap<ArrivalKey, (DelayedCommand<R>, DelayReason)>,
    by_id: BTreeMap<TransactionalId, BTreeSet<ArrivalKey>>,
    arrivals: u64,
}

impl<R> Purgatory<R> {
    pub(super) fn new() -> Self {
        Self {
            waiters: BTreeMap::new(),
            by_id: BTreeMap::new(),
            arrivals: 0,
        }
    }

    pub(super) fn next_arrival(&mut self, now: Instant) -> ArrivalKey {
        self.arrivals += 1;
        ArrivalKey {
            until: now + MAX_DELAY,
            number: self.arrivals,
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.waiters.len() >= WAITERS_MAX
    }

    pub(super) fn add(&mut self, waiter: DelayedCommand<R>, wait: DelayReason) {
        assert!(!self.is_full(), "the caller checks the limit");
        let arrivals = self.by_id.entry(waiter.id.clone()).or_default();
        arrivals.insert(waiter.arrival);
        self.waiters.insert(waiter.arrival, (waiter, wait));
    }

    /// Removes the id's delayed commands, in arrival order.
    pub(super) fn take_for(
        &mut self,
        id: &TransactionalId,
    ) -> Vec<(DelayedCommand<R>, DelayReason)> {
        let arrivals = self.by_id.remove(id).into_iter().flatten();
        let waiters = arrivals.filter_map(|arrival| self.waiters.remove(&arrival));
        waiters.collect()
    }

    pub(super) fn has_commands_for(&self, id: &TransactionalId) -> bool {
        self.by_id.contains_key(id)
    }

    pub(super) fn due(&self) -> Option<Instant> {
        self.waiters
            .first_key_value()
            .map(|(arrival, _)| arrival.until)
    }

    /// Removes a command whose deadline has passed.
    pub(super) fn take_due(&mut self, now: Instant) -> Option<(DelayedCommand<R>, DelayReason)> {
        let first = self.waiters.first_entry();
        let (waiter, wait) = first.filter(|first| first.key().until <= now)?.remove();
        if let Some(arrivals) = self.by_id.get_mut(&waiter.id) {
            arrivals.remove(&waiter.arrival);
            if arrivals.is_empty() {
                self.by_id.remove(&waiter.id);
            }
        }
        Some((waiter, wait))
    }

    pub(super) fn into_replies(self) -> impl Iterator<Item = R> {
        self.waiters.into_values().map(|(waiter, _)| waiter.reply)
    }
}

impl DelayReason {
    /// The error for a command that cannot wait any longer.
    pub(super) fn retriable_error(self) -> TransactionError {
        match self {
            Self::ProducerId => TransactionError::NoProducerId,
            Self::Markers | Self::EpochFence(_) | Self::Abort => TransactionError::MarkersPending,
        }
    }
}
