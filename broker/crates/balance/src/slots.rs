//! Chooses partitions' slots, and so their shards.
//!
//! A partition has one slot for all its replicas. The choices are therefore the ranges of slots in
//! which none of its brokers changes its shard.

mod creation;
mod traffic;

use std::ops::Range;

use corelog_metadata::Slot;

pub(crate) use self::creation::choose_slots;
pub use self::traffic::SlotChange;
pub(crate) use self::traffic::{ShardPlanner, may_have_busy_shard};

/// The choices for a partition whose brokers have these numbers of shards, each with its first slot.
fn choices(shard_counts: &[u16]) -> impl Iterator<Item = (Slot, Range<u32>)> {
    let mut start = 0;
    std::iter::from_fn(move || {
        let first = Slot(u16::try_from(start).ok()?);
        let ends = shard_counts.iter();
        let ends = ends.map(|&shards| Slot::of_shard(first.shard(shards), shards).end);
        let end = ends.min().unwrap_or(Slot::COUNT);
        Some((first, std::mem::replace(&mut start, end)..end))
    })
}
