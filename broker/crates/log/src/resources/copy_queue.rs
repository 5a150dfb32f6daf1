//! The queue of logs with appends to copy to the page cache ring, a file that keeps them through a
//! process crash until the journal has them.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::VecDeque;
use std::rc::{Rc, Weak};

use corelog_runtime::{Phase, TurnHook, at_end_of_turn};

use super::commit_queue::{QueuedLog, pop_and_prefetch};

/// The sequence of a copy in the ring. That copy and all later ones are kept while this is held.
pub(crate) type RingPin = Rc<u64>;

#[derive(Default)]
pub(crate) struct CopyQueue {
    /// Whether the feature level allows copies.
    pub(crate) is_enabled: Cell<bool>,
    /// Whether it allows the ring to grow and to hold rolls, and extents to begin within a block.
    pub(crate) has_level_7: Cell<bool>,
    queue: RefCell<VecDeque<QueuedLog>>,
    /// Copies the queued logs.
    pub(crate) ring: OnceCell<Weak<dyn TurnHook>>,
}

impl CopyQueue {
    #[inline]
    pub(crate) fn push(&self, log: QueuedLog) {
        self.queue.borrow_mut().push_back(log);
        self.wake();
    }

    #[inline]
    pub(crate) fn pop(&self) -> Option<QueuedLog> {
        pop_and_prefetch(&mut self.queue.borrow_mut())
    }

    /// Puts back a log for which there is no space now.
    #[inline]
    pub(crate) fn unpop(&self, log: QueuedLog) {
        self.queue.borrow_mut().push_front(log);
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.queue.borrow().is_empty()
    }

    /// Lets the ring copy what is queued at the end of this turn. It may have more space now.
    #[inline]
    pub(crate) fn wake(&self) {
        if let Some(ring) = self.ring_with_work() {
            at_end_of_turn(Phase::Commit, ring);
        }
    }

    /// Copies what is queued before the turn ends. No log's state may be borrowed.
    pub(crate) fn copy_now(&self) {
        if let Some(ring) = self.ring_with_work() {
            ring.run();
        }
    }

    #[inline]
    fn ring_with_work(&self) -> Option<Rc<dyn TurnHook>> {
        self.ring.get().filter(|_| !self.is_empty())?.upgrade()
    }
}
