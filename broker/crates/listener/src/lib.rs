//! Client connections: framing, flow control and request handlers. Each protocol has a directory
//! with one file per API; shared code is at the top level.
//!
//! A connection lives on one shard. The broker starts and stops the listeners, and they pass
//! requests to the shard's router. A listener translates and enforces limits; it makes no decisions
//! about partitions, topics or offsets.

mod close;
mod duplicates;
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

/// The cap on request timeouts.
const LONGEST_TIMEOUT: Duration = Duration::from_secs(15 * 60);
