//! The group coordinator and the transaction coordinator, as state machines without I/O.
//!
//! Each takes commands and the time, and returns responses and records for `__consumer_offsets` or
//! `__transaction_state`. `corelog-shard` appends the records, and holds each response back until
//! they are committed. [`share`] is the part of a share group that runs on a partition's leader.

pub mod group;
pub mod share;
pub mod transaction;

/// Allocation dominates the run time of the simulations.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
