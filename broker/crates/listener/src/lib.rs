//! Client connections: framing, flow control and request handlers. Each protocol has a directory
//! with one file per API; shared code is at the top level.
//!
//! A connection lives on one shard. The broker starts and stops the listeners, and they pass
//! requests to the shard's router. A listener translates and enforces limits; it makes no decisions
//! about partitions, topics or offsets. It passes admin requests to an [`Admin`].

mod access;
mod admin;
mod audit;
mod authentication;
mod blocked_write;
mod close;
mod connection_quotas;
pub mod duplicates;
mod fetch_limits;
mod flow;
mod frame_buffer;
mod future_slot;
pub mod groups;
mod half_close;
pub mod kafka;
mod local_address;
pub mod native;
mod negotiation;
mod options;
mod outdated_lookups;
mod receive_budget;
mod receiver;
#[cfg(test)]
mod request_costs;
mod response_part;
mod send_buffer;
mod sender;
mod server;
mod share;
mod spares;
mod transactions;
mod wake;
mod watch;
mod wrong_port;

use std::time::Duration;

pub use access::{Access, PendingChange, QuotaBuckets};
pub use admin::Admin;
pub use audit::AuditFile;
pub use close::CloseReason;
pub use local_address::{ListenerNames, LocalAddress};
pub use native::Acceptor;
pub use options::{FileBudget, ListenerOptions, max_pending_rejections};
pub use receive_budget::ReceiveBudget;
pub use share::ShareSessions;

/// The cap on request timeouts.
pub const MAX_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// Allocation dominates the run time of the simulated tests. `request_costs` counts it.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: corelog_runtime::testing::CountingAllocator<mimalloc::MiMalloc> =
    corelog_runtime::testing::CountingAllocator(mimalloc::MiMalloc);
