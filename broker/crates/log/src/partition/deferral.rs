//! Decides whether an append goes into the next write of the journal (the write-ahead log), or
//! waits for more appends.

use corelog_protocol::Durability;

use super::state::LogState;
use super::{LARGE_APPEND, PartitionLog};

/// What a deferred log must have collected to bypass the journal beside many others.
pub(crate) const MIN_DEFERRED_EXTENT: u64 = 128 << 10;

impl PartitionLog {
    /// Queues the log for the next journal group, with `bytes` of new data or only a metadata
    /// change.
    pub(super) fn enqueue_commit(&self, state: &mut LogState, bytes: usize) {
        let commit_queue = &self.resources.commit_queue;
        if let Some(ticket) = state.ticket() {
            commit_queue.release(ticket);
        }
        commit_queue.enter(self.this.clone(), bytes, state.enqueue_commit());
    }

    /// Hands an append of `bytes` to the journal, and to the page cache ring if it needs a copy.
    pub(super) fn enqueue_append(&self, state: &mut LogState, bytes: usize) {
        let resources = &self.resources;
        let durability = state.durability();
        let needs_disk = match durability {
            Durability::Sync => true,
            Durability::Written => !resources.copies.is_enabled.get(),
            Durability::Memory => false,
        };
        if needs_disk || state.is_at_record_limit() || self.bypasses_alone(bytes) {
            return self.enqueue_commit(state, bytes);
        }
        if durability == Durability::Written && !state.set_awaits_copy(true) {
            resources.copies.push(self.this.clone());
        }
        if !self.may_wait(state) {
            return self.enqueue_commit(state, bytes);
        }
        let commit_queue = &resources.commit_queue;
        if !state.is_queued() {
            // At `memory`, a longer wait would add to what a process crash takes.
            let may_extend = durability == Durability::Written && state.flush_interval().is_none();
            state.defer(commit_queue.defer(self.this.clone(), may_extend));
        }
        let bytes_per_operation = || resources.disk.bytes_per_operation();
        match state.ticket() {
            Some(ticket) => commit_queue.add_deferred(ticket, bytes, bytes_per_operation),
            None => self.enqueue_commit(state, bytes),
        }
    }

    /// Queues the log for the next journal group if it is deferred.
    pub(crate) fn end_deferral(&self) {
        if let Some(ticket) = self.state().ticket() {
            self.resources.commit_queue.release(ticket);
        }
    }

    /// Called when a group is written in which deferred bytes bypassed the journal. Their chunks would
    /// otherwise fill the pool, and a shortage of memory ends all deferrals at once.
    pub(crate) fn deferred_extents_written(&self) {
        self.cache_written();
        // Earlier bytes that went through the journal keep all later chunks out of the cache.
        if self.state().has_unwritten_blocks() {
            self.resources.write_outs.request(self.id());
        }
    }

    /// Whether an append is large enough to gain nothing by waiting. While the disk keeps up, a
    /// second write costs less than a copy to the ring.
    fn bypasses_alone(&self, bytes: usize) -> bool {
        let (bytes, scheduler) = (bytes as u64, self.resources.disk.scheduler());
        let threshold = self.resources.options.bypass_bytes.max(LARGE_APPEND as u64);
        bytes >= threshold
            && (!scheduler.is_saturated()
                || bytes >= MIN_DEFERRED_EXTENT.max(2 * scheduler.bytes_per_operation()))
    }

    fn may_wait(&self, state: &LogState) -> bool {
        let max_deferral = self.resources.commit_queue.max_deferral();
        let flush_interval = state.flush_interval();
        flush_interval.is_none_or(|interval| interval > max_deferral)
            && !state.has_unjournaled_roll()
            && !self.awaits_flush_from(state, state.journaled().end_offset())
            && !self.resources.lifecycle.is_closing()
            && !self.resources.write_outs.has_memory_pressure()
    }
}
