//! Tracks running tasks and calls, so that shutdown can wait for them.

use std::cell::Cell;
use std::future::Future;
use std::rc::Rc;

use corelog_runtime::{Notify, spawn_unboxed};
use futures_util::future::LocalBoxFuture;

/// Counts running tasks and calls. Clones share the count.
#[derive(Clone, Default)]
pub(crate) struct TaskTracker(Rc<Count>);

#[derive(Default)]
struct Count {
    in_flight: Cell<usize>,
    ended: Notify,
}

/// Counts as running until dropped.
pub(crate) struct TaskGuard(Rc<Count>);

impl Drop for TaskGuard {
    fn drop(&mut self) {
        self.0.in_flight.set(self.0.in_flight.get() - 1);
        self.0.ended.notify_waiters();
    }
}

impl TaskTracker {
    #[inline]
    pub(crate) fn begin(&self) -> TaskGuard {
        self.0.in_flight.set(self.0.in_flight.get() + 1);
        TaskGuard(Rc::clone(&self.0))
    }

    /// Spawns a detached, tracked task.
    pub(crate) fn spawn(&self, work: impl Future<Output = ()> + 'static) {
        self.spawn_boxed(Box::pin(work));
    }

    /// Like [`TaskTracker::spawn`], for a future that is already boxed.
    pub(crate) fn spawn_boxed(&self, work: LocalBoxFuture<'static, ()>) {
        self.spawn_unboxed(work);
    }

    /// Like [`TaskTracker::spawn`], for the data path: one allocation less, and more machine code.
    pub(crate) fn spawn_unboxed(&self, work: impl Future<Output = ()> + 'static) {
        let step = self.begin();
        let task = async move {
            work.await;
            drop(step);
        };
        spawn_unboxed(task).detach();
    }

    /// Waits until nothing is running.
    pub(crate) async fn ended(&self) {
        while self.0.in_flight.get() > 0 {
            self.0.ended.notified().await;
        }
    }
}
