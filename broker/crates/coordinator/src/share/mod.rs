//! A share-partition (KIP-932): one share group's delivery state in one partition.
//!
//! It lives on the shard that leads the partition. That shard reads the log, keeps the time, and
//! writes the [`StoredState`] to the group's coordinator. Locks are not stored, so they end with
//! the leadership.
//!
//! **Invariant:** every offset below the start offset is done, and a record that is done stays so.
//! Work and memory depend on the number of runs, never on the length of a range of offsets.
//!
//! | file | holds |
//! |---|---|
//! | `partition` | loading, the end of locks, and dead letters |
//! | `acquire` | which records a fetch locks |
//! | `acknowledge` | the validation and effect of acknowledgements |
//! | `runs` | the states of consecutive offsets |
//! | `stored` | their encoding |
//! | `epochs` | which log a stored state refers to |

mod acknowledge;
mod acquire;
pub mod canary;
mod epochs;
mod limits;
mod partition;
mod runs;
mod stored;
#[cfg(test)]
mod tests;

pub use acknowledge::{AcknowledgeError, Acknowledgement};
pub use acquire::{AcquireMode, Acquired, AcquiredRange, LogRead};
pub(crate) use epochs::EPOCHS_BYTES_MAX;
pub use epochs::EpochHistory;
pub use limits::DeliveryLimits;
pub use partition::{DeadLetters, SharePartition};
pub use runs::{DeadLetterCause, Holder, Revision};
pub(crate) use stored::{RUNS_BYTES_GUARANTEED, RUNS_BYTES_MAX, reserved_bytes_of_text};
pub use stored::{StoredState, UnreadableState};
