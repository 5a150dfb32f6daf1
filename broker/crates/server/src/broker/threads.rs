//! Runs a node on OS threads, and blocks the caller during startup and shutdown.

use std::cell::Cell;
use std::future::poll_fn;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use corelog_config::{BrokerConfig, IoEngineChoice};
use corelog_protocol::ShardId;
use corelog_runtime::wall_clock::WallClock;
use corelog_runtime::{
    ExecutorOptions, IoEngine, Progress, Reserve, ShardThread, Storage, launch_shard_on, remote,
};
use corelog_shard::StopPhase;

use super::node::{AssembledNode, Lifecycle};
use super::{StartError, metadata_thread, shard_thread};

/// How often a slow startup logs its progress.
const START_REPORT_INTERVAL: Duration = Duration::from_secs(3);
/// How often a slow shutdown logs its phase.
const STOP_REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// How often startup checks for cancellation.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The metadata thread's writes are small and sequential.
const METADATA_IO_MEMORY: usize = 1 << 20;
const METADATA_RING_DEPTH: usize = 32;

pub(super) struct Threads {
    threads: Vec<ShardThread<()>>,
    lifecycle: Lifecycle,
}

impl Threads {
    /// Spawns the threads. None does any work until all executors have started.
    pub(super) fn launch(
        node: AssembledNode,
        config: &BrokerConfig,
        data_dir: &Path,
        reserve: &Arc<Reserve>,
        cpus: Vec<Option<usize>>,
    ) -> Result<Self, StartError> {
        assert_eq!(cpus.len(), node.shards.len(), "one CPU entry per shard");
        let (mut threads, mut begins) = (Vec::new(), Vec::new());
        let engine = demanded_engine(config);
        let wall_clock = WallClock::default();
        let mut storage = || {
            let ((begin, may_begin), path) = (remote::channel(), data_dir.to_owned());
            begins.push(begin);
            let (wall_clock, reserve) = (wall_clock.clone(), Arc::clone(reserve));
            async move || {
                wall_clock.install();
                may_begin.await.ok()?;
                Some(Storage::real(path).await.map(|it| it.with_reserve(reserve)))
            }
        };
        for (setup, cpu) in node.shards.into_iter().zip(cpus) {
            let (shard, storage) = (setup.id, storage());
            let options = shard_options(config, shard, cpu);
            let thread = launch_shard_on(engine, options, async move || {
                if let Some(storage) = storage().await {
                    shard_thread::run(setup, storage, None).await;
                }
            });
            threads.push(thread.map_err(|source| StartError::Executor { shard, source })?);
        }
        let (setup, storage) = (node.metadata, storage());
        let thread = launch_shard_on(engine, metadata_options(), async move || {
            if let Some(storage) = storage().await {
                metadata_thread::run(setup, storage).await;
            }
        });
        threads.push(thread.map_err(|error| {
            StartError::Machine(format!(
                "the metadata thread's executor did not start: {error}"
            ))
        })?);
        for begin in begins {
            let _ = begin.send(());
        }
        let lifecycle = node.lifecycle;
        Ok(Self { threads, lifecycle })
    }

    /// Returns true once the node serves. Startup can be cancelled only while it waits for other
    /// nodes; every other step terminates by itself.
    pub(super) fn start(
        &mut self,
        progress: &Progress,
        should_cancel: impl Fn() -> bool,
        report: impl Fn(&Progress, Duration),
    ) -> Result<bool, StartError> {
        let cancelled = poll_fn(|_| match progress.is_waiting() && should_cancel() {
            true => Poll::Ready(()),
            false => Poll::Pending,
        });
        let report = |elapsed| {
            tracing::info!("still starting: {progress}");
            report(progress, elapsed);
        };
        wait(
            self.lifecycle.start(cancelled),
            START_REPORT_INTERVAL,
            report,
        )
    }

    pub(super) fn restart_needed(&mut self) -> impl Future<Output = String> + Send + use<> {
        self.lifecycle.restart_needed()
    }

    /// Joins all threads, and returns the errors.
    pub(super) fn stop(self) -> Vec<String> {
        let step = Cell::new(StopPhase::Leaders);
        let report = |_| tracing::warn!(phase = ?step.get(), "still stopping");
        let stopped = self.lifecycle.stop(|phase| step.set(phase));
        let mut errors = wait(stopped, STOP_REPORT_INTERVAL, report);
        let joined = self.threads.into_iter().map(ShardThread::join);
        errors.extend(joined.filter_map(|it| Some(it.err()?.to_string())));
        errors
    }
}

/// Blocks until `work` is done, which is polled every [`POLL_INTERVAL`] at least. The calling thread may belong to
/// any runtime, or to none.
#[expect(clippy::disallowed_methods, reason = "blocks a real thread")]
fn wait<T>(work: impl Future<Output = T>, interval: Duration, report: impl Fn(Duration)) -> T {
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let began = Instant::now();
    let (mut work, mut reported) = (pin!(work), began);
    loop {
        if let Poll::Ready(done) = work.as_mut().poll(&mut Context::from_waker(&waker)) {
            return done;
        }
        if reported.elapsed() >= interval {
            report(began.elapsed());
            reported = Instant::now();
        }
        thread::park_timeout(POLL_INTERVAL);
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

pub(super) fn demanded_engine(config: &BrokerConfig) -> Option<IoEngine> {
    match config.io_engine {
        IoEngineChoice::IoUring => Some(IoEngine::IoUring),
        IoEngineChoice::Epoll => Some(IoEngine::Epoll),
        _ => None,
    }
}

fn shard_options(config: &BrokerConfig, id: ShardId, cpu: Option<usize>) -> ExecutorOptions {
    ExecutorOptions {
        name: format!("shard-{id}"),
        cpu,
        io_memory: config.shard_io_memory_bytes.as_usize(),
        spin_before_park: config.shard_spin,
        ring_depth: config.shard_ring_entries,
    }
}

fn metadata_options() -> ExecutorOptions {
    ExecutorOptions {
        name: "metadata".to_owned(),
        cpu: None,
        io_memory: METADATA_IO_MEMORY,
        spin_before_park: Duration::ZERO,
        ring_depth: METADATA_RING_DEPTH,
    }
}
