//! What happens to a log when a group of the journal that has something of it is written, and when that
//! group is flushed.

use corelog_protocol::Durability;

use super::PartitionLog;
use super::state::Mark;

impl PartitionLog {
    /// The group that says this of the log was written.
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

    /// The group that says this of the log was flushed, and all before it.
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
