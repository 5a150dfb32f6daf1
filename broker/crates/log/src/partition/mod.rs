//! One partition's log: its directory, segments, in-memory tail and offsets.
//!
//! `state` makes the decisions without I/O, and [`PartitionLog`] carries them out. Only the
//! partition appends, one batch after the other; any number of tasks read.

mod allocation;
mod append;
mod append_timer;
mod caching;
mod catch_up;
mod checks;
mod compaction_state;
mod completeness;
mod consumer_positions;
mod corruption;
mod deferral;
pub(crate) mod directory;
mod disk_read;
pub(crate) mod first_dirty;
mod follower_append;
mod group_flushed;
mod largest_tails;
mod log;
mod manifest;
mod offset_ranges;
mod open_logs;
mod producer_bound;
mod read_sizes;
mod rearrange;
mod replicated;
mod reservation;
mod retention;
mod revocable;
mod roll_backlog;
mod skip;
mod start;
mod state;
mod tail;
mod transactions;
mod write_out;

pub(crate) use allocation::space_priority_of;
pub use append::AppendInfo;
pub(crate) use catch_up::CATCH_UP_FACTOR;
pub(crate) use checks::{BatchPrefix, PEEK_BYTES, check_in_range};
pub use completeness::{LOST_OFFSETS, Provenance};
pub(crate) use deferral::MIN_DEFERRED_EXTENT;
pub(crate) use disk_read::{Bounds, DiskRead, ReadPurpose, SegmentRead};
pub use log::PartitionLog;
pub(crate) use manifest::{Gaps, ListedSegment, Manifest};
pub use offset_ranges::OffsetRanges;
pub(crate) use open_logs::OpenLogs;
pub(crate) use producer_bound::active_since;
pub(crate) use read_sizes::read_ahead_step;
pub use rearrange::SegmentOverview;
pub use reservation::AppendReservation;
pub use retention::{LogExtent, Retained, RetentionRules};
pub use revocable::RevocableBatches;
pub use start::{PartitionStart, Redundancy};
pub(crate) use state::{
    JournalPosition, LoadedLog, LogSnapshot, LogState, TruncationLocation, TruncationPoint,
    WriteOutMode,
};
#[cfg(test)]
pub(crate) use tail::BatchLocation;
pub(crate) use tail::{Chunk, LARGE_APPEND, MAX_CHUNK_BYTES, Tail, TailHint};
pub(crate) use transactions::write_txn_indexes;
pub(crate) use write_out::write_out_large_tails;
