//! One sub-topology on one partition index: its input queues, operators and working sets.
//!
//! A task stays on its worker's thread. It does no I/O and reads no clock, so the test driver runs
//! the same code. After an error or an aborted transaction it is dropped and built anew.

mod committed_times;
mod context;
mod disorder;
mod entry_size;
mod history_time;
mod idleness;
mod input_order;
mod join_order;
mod metadata;
mod next;
mod operator_time;
mod placement;
mod queue;
mod saved_input;
mod sink;
mod sorted;
mod source_progress;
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
use corelog_collections::InsertAll;
use corelog_protocol::{Offset, PartitionIndex, Timestamp};

pub(crate) use committed_times::{CommittedTask, CommittedTimes, Slowest};
use context::Environment;
pub(crate) use context::{Context, Counters, Flow, Halt};
pub(crate) use history_time::HistoryTime;
pub(crate) use join_order::Clearance;
pub(crate) use metadata::TaskMetadata;
pub(crate) use next::{Next, NextTable};
use queue::{Queue, choose};
pub(crate) use saved_input::SavedInput;
use sorted::Sorted;
use source_progress::SourceProgress;
use wiring::{Hook, Hooks};
pub(crate) use wiring::{Source, Wiring};

use crate::time::{MAX_TIME, NO_TIME, StreamTime};
use crate::topology::OpenStore;
use crate::working_set::{CommittedStore, LookupTimes, StoredEntries, Usage, WorkingSet};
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
    flushed: TaskMetadata,
    /// The hold is lifted until nothing more is due.
    is_released: bool,
}

pub(crate) struct TaskParams<'a> {
    pub(crate) topology: &'a Topology,
    pub(crate) subtopology: usize,
    pub(crate) partition: PartitionIndex,
    /// How many each of its sources has.
    pub(crate) partitions: usize,
    pub(crate) settings: &'a TaskSettings,
    /// That of the committed offsets, which must [fit](TaskMetadata::fits).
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
    pub(crate) source_idle: Duration,
    pub(crate) sort_bytes: usize,
    /// The most due results that an operator sends at once.
    pub(crate) closing_step: usize,
}

impl TaskSettings {
    /// Few enough for a commit to be on time behind a slow operator.
    pub(crate) const CLOSING_STEP: usize = 64;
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
        let flushed = params.metadata.clone().unwrap_or_default();
        let mut environment = Environment::new(&params, &flushed);
        if subtopology.sources.iter().any(|source| source.holds_time) {
            environment.time.hold_at(NO_TIME);
        }

        let mut stores = BTreeMap::new();
        let (queues, hooks) = environment.guarded(|environment| {
            for &store in &subtopology.stores {
                environment.enter_owner_of(store);
                environment.check_stored_keys(&params, store)?;
                let spec = &params.topology.stores()[store];
                spec.check_key_type(&*(params.stores)(store))?;
                let (progress, grace) = (flushed.progress_of(spec), spec.grace.unwrap_or(0));
                let time = StreamTime::of_store(progress, grace, params.now);
                let open = spec.open(store, (params.stores)(store), time)?;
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
            flushed,
            is_released: false,
        };
        for (source, queue) in task.queues.iter_mut().enumerate() {
            let frontier = task.flushed.of_sources.frontiers.get(&source);
            queue.sorted = frontier.map(|&it| Sorted::new(Some(it)));
        }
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
        let hold = time.map_or(MAX_TIME, |time| time.get().max(NO_TIME));
        self.environment.time.hold_at(hold);
        self.lower_holds_to(hold);
        self.is_released = false;
    }

    /// Like [`hold_time_at`](Self::hold_time_at), for the operators behind a topic in a cycle.
    pub(crate) fn hold_cycle_at(&mut self, topic: usize, time: i64) {
        self.environment.cycle_holds[topic] = time;
        self.lower_holds_to(time);
    }

    fn lower_holds_to(&mut self, hold: i64) {
        // An operator's own hold rises only at its turn.
        for OpenStore { time, .. } in self.stores.values() {
            time.hold_at(hold.min(time.hold()));
        }
        self.environment.needs_tick = true;
    }

    /// Lifts the hold for the records so far. When idle tasks upstream resume, the fastest must not
    /// make the others late before the next hold arrives.
    pub(crate) fn release_time(&mut self) {
        self.hold_time_at(None);
        self.is_released = true;
    }

    /// Whether all that was pushed is processed, and the broker has no more.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.queues.iter().all(Queue::is_exhausted)
    }

    /// Whether [`process`](Self::process) has work to do even without input.
    pub(crate) fn is_closing(&self) -> bool {
        self.environment.needs_tick
    }

    /// Processes up to `limit` records, the earliest first, and returns how many. While results are
    /// due, it sends some of those instead.
    pub(crate) fn process(
        &mut self,
        output: &mut dyn Output,
        now: Timestamp,
        limit: usize,
    ) -> Result<usize, TaskError> {
        if self.is_closing() {
            self.punctuate(output, now)?;
        }
        let mut left = limit;
        self.environment.guarded(|environment| {
            let cx = &mut Context::new(environment, output, now);
            while left > 0
                && !cx.must_pause()
                && let Some((source, until)) = choose(&mut self.queues, cx)?
            {
                self.queues[source].process(cx, until, &mut left, &self.hooks.after_record)?;
            }
            Ok(())
        })?;
        if left < limit {
            self.environment.has_worked = true;
        }
        Ok(limit - left)
    }

    /// Does what is due without a record: by the clock, or because the hold has moved.
    pub(crate) fn punctuate(
        &mut self,
        output: &mut dyn Output,
        now: Timestamp,
    ) -> Result<(), TaskError> {
        self.environment.guarded(|environment| {
            environment.needs_tick = false;
            environment.time.advance(environment.idle_time);
            environment.input_time = environment.input_time.max(environment.idle_time);
            Hook::run_all(
                &self.hooks.tick,
                &mut Context::new(environment, output, now),
            )
        })?;
        if self.is_released && !self.is_closing() {
            self.hold_time_at(Some(Timestamp::NONE));
        }
        Ok(())
    }

    pub(crate) fn needs_commit(&self) -> bool {
        self.environment.has_worked
            || self.uncommitted_bytes() > 0
            || self.metadata() != self.flushed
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

    /// Uncommitted progress included.
    pub(crate) fn metadata(&self) -> TaskMetadata {
        let topology = &self.environment.topology;
        let stores = self.stores.iter().map(|(&store, open)| {
            let spec = &topology.stores()[store];
            (spec.fingerprint, spec.grace.map(|_| open.time.progress()))
        });
        let mut sources = topology.subtopologies()[self.subtopology].sources.iter();
        let is_in_cycle = sources.any(|it| it.is_in_cycle());
        let queues = self.queues.iter().enumerate();
        let frontiers =
            queues.filter_map(|(source, it)| Some((source, it.sorted.as_ref()?.frontier()?)));
        let time_ahead = self.environment.order.time_ahead;
        TaskMetadata {
            of_sources: SourceProgress {
                input_time: (is_in_cycle || time_ahead > 0).then_some(self.environment.input_time),
                time_ahead,
                frontiers: frontiers.insert_all(),
                lookup_times: self.lookup_times(),
            },
            sources: topology.subtopologies()[self.subtopology].fingerprint,
            accepted: self.environment.accepted,
            task: self.environment.time.progress(),
            stores: stores.collect(),
            ..TaskMetadata::default()
        }
    }

    /// Of the joined tables, as far as the metadata has room.
    fn lookup_times(&self) -> BTreeMap<u64, LookupTimes> {
        let topology = &self.environment.topology;
        let spare = topology.spare_metadata(&topology.subtopologies()[self.subtopology]);
        let joined = self
            .stores
            .keys()
            .filter(|it| topology.versions().joined.contains(it));
        joined
            .map(|&it| {
                (
                    topology.stores()[it].fingerprint,
                    self.working_set(it).lookup_times(),
                )
            })
            .filter(|(_, times)| *times != LookupTimes::default())
            .take(spare.unwrap_or(0) / TaskMetadata::FIELD_PAIR_WEIGHT)
            .insert_all()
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

    pub(crate) fn defers_updates(&self) -> bool {
        !self.hooks.deferring_stores.is_empty()
    }

    /// How many updates its tables have left to a [`flush`](Self::flush) since the task was built.
    pub(crate) fn deferred_updates(&self) -> u64 {
        let stores = self.hooks.deferring_stores.iter();
        stores.map(|it| self.working_set(*it).first_changes()).sum()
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
        let (progress, grace) = (self.flushed.progress_of(spec), spec.grace.unwrap_or(0));
        let time = StreamTime::of_store(progress, grace, Timestamp::NONE);
        Ok(spec.open(store, committed, time)?)
    }

    pub(crate) fn stream_time(&self) -> Option<Timestamp> {
        self.environment.time.progress().timestamp()
    }

    /// The most by which a hold keeps one of its stream times back.
    pub(crate) fn held_back(&self) -> Duration {
        let stores = self.stores.values().map(|it| it.time.held_back());
        let most = stores.fold(self.environment.time.held_back(), i64::max);
        Duration::from_millis(most.unsigned_abs())
    }

    /// Each operator's counts since the task was built.
    pub(crate) fn counters(&self) -> impl Iterator<Item = (usize, Counters)> {
        let operators = &self.environment.topology.subtopologies()[self.subtopology].nodes;
        operators
            .iter()
            .map(|&operator| (operator, self.environment.counters[operator]))
    }
}
