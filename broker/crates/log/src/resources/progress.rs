//! Counts the appends that wait for the disk or for memory.

use std::cell::Cell;

#[derive(Default)]
pub(crate) struct AppendProgress {
    pending: Cell<usize>,
}

/// Held by an append while it waits.
pub(crate) struct PendingAppend<'a>(&'a AppendProgress);

impl AppendProgress {
    pub(crate) fn track_pending_append(&self) -> PendingAppend<'_> {
        self.pending.update(|count| count + 1);
        PendingAppend(self)
    }

    pub(crate) fn has_pending(&self) -> bool {
        self.pending.get() > 0
    }
}

impl Drop for PendingAppend<'_> {
    fn drop(&mut self) {
        self.0.pending.update(|count| count - 1);
    }
}
