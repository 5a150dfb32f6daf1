//! The runnable tasks. They form a set, so that the order of wake-ups within a step does not affect
//! scheduling.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Wake, Waker};

/// Ids in ascending order.
#[derive(Default)]
pub(super) struct Ready(Mutex<Vec<u64>>);

impl Ready {
    fn ids(&self) -> MutexGuard<'_, Vec<u64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn insert(&self, id: u64) {
        let mut ids = self.ids();
        if let Err(place) = ids.binary_search(&id) {
            ids.insert(place, id);
        }
    }

    /// Removes the task at the index that `choose` picks, given the task count.
    pub(super) fn take(&self, choose: impl FnOnce(usize) -> usize) -> Option<u64> {
        let mut ids = self.ids();
        let count = ids.len();
        (count > 0).then(|| ids.remove(choose(count)))
    }

    pub(super) fn remove(&self, id: u64) {
        let mut ids = self.ids();
        if let Ok(place) = ids.binary_search(&id) {
            ids.remove(place);
        }
    }

    pub(super) fn clear(&self) {
        self.ids().clear();
    }

    pub(super) fn waker_of(self: &Arc<Self>, id: u64) -> Waker {
        let ready = Arc::clone(self);
        Waker::from(Arc::new(TaskWaker { id, ready }))
    }
}

struct TaskWaker {
    id: u64,
    ready: Arc<Ready>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.ready.insert(self.id);
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.ready.insert(self.id);
    }
}
