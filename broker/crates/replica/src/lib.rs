//! This broker's replicas of partitions, and their replication.
//!
//! [`partition`] is one replica, leader or follower: it serves produces and fetches, and keeps the
//! ISR and the high watermark. [`replication`] carries batches from leaders to followers. Both live
//! on the shard that owns the partition, and know neither client connections nor the controller.

pub mod observer;
pub mod partition;
pub mod replication;

/// Allocation dominates the run time of the simulations.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
