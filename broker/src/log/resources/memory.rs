//! The shard's memory: one budget, and who holds how much of it.

use std::pin::pin;
use std::rc::Rc;

use futures_util::future::{Either, select};

use super::{End, WriteOuts};
use crate::log::LogFailure;
use crate::runtime::{AppendBuffer, BufferPool, Charge, Permit, Semaphore};

/// Memory for groups being built and written.
const JOURNAL_BYTES: usize = 8 << 20;
/// Berths hold one part in so many of the budget at most: their senders may stop half-way.
const BERTHS_SHARE: usize = 8;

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
            end: Rc::clone(end),
            write_outs: Rc::clone(write_outs),
        }
    }

    /// Memory for a tail. While there is none, caches are dropped and tails written out.
    pub(crate) async fn append_buffer(&self, bytes: usize) -> Result<AppendBuffer, LogFailure> {
        loop {
            self.end.check()?;
            if let Ok(buffer) = self.tails.append_buffer(bytes) {
                return Ok(buffer);
            }
            let room = pin!(self.tails.available_changed());
            let _wanted = self.write_outs.want_memory();
            select(room, pin!(self.end.comes())).await;
        }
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
        self.charge(&self.reads, bytes).await
    }

    /// Room for what a compaction holds. `None` once the logs have ended.
    pub(crate) async fn charge_compaction(&self, bytes: usize) -> Option<Charge> {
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
        let _wanted = self.write_outs.want_memory();
        match select(room, pin!(self.end.comes())).await {
            Either::Left((charge, _)) => Some(charge),
            Either::Right(((), _)) => None,
        }
    }
}
