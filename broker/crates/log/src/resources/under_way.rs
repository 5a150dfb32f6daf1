//! What is under way on a shard's log, so that a close can wait for its end.

use std::cell::Cell;
use std::future::Future;
use std::rc::Rc;

use corelog_runtime::{Notify, spawn};

/// Counts tasks and calls. A clone counts the same ones.
#[derive(Clone, Default)]
pub(crate) struct UnderWay(Rc<Count>);

#[derive(Default)]
struct Count {
    under_way: Cell<usize>,
    ended: Notify,
}

/// One of them; it has ended when this is dropped.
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

    /// Starts a task that runs to its end on its own.
    pub(crate) fn spawn(&self, work: impl Future<Output = ()> + 'static) {
        let step = self.begin();
        let task = async move {
            work.await;
            drop(step);
        };
        spawn(task).detach();
    }

    /// Waits until nothing is under way.
    pub(crate) async fn ended(&self) {
        while self.0.under_way.get() > 0 {
            self.0.ended.notified().await;
        }
    }
}
