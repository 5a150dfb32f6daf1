//! The transaction coordinator: a pure, synchronous state machine.
//!
//! A transactional id maps to one partition of `__transaction_state`, and a [`Coordinator`] holds
//! the ids of one such partition. Its inputs are commands, the time and producer ids; its outputs
//! are records, responses and markers. Transitions take effect in memory at once, so there are no
//! pending states. Instead the caller (`shard/coordination/transactions`) holds back responses and markers until
//! the records are durable, and discards the state machine if the append fails.
//!
//! ```text
//!       AddPartitions          End, Init, timeout           markers written
//! Empty ─────────────► Ongoing ──────────────────► Prepare ─────────────────► Complete
//!   ▲                     ▲             AddPartitions                           │ │
//!   │                     └─────────────────────────────────────────────────────┘ │
//!   └─────────────────────────────────────── Init ────────────────────────────────┘
//! ```
//!
//! V1 is the original transaction protocol (KIP-98). V2 (KIP-890) bumps the producer epoch at the
//! end of every transaction.
//!
//! Invariants: the outcome in Prepare is final, and no two producers get the same id and epoch.
//!
//! | file | holds |
//! |---|---|
//! | `coordinator` | all ids, and the records, responses and markers to emit |
//! | `rules` | what each command does in each state |
//! | `metadata` | the state of one id and its transitions |
//! | `partitions` | the partitions of one transaction |
//! | `record` | conversion to and from Kafka's transaction log records |
//! | `schedule` | ids ordered by timeout, expiration and eviction |
//! | `pending_records` | changes not yet written to the log |
//! | `purgatory` | commands that wait for markers or for a producer id |

pub mod canary;
mod command;
mod config;
mod coordinator;
mod error;
mod metadata;
mod partitions;
mod pending_records;
mod purgatory;
mod record;
mod rules;
mod schedule;
#[cfg(test)]
mod tests;

pub use command::{Command, ListFilter, Response, TransactionSummary};
pub use config::TransactionConfig;
pub use coordinator::{Coordinator, LoadedState, PreparedTransaction};
pub use error::TransactionError;
pub use metadata::{RequestContext, TransactionStats};
