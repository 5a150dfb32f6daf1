//! The shard's memory budget and its users.
//!
//! Waits for memory cannot deadlock. Appends and reads acquire all they need in one step, hold no
//! pool memory while waiting, and are served in FIFO order. Tails and caches can be emptied without
//! pool memory. Append reservations are held while their batches wait to be copied, so no request
//! may be large enough to need their share. A compaction is aborted, and a response releases its
//! records, when it [blocks a waiter](Memory::blocks_a_waiter).

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;

use corelog_runtime::{AppendBuffer, BLOCK, BufferPool, Charge, Permit, Semaphore};
use futures_util::future::{Either, select};

use super::cache::{Cache, Need};
use super::{Lifecycle, WriteOutQueue};

/// Memory for groups being built and written.
pub(crate) const JOURNAL_BYTES: usize = corelog_config::JOURNAL_BUFFER_BYTES;
/// Append reservations may use the budget divided by this, since their senders may stall.
const RESERVATIONS_SHARE: usize = 8;
/// Reads up to this size never wait. The reader may hold earlier reads, and its fetch permit bounds
/// them.
const SMALL_READ: usize = 16 << 10;

pub(crate) struct Memory {
    pub(crate) cache: Cache,
    /// Tails, including their cached data.
    pub(crate) tails: BufferPool,
    /// The buffers of reads, including copies and cached ranges.
    pub(crate) reads: BufferPool,
    pub(crate) compaction: BufferPool,
    /// A separate pool for journal groups. Tail memory is freed only after journal writes, so
    /// sharing it could deadlock.
    pub(crate) journal: BufferPool,
    /// One permit per byte of tail memory that is available to append reservations.
    reservations: Semaphore,
    /// The number of waiters, by requested size.
    waiters: RefCell<BTreeMap<usize, usize>>,
    lifecycle: Rc<Lifecycle>,
    write_outs: Rc<WriteOutQueue>,
}

impl Memory {
    pub(super) fn new(
        budget: &BufferPool,
        lifecycle: &Rc<Lifecycle>,
        write_outs: &Rc<WriteOutQueue>,
    ) -> Memory {
        Memory {
            cache: Cache::new(budget),
            tails: budget.share(),
            reads: budget.share(),
            compaction: budget.share(),
            journal: BufferPool::new(JOURNAL_BYTES),
            reservations: Semaphore::new(budget.budget() / RESERVATIONS_SHARE),
            waiters: RefCell::default(),
            lifecycle: Rc::clone(lifecycle),
            write_outs: Rc::clone(write_outs),
        }
    }

    /// The most bytes of one append. Its chunks take up to two blocks more.
    pub(crate) fn max_append_bytes(&self) -> usize {
        let budget = self.tails.budget();
        (budget - budget / RESERVATIONS_SHARE).saturating_sub(2 * BLOCK)
    }

    /// Whether some waiter can never be served while `held` bytes stay allocated.
    pub(crate) fn blocks_a_waiter(&self, held: usize) -> bool {
        let largest = self.waiters.borrow().keys().next_back().copied();
        held > 0 && largest.is_some_and(|bytes| !self.could_fit(bytes + held))
    }

    fn could_fit(&self, bytes: usize) -> bool {
        let budget = self.tails.budget();
        let in_reservations = budget / RESERVATIONS_SHARE - self.reservations.available();
        bytes + in_reservations <= budget
    }

    /// Waits for tail memory, which triggers cache eviction and write-outs. Returns `None` once the
    /// logs have stopped.
    pub(crate) async fn charge_append(&self, bytes: usize) -> Option<Charge> {
        self.charge(&self.tails, bytes).await
    }

    /// Memory for an append reservation, unless there is memory pressure.
    pub(crate) fn for_reservation(&self, bytes: usize) -> Option<(AppendBuffer, Permit)> {
        if self.write_outs.has_memory_pressure() {
            return None;
        }
        let counted = self.reservations.try_acquire(bytes)?;
        self.cache.make_room(bytes);
        Some((self.tails.append_buffer(bytes).ok()?, counted))
    }

    /// Acquires memory for a read. On `None` the read proceeds uncharged: it is small, or the logs
    /// have stopped and the tails may never be freed.
    pub(crate) async fn charge_read(&self, bytes: usize) -> Option<Charge> {
        match bytes <= SMALL_READ {
            true => self.try_charge_read(bytes),
            false => {
                self.charge(&self.reads, bytes.min(self.max_append_bytes()))
                    .await
            }
        }
    }

    /// Waits for compaction memory. Returns `None` if the logs have stopped, or the compaction must
    /// abort to free memory.
    pub(crate) async fn charge_compaction(&self, bytes: usize) -> Option<Charge> {
        let held = self.compaction.in_share();
        if self.blocks_a_waiter(held) || !self.could_fit(held + bytes) {
            return None;
        }
        self.charge(&self.compaction, bytes).await
    }

    /// Memory for a read, if it is free or the cache can free it.
    pub(crate) fn try_charge_read(&self, bytes: usize) -> Option<Charge> {
        self.try_charge(&self.reads, bytes)
    }

    /// Memory for a range that is about to be cached. It evicts nothing of a greater need than
    /// `need`. A range that `is_kept` for further reads takes spare memory first.
    pub(crate) fn try_charge_range(
        &self,
        bytes: usize,
        need: Need,
        is_kept: bool,
    ) -> Option<Charge> {
        if is_kept {
            self.cache.extend_for_range(bytes);
        }
        self.cache.make_room_for_range(need, bytes);
        self.reads.charge(bytes).ok()
    }

    fn try_charge(&self, share: &BufferPool, bytes: usize) -> Option<Charge> {
        self.cache.make_room(bytes);
        share.charge(bytes).ok()
    }

    /// Frees memory for all who wait, from cached chunks of no greater need than `need`.
    pub(crate) fn make_room_for_waiters(&self, need: Need) {
        if self.tails.has_waiters() {
            let waiters = self.waiters.borrow();
            let sizes = waiters
                .iter()
                .map(|(bytes, count)| bytes.next_multiple_of(BLOCK) * count);
            self.cache.make_room_up_to(need, sizes.sum());
        }
    }

    async fn charge(&self, share: &BufferPool, bytes: usize) -> Option<Charge> {
        if let Some(charge) = self.try_charge(share, bytes) {
            return Some(charge);
        }
        if self.lifecycle.is_stopped() {
            return None;
        }
        let charged = pin!(share.charge_wait(bytes));
        let _wanted = (self.write_outs.want_memory(), Waiter::new(self, bytes));
        match select(charged, pin!(self.lifecycle.wait_stopped())).await {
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
