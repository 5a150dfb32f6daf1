//! Fixtures for the tests of this crate and of the crates above it.

pub(crate) mod counting;
mod seeds;
mod tls;

pub use counting::{CountingAllocator, allocations, task_polls};
pub use seeds::{seeds, seeds_for_steps};
pub use tls::tls_credentials;

use crate::{ExecutorOptions, ShardThread, launch_shard};

/// An executor thread for a test: on any core, with little memory.
pub fn launch_for_test<F, Fut, T>(init: F) -> ShardThread<T>
where
    F: FnOnce() -> Fut + Send + 'static,
    Fut: Future<Output = T> + 'static,
    T: Send + 'static,
{
    let options = ExecutorOptions {
        io_memory: 1 << 20,
        ..ExecutorOptions::default()
    };
    launch_shard(options, init).expect("this machine runs executors")
}
