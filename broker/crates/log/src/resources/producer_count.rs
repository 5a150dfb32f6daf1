//! Counts a shard's producer state entries and open transactions.

use std::cell::Cell;

/// At the limit, 1/16 of the producers are evicted at once, because finding the oldest scans them
/// all.
const EVICTION_DIVISOR: usize = 16;

/// Counts a producer once for each partition it writes to.
pub(crate) struct ProducerCount {
    most: usize,
    /// An upper bound. Deleted logs and expired producers are subtracted only by a recount at the
    /// limit.
    at_most: Cell<usize>,
    forgotten: Cell<u64>,
    /// An upper bound of the open transactions, also recounted at the limit.
    open_at_most: Cell<usize>,
}

impl ProducerCount {
    pub(super) fn new(most: usize) -> ProducerCount {
        ProducerCount {
            most,
            at_most: Cell::new(0),
            forgotten: Cell::new(0),
            open_at_most: Cell::new(0),
        }
    }

    /// Counts new producers.
    pub(crate) fn add(&self, more: usize) {
        self.at_most.set(self.at_most.get() + more);
    }

    pub(crate) fn bound(&self) -> usize {
        self.most
    }

    /// The number of producers that remain after an eviction.
    pub(crate) fn kept(&self) -> usize {
        self.most - self.most / EVICTION_DIVISOR
    }

    /// Counts newly opened transactions.
    pub(crate) fn add_transactions(&self, more: usize) {
        self.open_at_most.set(self.open_at_most.get() + more);
    }

    /// Sets the exact number of open transactions after a recount.
    pub(crate) fn counted_transactions(&self, open: usize) {
        self.open_at_most.set(open);
    }

    /// Whether another transaction can open, with all open ones still fitting within `kept`.
    pub(crate) fn has_transaction_capacity(&self) -> bool {
        self.open_at_most.get() < self.kept()
    }

    /// Whether a recount is needed.
    pub(crate) fn may_exceed_bound(&self) -> bool {
        self.at_most.get() > self.most
    }

    /// Records a recount: the producers that remain, and those that were evicted.
    pub(crate) fn counted(&self, left: usize, forgotten: usize) {
        self.at_most.set(left);
        self.forgotten.set(self.forgotten.get() + forgotten as u64);
    }

    /// The total of producers evicted at the limit.
    pub(crate) fn forgotten(&self) -> u64 {
        self.forgotten.get()
    }
}
