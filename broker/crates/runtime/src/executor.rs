//! Shard threads: one executor each, pinned to a core.

use std::future::Future;
use std::io;
use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::Duration;

use super::backend::{self, Backend};
use super::engine;

/// How an executor thread is set up.
#[derive(Debug, Clone)]
pub struct ExecutorOptions {
    /// Name of the thread; the kernel shows its first 15 bytes.
    pub name: String,
    /// Core to run on; `None` leaves it to the kernel.
    pub cpu: Option<usize>,
    /// Only with glommio: bytes for I/O buffers that are registered with the kernel, where memlock allows.
    /// All of it is touched at the start: 256 MiB take half a second.
    pub io_memory: usize,
    /// How long after its last I/O or message an executor looks for work before it sleeps. A sleeping one
    /// wakes later, a spinning one takes all of its core. With glommio it sleeps at once.
    pub spin_before_park: Duration,
    /// Operations that are handed to the kernel at once.
    pub ring_depth: usize,
}

impl Default for ExecutorOptions {
    fn default() -> Self {
        Self {
            name: "shard".to_owned(),
            cpu: None,
            io_memory: 16 << 20,
            spin_before_park: Duration::ZERO,
            ring_depth: 128,
        }
    }
}

/// A running executor thread.
#[derive(Debug)]
#[must_use = "a thread that nobody joins takes its error with it"]
pub struct ShardThread<T> {
    /// `None` from a thread whose executor did not start; its launcher has the error.
    thread: JoinHandle<Option<T>>,
}

impl<T> ShardThread<T> {
    /// Waits for the thread and returns what its root future returned, or why it panicked.
    pub fn join(self) -> io::Result<T> {
        let name = self.thread.thread().name().unwrap_or("shard").to_owned();
        let output = self.thread.join().map_err(|panic| {
            let reason = panic
                .downcast_ref::<&str>()
                .map(|text| (*text).to_owned())
                .or_else(|| panic.downcast_ref::<String>().cloned())
                .unwrap_or_else(|| "unknown reason".to_owned());
            io::Error::other(format!("thread {name} panicked: {reason}"))
        })?;
        output.ok_or_else(|| io::Error::other("the executor did not start"))
    }

    pub fn is_finished(&self) -> bool {
        self.thread.is_finished()
    }
}

/// Starts an executor thread and runs there the future that `init` makes. Returns once the executor
/// runs, so that what the machine refuses is this call's error. When the future finishes, the thread
/// ends and with it every task it spawned: wait for those that matter.
pub fn launch_shard<F, Fut, T>(options: ExecutorOptions, init: F) -> io::Result<ShardThread<T>>
where
    F: FnOnce() -> Fut + Send + 'static,
    Fut: Future<Output = T> + 'static,
    T: Send + 'static,
{
    let (ready, started) = mpsc::sync_channel(1);
    let thread = std::thread::Builder::new()
        .name(options.name.clone())
        .spawn(move || {
            let _entered = backend::enter(Backend::Real);
            // The launcher waits for exactly one message.
            let runs = ready.clone();
            let root = async move {
                let _ = runs.send(Ok(()));
                init().await
            };
            let output = pin(options.cpu).and_then(|()| engine::run(&options, root));
            output.map_err(|error| ready.send(Err(error))).ok()
        })?;
    #[cfg(feature = "glommio")]
    let started = engine::nudge_until(&started, &thread);
    #[cfg(not(feature = "glommio"))]
    let started = started.recv().ok();
    started.ok_or_else(|| io::Error::other("the executor thread died while it started"))??;
    Ok(ShardThread { thread })
}

fn pin(cpu: Option<usize>) -> io::Result<()> {
    let Some(cpu) = cpu else { return Ok(()) };
    if core_affinity::set_for_current(core_affinity::CoreId { id: cpu }) {
        return Ok(());
    }
    Err(io::Error::new(
        io::ErrorKind::InvalidInput,
        format!("core {cpu} cannot be used: it does not exist or is outside this process's set"),
    ))
}

/// Cores that this process may run on, in ascending order.
pub fn available_cpus() -> Vec<usize> {
    let mut cpus: Vec<usize> = core_affinity::get_core_ids()
        .unwrap_or_default()
        .into_iter()
        .map(|core| core.id)
        .collect();
    cpus.sort_unstable();
    cpus
}

#[cfg(test)]
mod tests;
