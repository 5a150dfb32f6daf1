//! The object store's threads, which run the calls of all other threads, each on a tokio runtime.
//! A thread begins with its first call, which it gets only while the earlier ones are busy.
//!
//! Tokio's channels need no runtime: they wake a caller through its own executor's waker. Files and
//! name lookups block, so they run in the runtime's pool, whose threads inherit this one's cores
//! and priority.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::future::BoxFuture;
use rustix::process::{getpid, setpriority_process};
use rustix::thread::{CpuSet, gettid, sched_getaffinity, sched_setaffinity};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use crate::{ErrorKind, StoreConfig, StoreError};

/// The calls that a thread runs at once, and so the connections. Others wait in turn, within their timeout.
const RUNNING_CALLS_MAX: usize = 128;
const QUEUED_CALLS_MAX: usize = 256;
const BLOCKING_THREADS_MAX: usize = 16;
const NICE_BESIDE_SHARDS: i32 = 10;

type Job = BoxFuture<'static, ()>;

pub(super) struct StoreThreads {
    threads: Vec<StoreThread>,
    timeout: Duration,
    shard_cpus: Vec<usize>,
    /// A file operation cannot be cancelled. So it keeps its permit until it ends, or a folder that
    /// hangs would gather abandoned puts without bound.
    finishes_abandoned_calls: bool,
}

struct StoreThread {
    /// `None` until the first call.
    queue: Mutex<Option<mpsc::Sender<Job>>>,
    /// Each call that is queued or running holds a clone.
    running: Arc<Semaphore>,
}

impl StoreThreads {
    pub(super) fn new(config: &StoreConfig) -> Self {
        let thread = |_| StoreThread {
            queue: Mutex::new(None),
            running: Arc::new(Semaphore::new(RUNNING_CALLS_MAX)),
        };
        Self {
            threads: (0..config.threads.max(1)).map(thread).collect(),
            timeout: config.timeout,
            shard_cpus: config.shard_cpus.clone(),
            finishes_abandoned_calls: config.url.folder().is_some(),
        }
    }

    /// Runs `call` on a thread until it ends, the timeout passes, or this future is dropped.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        call: impl Future<Output = Result<T, StoreError>> + Send + 'static,
    ) -> Result<T, StoreError> {
        let (mut reply, result) = oneshot::channel();
        let (timeout, deadline) = (self.timeout, Instant::now() + self.timeout);
        let thread = self.least_busy();
        let (running, finishes) = (Arc::clone(&thread.running), self.finishes_abandoned_calls);
        let job = async move {
            let _permit = tokio::select! {
                permit = running.acquire() => permit,
                () = abandoned(&mut reply, deadline) => {
                    return drop(reply.send(Err(StoreError::timed_out(timeout))));
                }
            };
            tokio::pin!(call);
            tokio::select! {
                result = &mut call => drop(reply.send(result)),
                () = abandoned(&mut reply, deadline) => {
                    drop(reply.send(Err(StoreError::timed_out(timeout))));
                    if finishes {
                        drop(call.await);
                    }
                }
            }
        };
        let unavailable = |message: String| StoreError::new(ErrorKind::Unavailable, message);
        let queue = self.queue(thread);
        let queue = queue.map_err(|it| unavailable(format!("no thread for the store: {it}")))?;
        // A job that is refused drops its `reply`.
        drop(queue.send(Box::pin(job)).await);
        let ended = |_| {
            Err(unavailable(
                "the thread that calls the object store dropped the request without a result"
                    .to_owned(),
            ))
        };
        result.await.unwrap_or_else(ended)
    }

    fn least_busy(&self) -> &StoreThread {
        let threads = self.threads.iter();
        let found = threads.min_by_key(|it| Arc::strong_count(&it.running));
        found.expect("there is a thread")
    }

    fn queue(&self, thread: &StoreThread) -> io::Result<mpsc::Sender<Job>> {
        let mut queue = thread.queue.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(queue) = queue.as_ref().filter(|queue| !queue.is_closed()) {
            return Ok(queue.clone());
        }
        let (sender, jobs) = mpsc::channel(QUEUED_CALLS_MAX);
        let (shard_cpus, threads) = (self.shard_cpus.clone(), self.threads.len());
        let thread = std::thread::Builder::new().name("corelog-store".to_owned());
        thread.spawn(move || {
            if let Err(error) = avoid_shards(&shard_cpus, threads) {
                tracing::warn!(%error, "the store's thread may compete with a shard for its core");
            }
            if let Err(error) = serve(jobs) {
                tracing::error!(%error, "cannot start the object store's runtime");
            }
        })?;
        Ok(queue.insert(sender).clone())
    }
}

async fn abandoned<T>(reply: &mut oneshot::Sender<T>, deadline: Instant) {
    tokio::select! {
        () = reply.closed() => {}
        () = sleep_until(deadline) => {}
    }
}

fn serve(mut jobs: mpsc::Receiver<Job>) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .thread_name("corelog-store-io")
        .max_blocking_threads(BLOCKING_THREADS_MAX)
        .build()?;
    runtime.block_on(async {
        while let Some(job) = jobs.recv().await {
            tokio::spawn(job);
        }
    });
    runtime.shutdown_background();
    Ok(())
}

/// Moves this thread to the process's cores that have no shard, if there is one for each of the
/// `threads`, or else lowers its priority.
fn avoid_shards(shard_cpus: &[usize], threads: usize) -> io::Result<()> {
    // Not this thread's own cores: it has inherited those of its first caller, perhaps a shard.
    let allowed = sched_getaffinity(Some(getpid()))?;
    let mut spare = allowed;
    for &cpu in shard_cpus.iter().filter(|&&cpu| cpu < CpuSet::MAX_CPU) {
        spare.unset(cpu);
    }
    if spare.count() as usize >= threads || spare == allowed {
        return Ok(sched_setaffinity(None, &spare)?);
    }
    sched_setaffinity(None, &allowed)?;
    Ok(setpriority_process(Some(gettid()), NICE_BESIDE_SHARDS)?)
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use corelog_runtime::available_cpus;
    use futures_util::future::try_join_all;
    use rustix::process::getpriority_process;
    use tokio::sync::Barrier;

    use super::*;

    fn threads(count: usize, shard_cpus: &[usize]) -> StoreThreads {
        let url = "file:///unused".parse().expect("a URL");
        let mut config = StoreConfig::new(url, [("", ""); 0]).expect("no options");
        (config.threads, config.shard_cpus) = (count, shard_cpus.to_vec());
        StoreThreads::new(&config)
    }

    async fn placement(count: usize, shard_cpus: &[usize]) -> (CpuSet, i32) {
        let look = async {
            let nice = getpriority_process(Some(gettid())).expect("a priority");
            Ok((sched_getaffinity(None).expect("cores"), nice))
        };
        threads(count, shard_cpus).run(look).await.expect("it runs")
    }

    #[tokio::test]
    async fn the_thread_leaves_the_shards_cores_or_yields_to_them() {
        let cpus = available_cpus();
        let (cores, _) = placement(1, &cpus[1..]).await;
        assert!(cores.count() == 1 && cores.is_set(cpus[0]));
        let (cores, _) = placement(2, &cpus[1..]).await;
        assert_eq!(cores.count() as usize, cpus.len());
        let (cores, nice) = placement(1, &cpus).await;
        assert_eq!(cores.count() as usize, cpus.len());
        assert!(nice >= NICE_BESIDE_SHARDS);
    }

    #[tokio::test]
    async fn more_threads_begin_with_more_calls_and_run_more_at_once() {
        let threads = threads(3, &[]);
        let has_begun = |it: &&StoreThread| it.queue.lock().is_ok_and(|it| it.is_some());
        threads.run(async { Ok(()) }).await.expect("it runs");
        assert_eq!(threads.threads.iter().filter(has_begun).count(), 1);
        let count = 2 * RUNNING_CALLS_MAX + 1;
        let barrier = Arc::new(Barrier::new(count));
        let calls = (0..count).map(|_| {
            let barrier = Arc::clone(&barrier);
            threads.run(async move {
                barrier.wait().await;
                Ok(std::thread::current().id())
            })
        });
        let used = try_join_all(calls).await.expect("all run at once");
        assert_eq!(HashSet::<_>::from_iter(used).len(), 3);
    }
}
