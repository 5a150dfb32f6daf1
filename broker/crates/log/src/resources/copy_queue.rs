//! The queue of logs with appends to copy to the page cache ring.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use corelog_runtime::Notify;

use super::commit_queue::QueuedLog;

/// The sequence of a copy in the ring. That copy and all later ones are kept while this is held.
pub(crate) type RingPin = Rc<u64>;

#[derive(Default)]
pub(crate) struct CopyQueue {
    /// Whether the feature level allows copies.
    pub(crate) is_enabled: Cell<bool>,
    queue: RefCell<VecDeque<QueuedLog>>,
    work: Notify,
}

impl CopyQueue {
    pub(crate) fn push(&self, log: QueuedLog) {
        self.queue.borrow_mut().push_back(log);
        self.work.notify_waiters();
    }

    pub(crate) fn pop(&self) -> Option<QueuedLog> {
        self.queue.borrow_mut().pop_front()
    }

    /// Puts back a log for which there is no space now.
    pub(crate) fn unpop(&self, log: QueuedLog) {
        self.queue.borrow_mut().push_front(log);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queue.borrow().is_empty()
    }

    /// Resolves when a log is queued, or the ring may have more space.
    pub(crate) async fn work(&self) {
        self.work.notified().await;
    }

    pub(crate) fn wake(&self) {
        self.work.notify_waiters();
    }
}
