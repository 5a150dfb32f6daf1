//! The shard's memory: one budget, and who holds how much of it.
//!
//! Every wait for it ends. Appends and reads ask for all that they need in one step, hold nothing of the pool
//! meanwhile, and are served in their order. Tails and caches are emptied without any memory of the pool. Berths are
//! held while their batches wait to be copied, so nobody may ask for their share. A compaction, or a consumer that does
//! not read, is ended when it [blocks a waiter](Memory::blocks_a_waiter).

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;

use corelog_runtime::{AppendBuffer, BLOCK, BufferPool, Charge, Permit, Semaphore};
use futures_util::future::{Either, select};

use super::{End, WriteOuts};

/// Memory for groups being built and written.
const JOURNAL_BYTES: usize = 8 << 20;
/// Berths hold one part in so many of the budget at most: their senders may stop half-way.
const BERTHS_SHARE: usize = 8;
/// A read of so much never waits: its reader may hold earlier ones, and has a loan that bounds it.
const SMALL_READ: usize = 16 << 10;

pub(crate) struct Memory {
    /// Tails, and behind them the cache of what the segments hold already.
    pub(crate) tails: BufferPool,
    /// What reads returned, and what was copied or decompressed for them.
    pub(crate) reads: BufferPool,
    pub(crate) compaction: BufferPool,
    /// Groups of the journal have a pool of their own: writing one must never wait for a tail, which
    /// waits for that write.
    pub(crate) journal: BufferPool,
    /// One permit for each byte that berths may still take of the tails' memory.
    berths: Semaphore,
    /// How many wait for each number of bytes.
    waiters: RefCell<BTreeMap<usize, usize>>,
    end: Rc<End>,
    write_outs: Rc<WriteOuts>,
}

impl Memory {
    pub(super) fn new(budget: &BufferPool, end: &Rc<End>, write_outs: &Rc<WriteOuts>) -> Memory {
        Memory {
            tails: budget.share(),
            reads: budget.share(),
            compaction: budget.share(),
            journal: BufferPool::new(JOURNAL_BYTES),
            berths: Semaphore::new(budget.budget() / BERTHS_SHARE),
            waiters: RefCell::default(),
            end: Rc::clone(end),
            write_outs: Rc::clone(write_outs),
        }
    }

    /// The most bytes of one append. Its chunks take up to two blocks more.
    pub(crate) fn largest_batches(&self) -> usize {
        let budget = self.tails.budget();
        (budget - budget / BERTHS_SHARE).saturating_sub(2 * BLOCK)
    }

    /// Somebody waits for more than can become free while `held` bytes are kept.
    pub(crate) fn blocks_a_waiter(&self, held: usize) -> bool {
        let largest = self.waiters.borrow().keys().next_back().copied();
        held > 0 && largest.is_some_and(|bytes| !self.could_fit(bytes + held))
    }

    fn could_fit(&self, bytes: usize) -> bool {
        let budget = self.tails.budget();
        let in_berths = budget / BERTHS_SHARE - self.berths.available();
        bytes + in_berths <= budget
    }

    /// Room for a tail. While there is none, caches are dropped and tails written out. `None` once the logs have ended.
    pub(crate) async fn charge_append(&self, bytes: usize) -> Option<Charge> {
        self.charge(&self.tails, bytes).await
    }

    /// Memory for a berth, if it is free and nobody waits for any.
    pub(crate) fn for_berth(&self, bytes: usize) -> Option<(AppendBuffer, Permit)> {
        if self.write_outs.memory_is_wanted() {
            return None;
        }
        let counted = self.berths.try_acquire(bytes)?;
        Some((self.tails.append_buffer(bytes).ok()?, counted))
    }

    /// Room for what a read holds. `None` once the logs have ended: what the tails hold then may never be
    /// given back, and reads go on.
    pub(crate) async fn charge_read(&self, bytes: usize) -> Option<Charge> {
        match bytes <= SMALL_READ {
            true => self.reads.charge(bytes).ok(),
            false => {
                self.charge(&self.reads, bytes.min(self.largest_batches()))
                    .await
            }
        }
    }

    /// Room for what a compaction holds. `None` once the logs have ended, or if it has to give back what it has.
    pub(crate) async fn charge_compaction(&self, bytes: usize) -> Option<Charge> {
        let held = self.compaction.in_share();
        if self.blocks_a_waiter(held) || !self.could_fit(held + bytes) {
            return None;
        }
        self.charge(&self.compaction, bytes).await
    }

    async fn charge(&self, share: &BufferPool, bytes: usize) -> Option<Charge> {
        if let Ok(charge) = share.charge(bytes) {
            return Some(charge);
        }
        if self.end.has_come() {
            return None;
        }
        let room = pin!(share.charge_wait(bytes));
        let _wanted = (self.write_outs.want_memory(), Waiter::new(self, bytes));
        match select(room, pin!(self.end.comes())).await {
            Either::Left((charge, _)) => Some(charge),
            Either::Right(((), _)) => None,
        }
    }
}

/// An entry in [`Memory::waiters`].
struct Waiter<'a>(&'a Memory, usize);

impl<'a> Waiter<'a> {
    fn new(memory: &'a Memory, bytes: usize) -> Self {
        *memory.waiters.borrow_mut().entry(bytes).or_default() += 1;
        Self(memory, bytes)
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut waiters = self.0.waiters.borrow_mut();
        if let Some(count @ 2..) = waiters.remove(&self.1) {
            waiters.insert(self.1, count - 1);
        }
    }
}
