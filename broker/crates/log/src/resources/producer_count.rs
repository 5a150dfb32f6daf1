//! How many idempotent producers the logs of a shard remember.

use std::cell::Cell;

/// At the bound, one producer in so many goes at once: finding the oldest looks at all of them.
const SHARE_FORGOTTEN: usize = 16;

/// Counts a producer once for each partition it writes to.
pub(crate) struct ProducerCount {
    most: usize,
    /// No less than there are: logs that go, and producers that are forgotten for their age, are
    /// counted until the bound seems reached.
    at_most: Cell<usize>,
    forgotten: Cell<u64>,
    /// No less than have a transaction open: those that ended are counted until the bound seems reached.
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

    /// A log got to know so many more.
    pub(crate) fn add(&self, more: usize) {
        self.at_most.set(self.at_most.get() + more);
    }

    pub(crate) fn bound(&self) -> usize {
        self.most
    }

    /// How many stay when the bound is reached.
    pub(crate) fn kept(&self) -> usize {
        self.most - self.most / SHARE_FORGOTTEN
    }

    /// So many more have a transaction open.
    pub(crate) fn add_transactions(&self, more: usize) {
        self.open_at_most.set(self.open_at_most.get() + more);
    }

    /// They were counted: so many have a transaction open.
    pub(crate) fn counted_transactions(&self, open: usize) {
        self.open_at_most.set(open);
    }

    /// One more may open a transaction, and all who have one would still be among those who stay.
    pub(crate) fn has_room_for_transaction(&self) -> bool {
        self.open_at_most.get() < self.kept()
    }

    /// There may be more than the bound allows.
    pub(crate) fn may_exceed_bound(&self) -> bool {
        self.at_most.get() > self.most
    }

    /// They were counted: so many are left, and so many were forgotten because there were too many.
    pub(crate) fn counted(&self, left: usize, forgotten: usize) {
        self.at_most.set(left);
        self.forgotten.set(self.forgotten.get() + forgotten as u64);
    }

    /// Producers that went because there were too many.
    pub(crate) fn forgotten(&self) -> u64 {
        self.forgotten.get()
    }
}
