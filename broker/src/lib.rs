//! Corelog's broker: one shard per core over io_uring and direct I/O.

pub mod broker;
mod canary;
pub mod config;
mod control;
mod controller;
pub mod data_dir;
mod field_reader;
pub mod folder_check;
mod group;
mod listener;
pub mod log;
mod log_limit;
pub mod logging;
mod metadata;
pub mod metadata_copy;
pub mod metrics;
pub mod partition;
mod peer;
mod replication;
pub mod runtime;
mod shard;
mod transaction;
#[cfg(test)]
mod witness;

/// The simulations do little but allocate.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: runtime::sim::MeteredAllocator<mimalloc::MiMalloc> =
    runtime::sim::MeteredAllocator(mimalloc::MiMalloc);
