//! Tracks running tasks and calls, so that shutdown can wait for them.

use std::cell::Cell;
use std::future::Future;
use std::rc::Rc;

use corelog_runtime::{Notify, spawn};

/// Counts running tasks and calls. Clones share the count.
#[derive(Clone, Default)]
pub(crate) struct UnderWay(Rc<Count>);

#[derive(Default)]
struct Count {
    under_way: Cell<usize>,
    ended: Notify,
}

/// Counts as running until dropped.
pub(crate) struct Step(Rc<Count>);

impl Drop for Step {
    fn drop(&mut self) {
        self.0.under_way.set(self.0.under_way.get() - 1);
        self.0.ended.notify_waiters();
    }
}

impl UnderWay {
    pub(crate) fn begin(&self) -> Step {
        self.0.under_way.set(self.0.under_way.get() + 1);
        Step(Rc::clone(&self.0))
    }

    /// Spawns a detached, tracked task.
    pub(crate) fn spawn(&self, work: impl Future<Output = ()> + 'static) {
        let step = self.begin();
        let task = async move {
            work.await;
            drop(step);
        };
        spawn(task).detach();
    }

    /// Waits until nothing is running.
    pub(crate) async fn ended(&self) {
        while self.0.under_way.get() > 0 {
            self.0.ended.notified().await;
        }
    }
}
