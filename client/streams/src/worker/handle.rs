//! What other threads see of a worker.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use corelog_collections::InsertAll;
use tokio::sync::mpsc::{self, error::TrySendError};

use super::ActiveTask;
use crate::task::NO_OPERATOR;
use crate::{QueryError, TaskId, TaskMetrics, WorkerMetrics};

const MAX_WAITING_QUERIES: usize = 1_000;

pub(crate) struct WorkerHandle {
    queries: mpsc::Sender<Query>,
    published: Mutex<Published>,
    /// The operator that runs now.
    pub(super) running: Arc<AtomicUsize>,
    slices: AtomicU64,
}

#[derive(Default)]
pub(crate) struct Published {
    pub(crate) worker: WorkerMetrics,
    pub(crate) tasks: BTreeMap<TaskId, TaskMetrics>,
}

/// It runs on the worker between two slices, with the task if that is active there.
type Answer = Box<dyn FnOnce(Option<&ActiveTask>) + Send>;

pub(crate) struct Query {
    pub(super) task: TaskId,
    pub(super) answer: Answer,
}

impl WorkerHandle {
    pub(crate) fn new() -> (Self, mpsc::Receiver<Query>) {
        let (queries, receiver) = mpsc::channel(MAX_WAITING_QUERIES);
        let handle = Self {
            queries,
            published: Mutex::default(),
            running: Arc::new(AtomicUsize::new(NO_OPERATOR)),
            slices: AtomicU64::new(0),
        };
        (handle, receiver)
    }

    pub(crate) fn ask(&self, task: TaskId, answer: Answer) -> Result<(), QueryError> {
        self.queries
            .try_send(Query { task, answer })
            .map_err(|error| match error {
                TrySendError::Full(_) => QueryError::Busy,
                TrySendError::Closed(_) => QueryError::Closed,
            })
    }

    pub(crate) async fn ended(&self) {
        self.queries.closed().await;
    }

    pub(crate) fn published(&self) -> MutexGuard<'_, Published> {
        self.published
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn task_ids(&self) -> Vec<TaskId> {
        self.published().tasks.keys().copied().collect()
    }

    pub(super) fn publish(&self, worker: WorkerMetrics, tasks: impl Iterator<Item = TaskMetrics>) {
        let tasks = tasks.map(|it| (it.id, it)).insert_all();
        *self.published() = Published { worker, tasks };
    }

    pub(super) fn count_slice(&self) {
        self.slices.fetch_add(1, Ordering::Relaxed);
    }

    /// The operator that runs now, and the number of the slice.
    pub(crate) fn running_operator(&self) -> Option<(usize, u64)> {
        let operator = self.running.load(Ordering::Relaxed);
        (operator != NO_OPERATOR).then(|| (operator, self.slices.load(Ordering::Relaxed)))
    }
}

#[cfg(test)]
mod tests {
    use corelog_client::PartitionIndex;

    use super::*;

    #[test]
    fn a_query_beyond_the_limit_is_refused_as_busy() {
        let (handle, _queries) = WorkerHandle::new();
        let task = TaskId {
            subtopology: 0,
            partition: PartitionIndex::ZERO,
        };
        let ask = || handle.ask(task, Box::new(|_| {}));
        assert!((0..MAX_WAITING_QUERIES).all(|_| ask().is_ok()));
        assert!(matches!(ask(), Err(QueryError::Busy)));
    }
}
