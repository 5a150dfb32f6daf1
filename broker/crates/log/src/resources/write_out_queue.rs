//! The queue of logs whose buffered bytes are due to be written to their segments, and the memory
//! pressure signal.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, VecDeque};

use corelog_runtime::Notify;
use corelog_types::TopicPartition;

#[derive(Default)]
pub(crate) struct WriteOutQueue {
    queue: RefCell<VecDeque<TopicPartition>>,
    /// The queued logs, for deduplication.
    waiting: RefCell<BTreeSet<TopicPartition>>,
    /// Memory pressure has started since the last check.
    memory_newly_wanted: Cell<bool>,
    /// The number of tasks waiting for memory.
    waiting_for_memory: Cell<usize>,
    /// The journal bytes after which the largest tails are looked for again.
    until_search: Cell<u64>,
    work: Notify,
}

impl WriteOutQueue {
    /// Queues a log for a write-out.
    pub(crate) fn request(&self, log: TopicPartition) {
        if self.waiting.borrow_mut().insert(log) {
            self.queue.borrow_mut().push_back(log);
            self.work.notify_waiters();
        }
    }

    pub(crate) fn next(&self) -> Option<TopicPartition> {
        let next = self.queue.borrow_mut().pop_front()?;
        self.waiting.borrow_mut().remove(&next);
        Some(next)
    }

    /// Removes a log whose write-out begins by another way.
    pub(crate) fn cancel(&self, log: TopicPartition) {
        if self.waiting.borrow_mut().remove(&log) {
            self.queue.borrow_mut().retain(|it| *it != log);
        }
    }

    pub(super) fn count_journaled(&self, bytes: u64) {
        self.until_search.update(|left| left.saturating_sub(bytes));
        if self.is_search_due() {
            self.work.notify_waiters();
        }
    }

    pub(crate) fn is_search_due(&self) -> bool {
        self.until_search.get() == 0
    }

    pub(crate) fn search_after(&self, journal_bytes: u64) {
        self.until_search.set(journal_bytes);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queue.borrow().is_empty()
    }

    /// Signals memory pressure while the guard is held, which evicts caches and writes out tails.
    pub(super) fn want_memory(&self) -> MemoryWanted<'_> {
        let waiting = self.waiting_for_memory.get();
        self.waiting_for_memory.set(waiting + 1);
        if waiting == 0 {
            self.memory_newly_wanted.set(true);
            self.work.notify_waiters();
        }
        MemoryWanted(self)
    }

    pub(crate) fn has_memory_pressure(&self) -> bool {
        self.waiting_for_memory.get() > 0
    }

    /// Whether memory pressure has started since the last call.
    pub(crate) fn take_new_memory_pressure(&self) -> bool {
        self.memory_newly_wanted.replace(false)
    }

    /// Resolves when there may be something to do.
    pub(crate) async fn work(&self) {
        self.work.notified().await;
    }

    /// A write-out ended: another may begin.
    pub(crate) fn wake(&self) {
        self.work.notify_waiters();
    }

    pub(super) fn wake_all(&self) {
        self.work.notify_waiters();
    }
}

/// Held by a task that waits for memory.
pub(super) struct MemoryWanted<'a>(&'a WriteOutQueue);

impl Drop for MemoryWanted<'_> {
    fn drop(&mut self) {
        let waiting = &self.0.waiting_for_memory;
        waiting.set(waiting.get() - 1);
    }
}
