//! The partitions' logs: in-memory tails, segments, truncation and compaction, and what a shard's
//! logs share.
//!
//! Only the `corelog-log` crates use this one. It reaches the journal through the queues in
//! [`resources`], and reads batches from segment files through [`partition::SegmentReader`].
//!
//! The modules are layers. Each uses only those to its right:
//!
//! ```text
//! compaction → truncation → reading → partition → producers → segments → transactions → resources
//! ```
//!
//! An `async fn` is compiled in each crate that awaits it, so the large ones off the data path
//! return boxed futures.

#![expect(
    clippy::len_without_is_empty,
    reason = "only what the other log crates call is public"
)]

pub mod canary;
pub mod compaction;
mod error;
mod generation;
pub mod observer;
pub mod options;
pub mod partition;
pub mod paths;
pub mod producers;
pub mod reading;
pub mod released;
pub mod reread;
pub mod resources;
pub mod segments;
pub mod transactions;
pub mod truncation;
mod with_released;

pub use error::{AppendError, LogError, LogFailure, ReadError, RearrangeError, RecoveryError};
pub use generation::Generation;
pub use options::{CompactionConfig, CompactionOptions, JournalOptions, LogConfig, LogOptions};
