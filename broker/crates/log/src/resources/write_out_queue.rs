//! Logs that are to be written out, and who waits for the memory that this gives back.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, VecDeque};

use corelog_runtime::Notify;
use corelog_types::TopicPartition;

#[derive(Default)]
pub(crate) struct WriteOuts {
    line: RefCell<VecDeque<TopicPartition>>,
    /// Those that stand in line.
    waiting: RefCell<BTreeSet<TopicPartition>>,
    /// Someone began to wait for memory since this was last asked.
    memory_newly_wanted: Cell<bool>,
    /// How many wait for memory.
    waiting_for_memory: Cell<usize>,
    work: Notify,
}

impl WriteOuts {
    /// Has a log written out.
    pub(crate) fn ask(&self, log: TopicPartition) {
        if self.waiting.borrow_mut().insert(log) {
            self.line.borrow_mut().push_back(log);
            self.work.notify_waiters();
        }
    }

    pub(crate) fn next(&self) -> Option<TopicPartition> {
        let next = self.line.borrow_mut().pop_front()?;
        self.waiting.borrow_mut().remove(&next);
        Some(next)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.line.borrow().is_empty()
    }

    /// Has caches dropped and tails written out, for as long as the guard is held.
    pub(super) fn want_memory(&self) -> MemoryWanted<'_> {
        let waiting = self.waiting_for_memory.get();
        self.waiting_for_memory.set(waiting + 1);
        if waiting == 0 {
            self.memory_newly_wanted.set(true);
            self.work.notify_waiters();
        }
        MemoryWanted(self)
    }

    pub(crate) fn memory_is_wanted(&self) -> bool {
        self.waiting_for_memory.get() > 0
    }

    /// Whether someone began to wait for memory since this was last asked.
    pub(crate) fn take_memory_wish(&self) -> bool {
        self.memory_newly_wanted.replace(false)
    }

    /// Resolves when there may be something to do.
    pub(crate) async fn work(&self) {
        self.work.notified().await;
    }

    /// A write-out ended: another may begin.
    pub(crate) fn look_again(&self) {
        self.work.notify_waiters();
    }

    pub(super) fn wake_all(&self) {
        self.work.notify_waiters();
    }
}

/// Held by who waits for memory.
pub(super) struct MemoryWanted<'a>(&'a WriteOuts);

impl Drop for MemoryWanted<'_> {
    fn drop(&mut self) {
        let waiting = &self.0.waiting_for_memory;
        waiting.set(waiting.get() - 1);
    }
}
