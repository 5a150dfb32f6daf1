//! A worker: one thread with its own clients and tasks, and one transaction at a time for them all.
//!
//! Its group consumer only says which tasks it has. A plain consumer reads all their sources. Tasks
//! are given up only between transactions.

mod active_task;
mod awaited_sources;
mod checkpoints;
mod commit;
mod flush_limits;
mod handle;
mod holds;
mod membership;
mod out_of_range;
mod output;
mod poll;
mod producer;
mod recovery;
mod restoring_task;
mod source_end;
mod table_copy;
mod warm_up;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use corelog_client::{Consumer, GroupConsumer, Remedy, Timestamp};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::warn;

pub(crate) use active_task::ActiveTask;
pub(crate) use handle::{Query, WorkerHandle};

use crate::error::StreamsError;
use crate::instance::{Instance, Observation, Phase};
use crate::task::TaskMetadata;
use crate::{TaskId, WorkerMetrics};
use flush_limits::FlushLimits;
use output::Outbox;
use restoring_task::{RestoringTask, restore_metrics};
use table_copy::TableCopy;

/// How long a task runs before the next one does, and the clients' own tasks.
const SLICE: Duration = Duration::from_millis(1);

/// How often a worker looks at its group and its restores, and at least punctuates and polls.
const TICK: Duration = Duration::from_millis(50);

pub(crate) struct Worker {
    instance: Arc<Instance>,
    index: usize,
    member: GroupConsumer,
    consumer: Consumer,
    outbox: Outbox,
    active: BTreeMap<TaskId, ActiveTask>,
    restoring: BTreeMap<TaskId, RestoringTask>,
    copies: BTreeMap<TaskId, TableCopy>,
    /// Until then, a copy waits for tasks that have input.
    next_copy_step: Instant,
    reported_standbys: Option<BTreeSet<TaskId>>,
    /// Since when it has put off a revocation.
    revoked_at: Option<Instant>,
    /// The tasks that have not had their slice in this round.
    round: Vec<TaskId>,
    flush_limits: FlushLimits,
    checkpoints: JoinSet<Result<(), StreamsError>>,
    upstream: watch::Receiver<Observation>,
    next_tick: Instant,
    next_commit: Instant,
    next_checkpoint: Instant,
    consecutive_aborts: u32,
    /// How far the tasks had come in the first of those.
    first_aborted: BTreeMap<TaskId, TaskMetadata>,
    metrics: WorkerMetrics,
    /// Last, because closing it tells the state thread that this worker has ended.
    queries: mpsc::Receiver<Query>,
}

impl Worker {
    pub(crate) async fn connect(
        instance: Arc<Instance>,
        index: usize,
        queries: mpsc::Receiver<Query>,
    ) -> Result<Self, StreamsError> {
        let (settings, id) = (&instance.settings, instance.member_id(index));
        // The group cannot tell this worker from its predecessor, so that one is fenced first.
        let producer = producer::connect(&instance, &id).await?;
        producer.begin()?;
        let now = Instant::now();
        Ok(Self {
            index,
            member: GroupConsumer::new(&settings.member(&id)).await?,
            consumer: Consumer::new(&settings.consumer()).await?,
            outbox: Outbox::new(producer),
            active: BTreeMap::new(),
            restoring: BTreeMap::new(),
            copies: BTreeMap::new(),
            next_copy_step: now,
            reported_standbys: None,
            revoked_at: None,
            round: Vec::new(),
            flush_limits: FlushLimits::new(
                instance.topology.subtopologies().len(),
                settings.flush_time,
            ),
            checkpoints: JoinSet::new(),
            upstream: instance.upstream.subscribe(),
            next_tick: now,
            next_commit: now + settings.commit_interval,
            next_checkpoint: now + settings.checkpoint_interval,
            consecutive_aborts: 0,
            first_aborted: BTreeMap::new(),
            metrics: WorkerMetrics::default(),
            queries,
            instance,
        })
    }

    pub(crate) async fn run(mut self) -> Result<(), StreamsError> {
        if let Err(error) = self.work().await {
            self.instance.lifecycle.fail(error);
        }
        self.publish_metrics();
        for id in Vec::from_iter(self.task_ids()) {
            self.close_task(id);
        }
        // After a failure, readers should not have to wait for the transaction's timeout.
        let aborted = self.abort().await;
        let left = self.member.unsubscribe().await;
        self.finish_checkpoints().await?;
        aborted.and(left.map_err(Into::into))
    }

    async fn work(&mut self) -> Result<(), StreamsError> {
        if self.instance.topology.subtopologies().is_empty() {
            // There are only global tables.
            self.instance.lifecycle.reached(Phase::Closing).await;
            return Ok(());
        }
        self.report_standbys();
        self.member
            .subscribe(self.instance.leading_topics().map(|it| &*it.name))?;
        while self.instance.lifecycle.is_running() {
            match self.run_round().await {
                Err(StreamsError::Transaction(error)) => self.recover(error).await?,
                Err(StreamsError::Consume(error)) => self.reset_position(error).await?,
                result => result?,
            }
        }
        match self.commit().await {
            Err(StreamsError::Transaction(error)) if error.remedy() == Remedy::Abort => {
                warn!(%error, "the last transaction is aborted: the next run processes its records");
                Ok(())
            }
            result => result,
        }
    }

    /// Gives each task a slice.
    async fn run_round(&mut self) -> Result<(), StreamsError> {
        if Instant::now() >= self.next_tick {
            self.tick().await?;
        }
        let (mut has_more, mut awaits_input, mut yielded) = (false, false, Instant::now());
        let mut uncommitted: usize = self
            .active
            .values()
            .map(|it| it.task.uncommitted_bytes())
            .sum();
        self.round.clear();
        self.round.extend(self.active.keys().rev());
        while let Some(active) = self.round.pop().and_then(|id| self.active.get_mut(&id)) {
            let before = active.task.uncommitted_bytes();
            self.instance.workers[self.index].count_slice();
            active.track_sources(&self.consumer);
            let (subtopology, deferred) = (active.id.subtopology, active.task.deferred_updates());
            let room = self.flush_limits.room(subtopology);
            match active.run_slice(&mut self.outbox, Timestamp::now(), room)? {
                true => has_more = true,
                false => awaits_input |= !active.task.is_exhausted(),
            }
            uncommitted = (uncommitted + active.task.uncommitted_bytes()).saturating_sub(before);
            let deferred = active.task.deferred_updates() - deferred;
            self.flush_limits.note_waiting(subtopology, deferred);
            self.outbox.drain().await?;
            let now = Instant::now();
            if now >= self.next_commit
                || deferred >= room
                || uncommitted >= self.instance.settings.uncommitted_bytes
            {
                self.commit().await?;
                uncommitted = 0;
            }
            if now - yielded >= SLICE {
                self.yield_now().await;
                yielded = Instant::now();
            }
        }
        self.evict();
        self.yield_now().await;
        if !self.copies.is_empty() && (!has_more || Instant::now() >= self.next_copy_step) {
            self.continue_copy().await?;
            self.poll_now()?;
        } else if !has_more {
            self.wait_for_input().await?;
        } else if awaits_input {
            self.poll_now()?;
        }
        Ok(())
    }

    async fn tick(&mut self) -> Result<(), StreamsError> {
        self.follow_assignment().await?;
        self.report_standbys();
        self.activate_restored().await?;
        self.checkpoint_if_due()?;
        self.poll_now()?;
        if self.upstream.has_changed().unwrap_or(false) {
            let observation = self.upstream.borrow_and_update();
            self.active
                .values_mut()
                .for_each(|it| it.observe(&observation));
        }
        self.publish_metrics();
        self.next_tick = Instant::now() + TICK;
        Ok(())
    }

    /// Answers the queries that wait, and lets the clients fetch and send.
    async fn yield_now(&mut self) {
        for _ in 0..self.queries.len() {
            if let Ok(query) = self.queries.try_recv() {
                self.answer(query);
            }
        }
        tokio::task::yield_now().await;
    }

    fn answer(&self, query: Query) {
        (query.answer)(self.active.get(&query.task));
    }

    /// Keeps the working sets within this worker's share of `statestore.cache.max.bytes`.
    fn evict(&mut self) {
        let limit = self.instance.settings.cache_bytes / self.instance.settings.threads;
        let cached: usize = self.active.values().map(|it| it.task.cached_bytes()).sum();
        if cached > limit {
            // An eviction visits every entry, so it makes room for many.
            let share = 0.875 * limit as f64 / cached as f64;
            for ActiveTask { task, .. } in self.active.values_mut() {
                task.evict((task.cached_bytes() as f64 * share) as usize);
            }
        }
    }

    fn task_ids(&self) -> impl Iterator<Item = TaskId> {
        let waiting = self.restoring.keys().chain(self.copies.keys());
        self.active.keys().chain(waiting).copied()
    }

    fn publish_metrics(&self) {
        let active = self
            .active
            .values()
            .map(|it| it.metrics(&self.instance.topology, self.index));
        let restoring = self
            .restoring
            .iter()
            .map(|(id, it)| it.metrics(*id, self.index))
            .chain((self.copies.keys()).map(|id| restore_metrics(*id, self.index, 0)));
        self.instance.workers[self.index].publish(self.metrics.clone(), active.chain(restoring));
    }
}
