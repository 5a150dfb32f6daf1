//! Takes a query to the worker that has its partition, or finds the instance that does.

use std::ops::{ControlFlow, RangeInclusive};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Instant;

use corelog_client::{IsolationLevel, PartitionIndex};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::key_samples::KeySample;
use crate::instance::Instance;
use crate::settings::SERVER_SEPARATOR;
use crate::state::StateStore;
use crate::task::Task;
use crate::topology::StoreSpec;
use crate::worker::ActiveTask;
use crate::working_set::{CommittedStore, StoredEntries};
use crate::{BoxError, QueryError, StateError, StreamPartitioner, StreamsError, TaskId, Window};

#[derive(Clone)]
pub(super) struct Route {
    /// Never upgraded across an await, or a forgotten query would keep `state.dir` locked.
    instance: Weak<Instance>,
    id: usize,
    pub(super) name: Arc<str>,
    /// `None` for a global store, which the caller's thread reads itself.
    subtopology: Option<usize>,
    partitions: usize,
    pub(super) partitioner: StreamPartitioner,
    /// Others have placed the store's keys, perhaps not by `partitioner`.
    has_external_topic: bool,
    pub(super) partition: Option<PartitionIndex>,
    pub(super) isolation: IsolationLevel,
}

/// What a query reads: one partition of a store, or without a task a global store.
pub(super) struct StoreView<'a> {
    id: usize,
    task: Option<&'a Task>,
    committed: &'a Arc<StateStore>,
    isolation: IsolationLevel,
}

impl Route {
    pub(super) fn new(instance: &Arc<Instance>, id: usize) -> Self {
        let spec = &instance.topology.stores()[id];
        let mut groups = instance.topology.copartitioned().iter();
        let group = groups.find(|it| it.stores.contains(&id));
        Self {
            partitioner: group
                .and_then(|it| it.partitioner.clone())
                .unwrap_or_default(),
            has_external_topic: group.is_some_and(|it| it.has_external_topic),
            instance: Arc::downgrade(instance),
            id,
            name: spec.name.as_str().into(),
            subtopology: spec.subtopology,
            partitions: instance.topics.of_stores[id].partitions,
            partition: None,
            isolation: IsolationLevel::ReadCommitted,
        }
    }

    pub(super) fn partition_of(&self, key: &[u8]) -> PartitionIndex {
        self.partition
            .unwrap_or_else(|| self.partitioner.partition(key, self.partitions))
    }

    /// For a key that was not found: fails if a sample of the stored keys shows that it may have been
    /// sought in the wrong partition.
    pub(super) async fn check_partitioner(&self) -> Result<(), QueryError> {
        if !self.has_external_topic || self.partition.is_some() || self.partitions == 1 {
            return Ok(());
        }
        let sample = self.key_sample().await?;
        let elsewhere = sample
            .iter()
            .filter(|(at, key)| self.partition_of(key) != *at);
        // Another partitioner moves at least half of the keys. A few strays are the tasks' to report.
        match elsewhere.count() > sample.len() / 8 {
            true => Err(QueryError::WrongPartitioner {
                store: self.name.to_string(),
                partitioner: self.partitioner.clone(),
            }),
            false => Ok(()),
        }
    }

    async fn key_sample(&self) -> Result<KeySample, QueryError> {
        if let Some(sample) = self.instance()?.key_samples.get(self.id, Instant::now()) {
            return Ok(sample);
        }
        let mut sampled = Vec::new();
        for partition in self.local_partitions()? {
            if sampled.len() >= StoreSpec::SAMPLED_KEYS {
                break;
            }
            let (topology, id) = (self.instance()?.topology.clone(), self.id);
            let sample = move |it: StoreView<'_>| topology.stores()[id].sample_keys(it.committed);
            // That another task is not ready must not fail a query.
            let keys = self.ask(partition, sample).await.unwrap_or_default();
            sampled.extend(keys.into_iter().map(|key| (partition, key)));
        }
        let sample = sampled.into();
        self.instance()?
            .key_samples
            .put(self.id, Instant::now(), &sample);
        Ok(sample)
    }

    pub(super) fn local_partitions(&self) -> Result<Vec<PartitionIndex>, QueryError> {
        let (Some(subtopology), None) = (self.subtopology, self.partition) else {
            return Ok(vec![self.partition.unwrap_or(PartitionIndex::ZERO)]);
        };
        let instance = self.instance()?;
        let local = instance
            .tasks_of(subtopology)
            .filter(|it| instance.worker_of(*it).is_some());
        Ok(local.map(|it| it.partition).collect())
    }

    pub(super) async fn ask<T: Send + 'static>(
        &self,
        partition: PartitionIndex,
        read: impl FnOnce(StoreView<'_>) -> Result<T, BoxError> + Send + 'static,
    ) -> Result<T, QueryError> {
        let (id, partitions, isolation) = (self.id, self.partitions, self.isolation);
        // A query changes no entry, so its worker can go on after a codec's panic.
        let read = |view: StoreView<'_>| {
            catch_unwind(AssertUnwindSafe(|| read(view))).unwrap_or_else(|panic| {
                Err(StreamsError::panicked("a query's codec".to_owned(), &*panic).into())
            })
        };
        let Some(subtopology) = self.subtopology else {
            let committed = &self.instance()?.global_stores[&id];
            return read(StoreView {
                id,
                task: None,
                committed,
                isolation,
            })
            .map_err(|cause| self.failed(cause));
        };
        if !usize::try_from(partition.get()).is_ok_and(|it| it < partitions) {
            return Err(QueryError::UnknownPartition {
                partition,
                partitions,
            });
        }
        let task = TaskId {
            subtopology,
            partition,
        };
        let (sender, response) = oneshot::channel();
        let answer = Box::new(move |active: Option<&ActiveTask>| {
            let view = active.map(|it| StoreView {
                id,
                task: Some(&it.task),
                committed: &it.stores[&id],
                isolation,
            });
            drop(sender.send(view.map(read)));
        });
        let Some(asked) = self
            .instance()?
            .worker_of(task)
            .map(|it| it.ask(task, answer))
        else {
            return Err(self.locate(task).await?);
        };
        asked?;
        let response = response.await.map_err(|_| QueryError::Closed)?;
        response
            .ok_or(QueryError::NotReady { task })?
            .map_err(|cause| self.failed(cause))
    }

    /// Returns the error that says where a task is.
    async fn locate(&self, task: TaskId) -> Result<QueryError, QueryError> {
        let instance = self.instance()?;
        let state_thread = instance.state_thread.clone();
        // Dropping the set cancels the request.
        let mut request = JoinSet::new();
        request.spawn_on(async move { locate(&instance, task).await }, &state_thread);
        request
            .join_next()
            .await
            .and_then(Result::ok)
            .ok_or(QueryError::Closed)
    }

    pub(super) fn failed(&self, cause: BoxError) -> QueryError {
        QueryError::State(match cause.downcast() {
            Ok(error) => *error,
            Err(cause) => StateError {
                store: Arc::clone(&self.name),
                cause: cause.into(),
            },
        })
    }

    fn instance(&self) -> Result<Arc<Instance>, QueryError> {
        let instance = self.instance.upgrade();
        instance
            .filter(|it| it.lifecycle.is_running())
            .ok_or(QueryError::Closed)
    }
}

async fn locate(instance: &Instance, task: TaskId) -> QueryError {
    let leading = instance
        .leading_topic(task.subtopology)
        .partition(task.partition);
    let members = instance.recent_members().await;
    let owner = members
        .iter()
        .find(|it| it.epoch >= 0 && it.assigned.contains(&leading));
    match owner.filter(|it| instance.worker_index(it).is_none()) {
        Some(owner) => {
            let server = owner.client_id.rsplit_once(SERVER_SEPARATOR);
            QueryError::NotLocal {
                task,
                server: server.map(|(_, it)| it.to_owned()),
            }
        }
        None => QueryError::NotReady { task },
    }
}

impl StoreView<'_> {
    /// The task, if the query sees its uncommitted changes.
    fn uncommitted(&self) -> Option<&Task> {
        self.task
            .filter(|_| self.isolation == IsolationLevel::ReadUncommitted)
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, BoxError> {
        if let Some(task) = self.uncommitted() {
            return task.get(self.id, key);
        }
        let mut value = Vec::new();
        Ok(self.committed.get(key, &mut value)?.then_some(value))
    }

    pub(super) fn range(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        limit: usize,
    ) -> Result<StoredEntries, BoxError> {
        if let Some(task) = self.uncommitted() {
            return task.range(self.id, from, to, limit);
        }
        let mut entries = StoredEntries::new();
        self.committed.scan(from, to, &mut |key, value| {
            entries.push((key.to_vec(), value.to_vec()));
            match entries.len() < limit {
                true => ControlFlow::Continue(()),
                false => ControlFlow::Break(()),
            }
        })?;
        Ok(entries)
    }

    pub(super) fn windows(
        &self,
        key: &[u8],
        starts: RangeInclusive<i64>,
    ) -> Result<Vec<(Window, Vec<u8>)>, BoxError> {
        if let Some(task) = self.uncommitted() {
            return task.windows(self.id, key, starts);
        }
        let task = self.task.expect("no global store has windows");
        let open = task.open_committed(self.id, Rc::new(Arc::clone(self.committed)))?;
        open.set.borrow_mut().query_windows(key, starts)
    }
}
