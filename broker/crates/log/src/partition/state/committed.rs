//! The high watermark and the end offset of dropped tombstones.

use corelog_protocol::Offset;

use super::LogState;

impl LogState {
    /// At least the log start offset, since only committed records are deleted.
    #[inline]
    pub(crate) fn high_watermark(&self) -> Offset {
        self.high_watermark.max(self.log_start())
    }

    /// Does not mark the log as changed: every checkpoint records all high watermarks anyway.
    #[inline]
    pub(crate) fn raise_high_watermark(&mut self, to: Offset) {
        self.high_watermark = self.high_watermark.max(to.min(self.log_end()));
        self.is_replica = true;
    }

    /// Nothing at or above this offset is deleted or compacted.
    pub(crate) fn removable_end(&self) -> Offset {
        match self.is_replica {
            true => self.high_watermark(),
            false => self.log_end(),
        }
    }

    pub(crate) fn dropped_tombstones_end(&self) -> Offset {
        self.dropped_tombstones_end
    }

    /// Whether the next replicated batches may lack tombstones while no checkpoint records that. A
    /// crash would keep the batches but lose that fact.
    pub(crate) fn would_hide_dropped_tombstones(&self) -> bool {
        let durable = self.checkpointed.dropped_tombstones_end;
        self.dropped_tombstones_end > durable.max(self.log_end())
    }

    pub(crate) fn note_dropped_tombstones(&mut self, end: Offset) {
        if end > self.dropped_tombstones_end {
            self.dropped_tombstones_end = end;
            self.include_in_checkpoint();
        }
    }
}
