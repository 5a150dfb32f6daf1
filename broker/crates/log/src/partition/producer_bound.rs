//! Eviction of producer state, by expiration and at the shard's limit. Producers with an open
//! transaction are never evicted.

use std::time::Duration;

use corelog_runtime::expiry_millis;

use super::{OpenLogs, PartitionLog};
use crate::resources::Resources;

impl OpenLogs {
    /// Evicts the longest idle producers across all partitions, to get below the limit.
    fn evict_idle_producers(&self, resources: &Resources) {
        let count = &resources.producers;
        let logs = self.all();
        let mut last_active: Vec<i64> = Vec::new();
        for log in &logs {
            last_active.extend(log.state().producers().last_active());
        }
        let known = logs.iter().map(|log| log.state().producers().len()).sum();
        let bound = count.bound();
        if known <= bound || last_active.is_empty() {
            count.counted(known, 0);
            return;
        }
        let surplus = last_active.len().min(known - count.kept());
        let (older, &mut newest, _) = last_active.select_nth_unstable(surplus - 1);
        // Evict only as many as needed of those with the cutoff timestamp.
        let before = older.iter().filter(|time| **time < newest).count();
        let mut at_that_time = surplus - before;
        let mut gone = 0;
        for log in &logs {
            let mut state = log.state_mut();
            let last_active = state.producers().last_active();
            let then = last_active.filter(|time| *time == newest).count();
            gone += state.evict_idle_producers(newest, at_that_time);
            at_that_time = at_that_time.saturating_sub(then);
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
    /// Counts `more` new producers and enforces the limit. No log's state may be borrowed.
    pub(crate) fn record_new_producers(&self, more: usize) {
        let count = &self.resources.producers;
        count.add(more);
        if count.may_exceed_bound()
            && let Some(logs) = self.open_logs.upgrade()
        {
            logs.evict_idle_producers(&self.resources);
        }
    }

    /// Evicts producers that have been idle for longer than `producer.id.expiration.ms`.
    #[doc(hidden)]
    pub fn expire_producers(&self) {
        let since = active_since(self.resources.options.producer_expiration);
        self.state_mut().evict_idle_producers(since, 0);
    }
}

/// Producers last active before the returned time have expired.
pub(crate) fn active_since(expiration: Duration) -> i64 {
    let expiration = i64::try_from(expiration.as_millis()).unwrap_or(i64::MAX);
    expiry_millis().saturating_sub(expiration)
}
