//! A log's compaction state.

use std::cell::Cell;

use corelog_protocol::Offset;
use corelog_runtime::{Permit, Semaphore};

pub struct CompactionState {
    /// Held while the log is compacted.
    running: Semaphore,
    /// The first dirty offset. Below it, each key has at most one record.
    first_dirty: Cell<Offset>,
    /// A swap is in progress and the files differ from the segment list. No other task may add or
    /// remove closed segments.
    pub(crate) swapping: Cell<bool>,
    /// A move waits for the compaction or the repair that is running.
    pub(crate) is_interrupted: Cell<bool>,
    /// A batch could not be read.
    pub(crate) uncleanable: Cell<bool>,
    /// Expired tombstones and markers stay, because a replica is being copied.
    pub(crate) keeps_tombstones: Cell<bool>,
    /// The running compaction drops tombstones or markers.
    pub(crate) is_dropping_tombstones: Cell<bool>,
}

impl CompactionState {
    pub(super) fn new(first_dirty: Offset) -> CompactionState {
        CompactionState {
            running: Semaphore::new(1),
            first_dirty: Cell::new(first_dirty),
            swapping: Cell::new(false),
            is_interrupted: Cell::new(false),
            uncleanable: Cell::new(false),
            keeps_tombstones: Cell::new(false),
            is_dropping_tombstones: Cell::new(false),
        }
    }

    pub fn first_dirty(&self) -> Offset {
        self.first_dirty.get()
    }

    /// Called after a compaction up to `end`, or a truncation to it.
    pub(crate) fn set_first_dirty(&self, end: Offset) {
        self.first_dirty.set(end);
    }

    pub(crate) async fn begin(&self) -> Permit {
        self.running.acquire(1).await
    }

    /// Like [`CompactionState::begin`], and aborts a running compaction. One caller at a time.
    pub(crate) async fn interrupt(&self) -> Permit {
        self.is_interrupted.set(true);
        let permit = self.begin().await;
        self.is_interrupted.set(false);
        permit
    }

    /// Waits until this log is not being compacted. Marking the log as deleted aborts its
    /// compaction.
    pub(crate) async fn ended(&self) {
        drop(self.begin().await);
    }

    /// Sets whether the next compactions keep expired tombstones and markers.
    pub fn keep_tombstones(&self, keeps: bool) {
        self.keeps_tombstones.set(keeps);
    }

    /// Whether a compaction is still replacing the segments below
    /// `PartitionLog::dropped_tombstones_end`. A copy that began now could get a record from an
    /// old segment, and miss its tombstone in a new one.
    pub fn is_dropping_tombstones(&self) -> bool {
        self.is_dropping_tombstones.get()
    }
}
