//! One sub-topology on one partition index: its input queues, operators and working sets.
//!
//! A task stays on its worker's thread. It does no I/O and reads no clock, so the test driver runs
//! the same code. After an error or an aborted transaction it is dropped and built anew.

mod context;
mod entry_size;
mod metadata;
mod next;
mod queue;
mod sink;
mod wiring;

use std::cell::RefMut;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use bytes::Bytes;
use corelog_client::ProducerRecord;
use corelog_protocol::{Offset, PartitionIndex, Timestamp};

use context::Environment;
pub(crate) use context::{Context, Counters, Flow, Halt};
pub(crate) use metadata::TaskMetadata;
pub(crate) use next::{Next, NextTable};
use queue::{Queue, choose};
use wiring::{Hook, Hooks};
pub(crate) use wiring::{Source, Wiring};

use crate::time::{MAX_TIME, NO_TIME, Progress, StreamTime, millis};
use crate::topology::OpenStore;
use crate::working_set::{CommittedStore, StoredEntries, Usage, WorkingSet};
use crate::{BoxError, TaskError, Topology, Window};

/// What [`TaskParams::running`] holds between calls.
pub(crate) const NO_OPERATOR: usize = usize::MAX;

pub(crate) struct Task {
    environment: Environment,
    subtopology: usize,
    /// In the order of the sub-topology's sources.
    queues: Vec<Queue>,
    hooks: Hooks,
    stores: BTreeMap<usize, OpenStore>,
    /// The stream times of the stores that have one, in the order of the metadata.
    store_times: Vec<Rc<StreamTime>>,
    flushed: TaskMetadata,
    /// When the task last had something to read.
    busy_at: i64,
}

pub(crate) struct TaskParams<'a> {
    pub(crate) topology: &'a Topology,
    pub(crate) subtopology: usize,
    pub(crate) partition: PartitionIndex,
    pub(crate) settings: &'a TaskSettings,
    /// That of the committed offsets, whose fingerprint the caller has checked.
    pub(crate) metadata: Option<TaskMetadata>,
    pub(crate) now: Timestamp,
    /// The restored stores, global ones too.
    pub(crate) stores: &'a dyn Fn(usize) -> Rc<dyn CommittedStore>,
    /// Tells another thread which operator runs, so that it can name one that blocks.
    pub(crate) running: Arc<AtomicUsize>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct TaskSettings {
    pub(crate) application_id: String,
    pub(crate) dead_letter_topic: Option<String>,
    pub(crate) max_record_bytes: usize,
    pub(crate) max_task_idle: Duration,
    pub(crate) max_timestamp_ahead: Duration,
    pub(crate) stream_time_idle: Option<Duration>,
}

/// The open transaction. What goes wrong in it shows at the commit.
pub(crate) trait Output {
    fn send(&mut self, record: &ProducerRecord<'_>);

    /// Whether the next input record must wait.
    fn is_full(&self) -> bool;

    /// A changed entry of a store, during [`Task::flush`].
    fn change(&mut self, store: usize, key: &[u8], value: Option<&[u8]>);
}

impl Task {
    pub(crate) fn new(params: TaskParams<'_>) -> Result<Self, TaskError> {
        let subtopology = &params.topology.subtopologies()[params.subtopology];
        let flushed = params.metadata.clone().unwrap_or_else(|| {
            TaskMetadata::new(subtopology.fingerprint, Progress::default(), Vec::new())
        });
        let mut environment = Environment::new(&params, flushed.task);
        if subtopology.sources.iter().any(|source| source.holds_time) {
            environment.hold = NO_TIME;
        }

        let (mut stores, mut store_times) = (BTreeMap::new(), Vec::new());
        let (queues, hooks) = environment.guarded(|environment| {
            for &store in &subtopology.stores {
                environment.enter_owner_of(store);
                let spec = &params.topology.stores()[store];
                let progress = spec
                    .grace
                    .and(flushed.stores.get(store_times.len()).copied());
                let time =
                    StreamTime::of_operator(progress.unwrap_or_default(), spec.grace.unwrap_or(0));
                let open = spec.open(store, (params.stores)(store), time)?;
                store_times.extend(spec.grace.map(|_| Rc::clone(&open.time)));
                stores.insert(store, open);
            }
            Wiring::create_operators(&params, &stores, environment)
        })?;
        let mut task = Self {
            environment,
            subtopology: params.subtopology,
            queues,
            hooks,
            stores,
            store_times,
            flushed,
            busy_at: params.now.get(),
        };
        task.flushed = task.metadata();
        Ok(task)
    }

    /// Queues a fetched batch, whose records count from `position` on.
    pub(crate) fn push(&mut self, source: usize, bytes: Bytes, position: Offset) {
        self.queues[source].push(bytes, position);
    }

    pub(crate) fn buffered_bytes(&self, source: usize) -> usize {
        self.queues[source].bytes()
    }

    /// Says whether the broker has nothing beyond what was pushed.
    pub(crate) fn set_caught_up(&mut self, source: usize, caught_up: bool) {
        self.queues[source].caught_up = caught_up;
    }

    /// Where processing continues, unless all that was pushed is processed.
    pub(crate) fn next_offset(&self, source: usize) -> Option<Offset> {
        self.queues[source].next_offset()
    }

    /// Keeps stream time from passing the slowest task upstream. It never moves it back.
    pub(crate) fn hold_time_at(&mut self, time: Option<Timestamp>) {
        self.environment.hold = time.map_or(MAX_TIME, |time| time.get().max(NO_TIME));
    }

    /// Processes up to `limit` records, the earliest first, and returns how many.
    pub(crate) fn process(
        &mut self,
        output: &mut dyn Output,
        now: Timestamp,
        limit: usize,
    ) -> Result<usize, TaskError> {
        let mut left = limit;
        self.environment.guarded(|environment| {
            let cx = &mut Context::new(environment, output, now);
            while left > 0
                && !cx.output.is_full()
                && let Some((source, until)) = choose(&mut self.queues, cx)?
            {
                self.queues[source].process(cx, until, &mut left, &self.hooks.after_record)?;
            }
            Ok(())
        })?;
        if left < limit {
            self.environment.has_worked = true;
            self.busy_at = now.get();
        }
        Ok(limit - left)
    }

    /// Does what is due without a record: by the clock, or because the hold has moved.
    pub(crate) fn punctuate(
        &mut self,
        output: &mut dyn Output,
        now: Timestamp,
    ) -> Result<(), TaskError> {
        if !self.queues.iter().all(Queue::is_exhausted) {
            self.busy_at = now.get();
        }
        self.environment.guarded(|environment| {
            let idle_time = environment
                .settings
                .stream_time_idle
                .map(|idle| now.get() - millis(idle));
            environment.idle_time = idle_time
                .filter(|&time| time >= self.busy_at)
                .unwrap_or(NO_TIME);
            environment
                .time
                .advance(environment.idle_time, environment.hold);
            Hook::run_all(
                &self.hooks.tick,
                &mut Context::new(environment, output, now),
            )
        })
    }

    pub(crate) fn needs_commit(&self) -> bool {
        let store_times = self.store_times.iter().map(|time| time.progress());
        self.environment.has_worked
            || self.environment.time.progress() != self.flushed.task
            || !store_times.eq(self.flushed.stores.iter().copied())
            || self.uncommitted_bytes() > 0
    }

    /// Sends the tables' changes downstream, then hands over the changed entries. The task must
    /// neither run nor be queried until its committed stores show them.
    pub(crate) fn flush(
        &mut self,
        output: &mut dyn Output,
        now: Timestamp,
    ) -> Result<TaskMetadata, TaskError> {
        self.environment.guarded(|environment| {
            Hook::run_all(
                &self.hooks.flush,
                &mut Context::new(environment, output, now),
            )?;
            for (&store, open) in &self.stores {
                environment.enter_owner_of(store);
                environment.write_changes(store, &mut *open.set.borrow_mut(), output)?;
            }
            Ok(())
        })?;
        self.environment.has_worked = false;
        self.flushed = self.metadata();
        Ok(self.flushed.clone())
    }

    fn metadata(&self) -> TaskMetadata {
        let stores = self.store_times.iter().map(|time| time.progress());
        TaskMetadata::new(
            self.flushed.fingerprint,
            self.environment.time.progress(),
            stores.collect(),
        )
    }

    fn working_set(&self, store: usize) -> RefMut<'_, dyn WorkingSet> {
        self.stores[&store].set.borrow_mut()
    }

    /// Right after a flush: the time below which the store's entries may go, once that commit
    /// holds. They get no tombstones.
    pub(crate) fn expired_before(&self, store: usize) -> Option<i64> {
        self.working_set(store).expired_before()
    }

    fn usages(&self) -> impl Iterator<Item = Usage> {
        self.stores.values().map(|store| store.set.borrow().usage())
    }

    pub(crate) fn uncommitted_bytes(&self) -> usize {
        self.usages().map(|usage| usage.uncommitted_bytes).sum()
    }

    pub(crate) fn cached_bytes(&self) -> usize {
        self.usages().map(|usage| usage.cached_bytes).sum()
    }

    pub(crate) fn cache_misses(&self, store: usize) -> u64 {
        self.working_set(store).usage().misses
    }

    /// Shrinks all working sets by the same share. It visits every entry.
    pub(crate) fn evict(&mut self, keep_bytes: usize) {
        let share = keep_bytes as f64 / self.cached_bytes().max(1) as f64;
        for store in self.stores.values() {
            let mut set = store.set.borrow_mut();
            let keep_bytes = set.usage().cached_bytes as f64 * share;
            set.evict(keep_bytes as usize);
        }
    }

    /// The stored value of a key, uncommitted changes included.
    pub(crate) fn get(&self, store: usize, key: &[u8]) -> Result<Option<Vec<u8>>, BoxError> {
        self.working_set(store).query_key(key)
    }

    pub(crate) fn range(
        &self,
        store: usize,
        from: &[u8],
        to: Option<&[u8]>,
        limit: usize,
    ) -> Result<StoredEntries, BoxError> {
        self.working_set(store).query_range(from, to, limit)
    }

    pub(crate) fn windows(
        &self,
        store: usize,
        key: &[u8],
        starts: RangeInclusive<i64>,
    ) -> Result<Vec<(Window, Vec<u8>)>, BoxError> {
        self.working_set(store).query_windows(key, starts)
    }

    /// Another working set of a windowed store, with the entries and the time of the last commit.
    pub(crate) fn open_committed(
        &self,
        store: usize,
        committed: Rc<dyn CommittedStore>,
    ) -> Result<OpenStore, BoxError> {
        let spec = &self.environment.topology.stores()[store];
        let own = &self.stores[&store].time;
        let index = self.store_times.iter().position(|it| Rc::ptr_eq(it, own));
        let progress = self.flushed.stores[index.expect("the store has windows")];
        let time = StreamTime::of_operator(progress, spec.grace.unwrap_or(0));
        Ok(spec.open(store, committed, time)?)
    }

    pub(crate) fn stream_time(&self) -> Option<Timestamp> {
        self.environment.time.progress().timestamp()
    }

    /// Each operator's counts since the task was built.
    pub(crate) fn counters(&self) -> impl Iterator<Item = (usize, Counters)> {
        let operators = &self.environment.topology.subtopologies()[self.subtopology].nodes;
        operators
            .iter()
            .map(|&operator| (operator, self.environment.counters[operator]))
    }
}
