//! The program's handle on a running topology.

use std::fmt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use corelog_client::ClientConfig;
use corelog_collections::DynSort;

use crate::instance::{Instance, Lifecycle, Phase, TaskCounts, state_thread};
use crate::settings::Settings;
use crate::state::SkippedRows;
use crate::worker::WorkerHandle;
use crate::{
    Key, QueryError, ReadOnlyStore, ReadOnlyWindowStore, StreamsError, StreamsMetrics, Topology,
};

/// One instance of an application, like Java's `KafkaStreams`: it runs a [`Topology`] on threads of
/// its own, exactly once. All instances with the same `application.id` share the tasks.
///
/// Read the output with `isolation.level=read_committed`. Closures run again for the input of an
/// aborted transaction, so their other effects may repeat. Log messages go to `tracing`.
///
/// Dropping it without [`close`](Self::close) acts like a crash: nothing is lost, but an open
/// transaction blocks readers until the restart, or for `transaction.timeout.ms`.
///
/// # Restarts and scaling
///
/// An instance is identified by its `state.dir`. One that restarts there has its tasks at once, even
/// after a crash. It replays the changelogs from the last checkpoint. It first verifies its files,
/// which reads them whole, except those that are untouched since a close without a failure. A file
/// that is damaged, too old or of another topic is rebuilt. Each page is also checked when it is
/// read: a damaged one ends the instance, and the next start rebuilds the file.
///
/// State expires by stream time alone, so no stop is too long for it. But the broker deletes the
/// offsets of an application that is stopped for `offsets.retention.minutes` (7 days): raise that
/// first, or tasks with state fail with [`StreamsError::OffsetsLost`].
///
/// While an instance is away, its tasks wait for the broker's `group.consumer.session.timeout.ms`
/// (45 s), unless it ended with [`close_and_leave`](Self::close_and_leave). They then go to their
/// [standbys](crate#standbys-and-warm-up), or are restored before they run. A worker that is blocked
/// keeps its tasks for at least five minutes.
///
/// When a source gets more partitions, a sub-topology without stores reads them from their beginning,
/// with new tasks, for which stream time downstream waits; repartition topics keep their size. An
/// application that runs with `auto.offset.reset=latest` does so too, even after a stop. Topics that
/// it merges must all grow within a minute. A sub-topology with stores, or a global table, ends the
/// instance with [`StreamsError::TopicChanged`], since keys would miss their state: if the source may
/// grow, [`repartition`](crate::KStream::repartition) it first.
///
/// `corelog group describe APPLICATION_ID` shows where tasks run, and their lag. After a change to a
/// sub-topology's topics or stores, `corelog streams reset APPLICATION_ID` lets the application start
/// over.
///
/// # Settings
///
/// The connection settings of [`ClientConfig`], and:
///
/// | setting | default | meaning |
/// |---|---|---|
/// | `application.id` | required | names the group, and begins the names of internal topics |
/// | `application.server` | none | what [`QueryError::NotLocal`] tells other instances of this one, such as `host:port` |
/// | `state.dir` | `corelog-streams-UID` in the temporary directory | holds the stores; each instance of an application needs its own |
/// | `num.stream.threads` | one for each core | worker threads |
/// | `num.standby.replicas` | 0 | how many other instances keep a [standby](crate#standbys-and-warm-up) of each task with stores; the same on all instances |
/// | `acceptable.recovery.lag` | 10000 | the changelog offsets that a standby may lack to count as caught up |
/// | `warmup.timeout.ms` | 240000 | how long a task stays with its owner while the next one catches up; 0 moves it at once |
/// | `processing.guarantee` | `exactly_once_v2` | the only one |
/// | `commit.interval.ms` | 100 | how long a transaction takes records, and so how long output is invisible |
/// | `transaction.timeout.ms` | 10000 | the broker aborts a transaction after this time |
/// | `auto.offset.reset` | `earliest` | where a stream without a committed offset starts: also `latest` or `none`. Tables start at the beginning. After retention has deleted unread records, `none` fails and the others continue at the oldest one. A truncated source and a gap in a repartition topic always fail |
/// | `errors.dead.letter.queue.topic.name` | none | an existing topic for the records that fail |
/// | `replication.factor` | -1: the broker's | of new internal topics |
/// | `max.task.idle.ms` | 0 | how long a task waits for a source that has no more records. While a side of a join with a table has none, records also wait until they are this old by the clock |
/// | `max.timestamp.ahead.ms` | 3600000 | a record further ahead of the clock is an error, and moves no stream time |
/// | `repartition.sort.max.bytes` | 64 MiB | how much of a repartition topic's partition a task may hold, to [sort it for a join](crate#time) with a table |
/// | `source.idle.ms` | 10000 | a task or operator without a record for this long no longer [holds back](crate#time) stream time downstream |
/// | `stream.time.idle.ms` | -1: off | after this long without a record, an operator's stream time follows the clock at this distance |
/// | `buffered.bytes.per.partition` | 1048576 | queued input at which a partition is paused |
/// | `statestore.cache.max.bytes` | 268435456 | decoded entries of the instance, divided among its workers |
/// | `statestore.uncommitted.max.bytes` | 67108864 | changes at which a worker commits early |
/// | `statestore.checkpoint.interval.ms` | 10000 | how often committed changes are written to the files |
/// | `state.cleanup.delay.ms` | 600000 | how long the files of a task that has moved are kept |
/// | `repartition.purge.interval.ms` | 30000 | how often processed records are deleted from repartition topics, and expired windows from changelogs |
///
/// Each worker's [`Producer`](corelog_client::Producer) gets `batch.size`, `buffer.memory`,
/// `compression.type`, `delivery.timeout.ms`, `linger.ms`, `max.block.ms` and `max.request.size`. Its
/// [`Consumer`](corelog_client::Consumer) gets `client.rack`, `default.api.timeout.ms`,
/// `fetch.max.bytes` and `max.partition.fetch.bytes` (262144 here).
///
/// `max.request.size` also bounds each entry of a store, except that a row of a
/// [`table`](crate::StreamsBuilder::table) may always have 32 MiB, within `buffer.memory`. A start
/// raises `max.message.bytes` of the internal topics to fit them; sinks and the dead letter topic are
/// left as they are.
///
/// A table sends its changed keys at the commit. If the operators behind it would need more than
/// two thirds of what `transaction.timeout.ms` leaves after `commit.interval.ms`, or more than 20 s,
/// the worker commits early. Fewer records then fold into one update, so raise the timeout for slow
/// operators behind hot keys. The worker answers no query while it sends updates.
///
/// Beside the memory that these settings bound, a worker starts a checkpoint at 64 MiB of committed
/// changes, and waits if as much again is still being written. The standbys together do so at 16
/// MiB. Each file caches up to 8 MiB, and has 1 MiB of checksums for each GiB. One of 32 MiB or more
/// is compacted in the background when three quarters of it are free.
#[must_use = "dropping it stops the instance"]
pub struct Streams {
    lifecycle: HaltOnDrop,
    /// Weak, so that the state directory is free as soon as the threads have ended.
    instance: Weak<Instance>,
    workers: Arc<[WorkerHandle]>,
    skipped_rows: Arc<SkippedRows>,
    task_counts: Arc<TaskCounts>,
}

struct HaltOnDrop(Arc<Lifecycle>);

impl Streams {
    /// Creates the internal topics, loads the global tables, and starts the workers. They get and
    /// restore their tasks in the background, and outlast any outage of the brokers.
    ///
    /// # Errors
    /// A setting is wrong, `state.dir` is in use, no broker responds within `default.api.timeout.ms`,
    /// or the topics or the committed offsets do not fit the topology.
    pub async fn start(topology: Topology, config: &ClientConfig) -> Result<Self, StreamsError> {
        let settings = Settings::read(config)?.fitted_to(&topology);
        let lifecycle = HaltOnDrop(Arc::default());
        let Ok(instance) = state_thread::spawn(topology, settings, &lifecycle.0).await else {
            return Err(lifecycle
                .0
                .ended()
                .await
                .expect_err("only a failure ends a start"));
        };
        Ok(Self {
            lifecycle,
            instance: Arc::downgrade(&instance),
            workers: Arc::clone(&instance.workers),
            skipped_rows: Arc::clone(&instance.skipped_rows),
            task_counts: Arc::clone(&instance.task_counts),
        })
    }

    /// Waits until the instance has failed or is closed. Cancel safe.
    ///
    /// # Errors
    /// The first failure. Its worker has aborted its transaction, and the others have closed.
    pub async fn ended(&self) -> Result<(), StreamsError> {
        self.lifecycle.0.ended().await
    }

    /// Commits, writes checkpoints and ends the threads. The group keeps this instance's tasks for
    /// it until the session times out, so a restart moves no state.
    ///
    /// # Errors
    /// [`StreamsError::CloseTimeout`], or the failure that [`ended`](Self::ended) returns.
    pub async fn close(&self, timeout: Duration) -> Result<(), StreamsError> {
        self.lifecycle.0.close(timeout).await
    }

    /// Like [`close`](Self::close), but other instances take the tasks over at once. Use it to scale
    /// in, and where `state.dir` does not survive a restart.
    ///
    /// # Errors
    /// See [`close`](Self::close).
    pub async fn close_and_leave(&self, timeout: Duration) -> Result<(), StreamsError> {
        self.lifecycle.0.leaves_group.store(true, Ordering::Release);
        self.close(timeout).await
    }

    /// Gives access to the store of a table, a global table or a processor.
    ///
    /// # Errors
    /// There is no such store, it has other types or windows, or the instance has ended.
    pub fn store<K: Key, V: 'static>(&self, name: &str) -> Result<ReadOnlyStore<K, V>, QueryError> {
        ReadOnlyStore::find(&self.instance, name)
    }

    /// Gives access to the store of a windowed aggregation, sessions included.
    ///
    /// # Errors
    /// There is no such store, it has other types or no windows, or the instance has ended.
    pub fn window_store<K: Key, V: 'static>(
        &self,
        name: &str,
    ) -> Result<ReadOnlyWindowStore<K, V>, QueryError> {
        ReadOnlyWindowStore::find(&self.instance, name)
    }

    /// What the workers last published. They do so many times a second, and when they end.
    #[must_use]
    pub fn metrics(&self) -> StreamsMetrics {
        let (mut workers, mut tasks) = (Vec::new(), Vec::new());
        for worker in &*self.workers {
            let published = worker.published();
            workers.push(published.worker.clone());
            tasks.extend(published.tasks.values().cloned());
        }
        tasks.dyn_sort_by_key(|it| it.id);
        tasks.dedup_by_key(|it| it.id);
        let instance = self.instance.upgrade();
        StreamsMetrics {
            total_tasks: self.task_counts.total(),
            workers,
            tasks,
            standbys: instance.map_or_else(Vec::new, |it| it.standbys.metrics()),
            skipped_rows: self.skipped_rows.counts(),
        }
    }
}

impl fmt::Debug for Streams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Streams")
            .field("workers", &self.workers.len())
            .finish_non_exhaustive()
    }
}

impl Drop for HaltOnDrop {
    fn drop(&mut self) {
        self.0.advance(Phase::Halting);
    }
}
