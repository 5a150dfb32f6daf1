//! The broker's long deterministic simulations. A seed replays a run.
//!
//! This crate holds only tests, so that they can be optimised while other crates' unit tests are
//! not.
//!
//! | module | simulates |
//! |---|---|
//! | `log_power_cuts` | one shard's logs, through power loss and crashes |
//! | `log_volume_faults` | the same, with read errors, copies that are not fsynced, and snapshots |
//! | `cluster_simulation` | whole brokers and their clients, with network and disk faults |
//! | `cluster_simulation::exactly_once` | transactions and consumer groups on a cluster of one |

#![cfg(test)]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod cluster_simulation;
mod log_power_cuts;
mod log_volume_faults;
mod observer;

/// Measures each machine's heap. Uses mimalloc, because allocation dominates the run time.
#[global_allocator]
static ALLOCATOR: corelog_runtime::sim::MeteredAllocator<mimalloc::MiMalloc> =
    corelog_runtime::sim::MeteredAllocator(mimalloc::MiMalloc);
