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
pub mod directory;
mod disk_read;
pub mod first_dirty;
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

pub use allocation::space_priority_of;
pub use append::AppendInfo;
pub use catch_up::CATCH_UP_FACTOR;
pub use checks::{BatchPrefix, PEEK_BYTES, check_in_range};
pub use completeness::{LOST_OFFSETS, Provenance};
pub use deferral::MIN_DEFERRED_EXTENT;
pub use disk_read::{Bounds, DiskRead, ReadPurpose, SegmentRead};
pub use log::PartitionLog;
pub use manifest::{Gaps, ListedSegment, Manifest};
pub use offset_ranges::OffsetRanges;
pub use open_logs::OpenLogs;
pub use producer_bound::active_since;
pub use read_sizes::read_ahead_step;
pub use rearrange::SegmentOverview;
pub use reservation::AppendReservation;
pub use retention::{LogExtent, Retained, RetentionRules};
pub use revocable::RevocableBatches;
pub use start::{PartitionStart, Redundancy};
pub use state::{JournalPosition, LoadedLog, LogSnapshot, LogState, WriteOutMode};
pub(crate) use state::{TruncationLocation, TruncationPoint};
pub use tail::{BatchLocation, Chunk, LARGE_APPEND, MAX_CHUNK_BYTES, Tail, TailHint};
pub use transactions::write_txn_indexes;
pub use write_out::write_out_large_tails;
