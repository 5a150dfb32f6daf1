//! Which idempotent producers a shard's logs forget: those idle for long, and at the bound on their number
//! those idle the longest. None that has a transaction open.

use std::time::Duration;

use corelog_runtime::unix_millis;

use super::{OpenLogs, PartitionLog};
use crate::resources::Resources;

impl OpenLogs {
    /// Those producers go that were idle the longest, whatever their partition, until there are fewer than
    /// the bound allows.
    fn forget_idle_producers(&self, resources: &Resources) {
        let count = &resources.producers;
        let logs = self.all();
        let mut last_active: Vec<i64> = Vec::new();
        for log in &logs {
            last_active.extend(log.state().producers().last_active());
        }
        let known = logs.iter().map(|log| log.known_producers()).sum();
        let bound = count.bound();
        if known <= bound || last_active.is_empty() {
            count.counted(known, 0);
            return;
        }
        let surplus = last_active.len().min(known - count.kept());
        let (older, &mut newest, _) = last_active.select_nth_unstable(surplus - 1);
        // Of those that were last active in the same millisecond only some need go.
        let before = older.iter().filter(|time| **time < newest).count();
        let mut at_that_time = surplus - before;
        let mut gone = 0;
        for log in &logs {
            let (went, then) = log.forget_idle_producers(newest, at_that_time);
            at_that_time -= then;
            gone += went;
        }
        count.counted(known - gone, gone);
        tracing::warn!(
            shard = resources.shard.get(),
            forgotten = gone,
            bound,
            "the bound shard.producers.max was reached: the producers idle the longest were \
             forgotten, and a retry of theirs would not be recognised"
        );
    }
}

impl PartitionLog {
    /// The log got to know so many more. Called without a borrow of any log's state.
    pub(crate) fn note_new_producers(&self, more: usize) {
        let count = &self.resources.producers;
        count.add(more);
        if count.may_exceed_bound()
            && let Some(logs) = self.open_logs.upgrade()
        {
            logs.forget_idle_producers(&self.resources);
        }
    }

    /// Producers that this log knows.
    pub(crate) fn known_producers(&self) -> usize {
        self.state().producers().len()
    }

    /// Forgets the producers that were idle for longer than `producer.id.expiration.ms`.
    #[doc(hidden)]
    pub fn expire_producers(&self) {
        let since = active_since(self.resources.options.producer_expiration);
        self.forget_idle_producers(since, 0);
    }

    /// Forgets the producers last active before a time, and at most `at_that_time` of those active
    /// exactly then. How many went, and how many of them were active then.
    fn forget_idle_producers(&self, before_ms: i64, at_that_time: usize) -> (usize, usize) {
        let mut state = self.state_mut();
        let last_active = state.producers().last_active();
        let then = last_active.filter(|time| *time == before_ms).count();
        let went = state.forget_idle_producers(before_ms, at_that_time);
        (went, then.min(at_that_time))
    }
}

/// Who was last active before this time has expired.
pub(crate) fn active_since(expiration: Duration) -> i64 {
    let expiration = i64::try_from(expiration.as_millis()).unwrap_or(i64::MAX);
    unix_millis().saturating_sub(expiration)
}
