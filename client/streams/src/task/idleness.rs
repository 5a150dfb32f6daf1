//! Moves the stream times that get no records.

use super::Task;
use super::context::Environment;
use crate::time::{NO_TIME, millis};
use crate::topology::OpenStore;

impl Task {
    /// Says that the time before `clock` does not count as idle.
    pub(crate) fn restart_idle_clocks(&mut self, clock: i64) {
        self.environment.time.restart_idle_clock(clock);
        for store in self.stores.values() {
            store.time.restart_idle_clock(clock);
        }
    }

    /// Says that all records are processed that the sources had when the clock showed `clock`. Only
    /// this shows that input is idle, not merely out of reach. For `idle_times`, see
    /// [`CommittedTimes::idle_times`](super::CommittedTimes::idle_times).
    pub(crate) fn note_drained(&mut self, clock: i64, idle_times: &[i64]) {
        let Environment {
            settings,
            time,
            idle_time,
            ..
        } = &mut self.environment;
        if let Some(idle) = settings.stream_time_idle.map(millis)
            && clock - idle >= time.active_at()
        {
            *idle_time = clock - idle;
        }
        for (&store, OpenStore { time, .. }) in &self.stores {
            if idle_times[store] != NO_TIME
                && clock - millis(settings.source_idle) >= time.active_at()
            {
                // The horizon moves at the operator's turn.
                time.hold_at(NO_TIME);
                time.advance(idle_times[store]);
            }
        }
        self.environment.needs_tick = true;
    }
}
