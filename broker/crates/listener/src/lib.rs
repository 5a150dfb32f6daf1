//! Sockets → frames → requests → replies. One folder per dialect, one file per API; what the dialects' connections have in
//! common stands beside them.
//!
//! Lives on the core that serves the connection. Above it stands only the broker, which starts
//! and stops it; below it the shard's router, which knows where partitions are. A listener
//! translates and bounds; it decides nothing about partitions, topics or offsets.

mod close;
mod flow;
mod frame_buffer;
mod groups;
pub mod kafka;
pub mod native;
mod options;
mod partition_reads;
mod reached_by;
mod receive_budget;
mod receiver;
mod server;
mod topics;
mod transactions;
mod vectored;
mod wake;
mod watch;
mod wrong_port;

use std::time::Duration;

pub use native::Entrance;
pub use options::{ListenerOptions, refused_politely};
pub use receive_budget::ReceiveBudget;

/// A request that names a longer time-out has this one.
const LONGEST_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// The simulations do little but allocate.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
