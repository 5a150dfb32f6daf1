//! The coordinator of transactions: a pure, synchronous state machine.
//!
//! A transactional id belongs to one partition of `__transaction_state`, and a [`Coordinator`] holds the ids
//! of one such partition. It is given commands, the time and producer ids; it gives out records, answers and
//! markers. A decision is in effect at once, so there are no states for changes that wait for the disk: the
//! shell (`shard/transactions`) lets no answer and no marker leave before the records are durable, and throws
//! the machine away if they never are.
//!
//! ```text
//!         Enlist            End, Init, time-out            markers written
//! Empty ─────────► Ongoing ─────────────────────► Prepare ─────────────────► Complete
//!   ▲                 ▲                   Enlist                               │ │
//!   │                 └────────────────────────────────────────────────────────┘ │
//!   └────────────────────────────────────── Init ────────────────────────────────┘
//! ```
//!
//! Prepare is the decision, and nothing takes it back. No two producers are given the same identity.
//!
//! | file | holds |
//! |---|---|
//! | `coordinator` | all ids, what is due, and what is to be recorded, answered and marked |
//! | `rules` | what each command does in each phase |
//! | `entry` | one id, and its ways from phase to phase |
//! | `partitions` | the partitions of one transaction |
//! | `record` | an id as a record of Kafka's, and back |
//! | `schedule` | the ids in the order in which they time out, expire or are evicted |
//! | `unrecorded` | changes that the log does not have yet |
//! | `waiting` | commands that wait for markers, or for a producer id |

pub mod canary;
mod command;
mod config;
mod coordinator;
mod entry;
mod error;
mod partitions;
mod record;
mod rules;
mod schedule;
#[cfg(test)]
mod tests;
mod unrecorded;
mod waiting;

pub use command::{Answer, Command, Description, Scope};
pub use config::TransactionConfig;
pub use coordinator::{Coordinator, Ending, Load};
pub use entry::{Moment, Tally};
pub use error::TransactionError;
