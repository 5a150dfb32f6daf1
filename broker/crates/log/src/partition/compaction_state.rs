//! What a log knows of its compaction.

use std::cell::Cell;

use corelog_protocol::Offset;
use corelog_runtime::{Permit, Semaphore};

pub(crate) struct CompactionState {
    /// Held while the log is compacted.
    running: Semaphore,
    /// Below it, every key has one record, of the closed segments.
    first_dirty: Cell<Offset>,
    /// Files and the list of segments do not agree: nobody else may add or remove closed ones.
    pub(crate) exchanging: Cell<bool>,
    /// A batch could not be read.
    pub(crate) uncleanable: Cell<bool>,
}

impl CompactionState {
    pub(super) fn new(first_dirty: Offset) -> CompactionState {
        CompactionState {
            running: Semaphore::new(1),
            first_dirty: Cell::new(first_dirty),
            exchanging: Cell::new(false),
            uncleanable: Cell::new(false),
        }
    }

    pub(crate) fn first_dirty(&self) -> Offset {
        self.first_dirty.get()
    }

    /// Below `end`, every key has one record now, or the log was cut back to there.
    pub(crate) fn set_first_dirty(&self, end: Offset) {
        self.first_dirty.set(end);
    }

    pub(crate) async fn begin(&self) -> Permit {
        self.running.acquire(1).await
    }

    /// Waits until no compaction of this log is under way. It ends soon when the log is marked
    /// deleted.
    pub(crate) async fn ended(&self) {
        drop(self.begin().await);
    }
}
