//! A shard's background work on its logs: retention, compaction and tiering.

pub(crate) mod compaction;
pub(crate) mod housekeeping;
pub(crate) mod retention_interval;
pub(crate) mod tiering;
pub(crate) mod tombstone_retention;
