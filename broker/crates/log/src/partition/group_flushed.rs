//! A log's callbacks for when one of its journal groups has been written or fsynced.

use corelog_protocol::Durability;

use super::PartitionLog;
use super::state::Mark;

impl PartitionLog {
    /// Called when the journal has been written up to `to`.
    pub(crate) fn group_written(&self, to: &Mark) {
        let mut state = self.state_mut();
        state.group_written(to);
        let is_announced = state.config().durability == Durability::Written;
        let holds_much = state.holds_much(&self.resources.options);
        drop(state);
        if is_announced {
            self.announce_change();
        }
        let write_outs = &self.resources.write_outs;
        if holds_much || write_outs.memory_is_wanted() {
            write_outs.ask(self.id());
        }
    }

    /// Called when the journal has been fsynced up to `to`.
    pub(crate) fn group_flushed(&self, to: &Mark) {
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
            self.announce_change();
        }
    }
}
