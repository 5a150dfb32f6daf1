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
pub(crate) mod kafka;
pub(crate) mod native;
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

pub(crate) use native::Entrance;
pub(crate) use options::ListenerOptions;
pub(crate) use options::refused_politely;
pub(crate) use receive_budget::ReceiveBudget;

/// A request that names a longer time-out has this one.
const LONGEST_TIMEOUT: Duration = Duration::from_secs(15 * 60);
