//! What a log keeps for its replica: how far it is committed, and what a copy of it must have.

use corelog_protocol::Offset;

use super::LogState;

impl LogState {
    /// What was deleted was committed.
    pub(crate) fn high_watermark(&self) -> Offset {
        self.high_watermark.max(self.log_start())
    }

    /// It is not worth a checkpoint: the next one takes it along.
    pub(crate) fn raise_high_watermark(&mut self, to: Offset) {
        self.high_watermark = self.high_watermark.max(to.min(self.log_end()));
        self.is_replica = true;
    }

    /// Nothing at or behind it is deleted or compacted.
    pub(crate) fn removable_end(&self) -> Offset {
        match self.is_replica {
            true => self.high_watermark(),
            false => self.log_end(),
        }
    }

    pub(crate) fn dropped_tombstones_end(&self) -> Offset {
        self.dropped_tombstones_end
    }

    /// What is copied next lacks tombstones, and a crash would keep it and forget that.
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
