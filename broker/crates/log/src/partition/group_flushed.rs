//! A log's callbacks for when a group commit with its appends has been written or fsynced.

use corelog_protocol::Durability;

use super::PartitionLog;
use super::state::JournalPosition;

impl PartitionLog {
    /// Called when the journal has been written up to `to`.
    pub(crate) fn group_written(&self, to: &JournalPosition) {
        let mut state = self.state_mut();
        state.group_written(to);
        let is_announced = state.durability() == Durability::Written;
        let needs_write_out = state.needs_write_out(&self.resources.options);
        drop(state);
        if is_announced {
            self.notify_changed();
        }
        let write_outs = &self.resources.write_outs;
        if needs_write_out || write_outs.has_memory_pressure() {
            write_outs.request(self.id());
        }
    }

    /// Called when the journal has been fsynced up to `to`.
    pub(crate) fn group_flushed(&self, to: &JournalPosition) {
        let mut state = self.state_mut();
        let flushed_end = state.end_at(Durability::Sync);
        let is_awaited = self.awaits_flush_from(&state, flushed_end);
        let starts_later = state.group_flushed(to);
        let is_announced = starts_later || is_awaited;
        drop(state);
        if starts_later {
            self.retire_below_log_start();
        }
        if is_announced {
            self.notify_changed();
        }
    }
}
