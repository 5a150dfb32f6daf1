//! The partitions that a fetch session need not read until they change.
//!
//! A partition is *idle* while it is the leader, has a lease, and keeps the offsets and the leader
//! epoch at which the consumer was caught up. Change notifications report all of that except a
//! lease's expiry. So only a lease from the voters counts, which one check covers for the shard.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::task::{Context, Poll};

use corelog_runtime::{Alarm, Instant, now};
use corelog_types::QuorumConfirmations;

use super::leader_lease::quorum_gives_lease;
use super::request::{FetchCommand, PartitionOffsets};
use super::{ChangeQueue, ChangeSubscription, Partition, PartitionInner, ReadFrom};

/// One consumer's idle partitions on this shard, each with a value of the caller's.
#[non_exhaustive]
pub struct IdlePartitions<T> {
    entries: BTreeMap<u64, Entry<T>>,
    last_number: u64,
    changes: Rc<ChangeQueue>,
    /// Set once an entry needs a lease.
    quorum_confirmations: Option<Rc<RefCell<QuorumConfirmations>>>,
    alarm: Alarm,
}

struct Entry<T> {
    subscription: ChangeSubscription,
    state: Option<LeaderState>,
    value: T,
}

#[derive(PartialEq)]
struct LeaderState {
    offsets: PartitionOffsets,
    needs_lease: bool,
}

impl<T> Default for IdlePartitions<T> {
    fn default() -> Self {
        Self {
            entries: BTreeMap::new(),
            last_number: 0,
            changes: Rc::default(),
            quorum_confirmations: None,
            alarm: Alarm::default(),
        }
    }
}

impl<T> IdlePartitions<T> {
    /// Adds a partition for which `Partition::is_idle` holds, and returns the entry's number.
    pub fn insert(&mut self, partition: &Partition, value: T) -> u64 {
        if let Some(lease) = &*partition.inner.leader_lease.borrow() {
            self.quorum_confirmations = Some(Rc::clone(&lease.quorum_confirmations));
        }
        self.last_number += 1;
        let entry = Entry {
            subscription: partition.watch(&self.changes, self.last_number),
            state: partition.inner.leader_state(),
            value,
        };
        self.entries.insert(self.last_number, entry);
        self.last_number
    }

    pub fn remove(&mut self, number: u64) -> Option<T> {
        self.entries.remove(&number).map(|entry| entry.value)
    }

    /// Removes every partition, oldest first.
    pub fn remove_all(&mut self, mut removed: impl FnMut(T)) {
        self.quorum_confirmations = None;
        while let Some((_, entry)) = self.entries.pop_first() {
            removed(entry.value);
        }
        while self.changes.pop().is_some() {}
    }

    /// Removes the partitions that may no longer be idle.
    pub fn remove_changed(&mut self, mut removed: impl FnMut(T)) {
        let confirmations = self.quorum_confirmations.as_ref();
        if confirmations.is_some_and(|it| !quorum_gives_lease(&it.borrow(), now())) {
            return self.remove_all(removed);
        }
        while let Some(value) = self.pop_changed().and_then(|number| self.remove(number)) {
            removed(value);
        }
    }

    /// Ready when a partition has changed, or at `deadline`. May be ready early.
    pub fn poll_changed(&mut self, context: &mut Context<'_>, deadline: Instant) -> Poll<()> {
        if let Some(number) = self.pop_changed() {
            // Leave it queued for `remove_changed`.
            self.entries[&number].subscription.mark_changed();
            return Poll::Ready(());
        }
        self.changes.register(context.waker());
        self.alarm.poll_until(context, Some(deadline))
    }

    /// Skips changes that a consumer cannot see, such as an append above the high watermark.
    fn pop_changed(&self) -> Option<u64> {
        let has_changed = |entry: &Entry<T>| {
            let inner = entry.subscription.inner.upgrade();
            inner.and_then(|it| it.leader_state()) != entry.state
        };
        std::iter::from_fn(|| self.changes.pop())
            .find(|number| self.entries.get(number).is_some_and(has_changed))
    }
}

impl Partition {
    /// Whether the consumer is caught up, and [`IdlePartitions`] would notice the end of that.
    #[doc(hidden)]
    pub fn is_idle(&self, command: &FetchCommand, now: Instant) -> bool {
        let caught_up = self.condition_if_caught_up(ReadFrom::Leader, command, now);
        let lease = self.inner.leader_lease.borrow();
        caught_up.is_some()
            && self.inner.leader_state().is_some()
            && (lease.as_ref())
                .is_none_or(|it| quorum_gives_lease(&it.quorum_confirmations.borrow(), now))
    }
}

impl PartitionInner {
    /// `None` unless this is an open leader that has begun its epoch and offered no transfer.
    fn leader_state(&self) -> Option<LeaderState> {
        let (replica, lease) = (self.replica.borrow(), self.leader_lease.borrow());
        let leads = replica.check_leads().is_ok()
            && replica.epoch_start().is_some()
            && lease.as_ref().is_none_or(|it| it.pending_transfers == 0);
        leads.then(|| LeaderState {
            offsets: replica.offsets(),
            needs_lease: lease.is_some(),
        })
    }
}
