//! One shard's metrics and warnings about share groups. The lag is in `lag`.

use std::cell::Cell;
use std::time::Duration;

use corelog_coordinator::share::{Acknowledgement, Acquired};
use corelog_runtime::{Instant, now};
use corelog_telemetry::metrics;
use corelog_telemetry::metrics::{AddMetric, Counter, LabeledSnapshot, ShardSnapshot};
use corelog_types::{ApiError, GroupId, TopicPartition};

use super::ShareGroups;
use crate::Router;

/// By their numbers in the protocol.
const ACKNOWLEDGE_TYPES: [&str; 5] = ["gap", "accept", "release", "reject", "renew"];

/// A shard logs each kind of warning at most once in this time, since clients retry.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct ShareMetrics {
    acquired: Counter,
    redelivered: Counter,
    acknowledged: [Counter; ACKNOWLEDGE_TYPES.len()],
    pub(super) locks_expired: Counter,
    pub(super) loads: Counter,
    pub(super) writes: Counter,
    pub(super) write_failures: Counter,
    pub(super) dead_letters: Counter,
    pub(super) dead_letters_dropped: Counter,
    /// By [`Warning`].
    warnings: [WarningTimer; 3],
    pub(super) session_warning: WarningTimer,
}

/// When a warning may be logged again.
#[derive(Default)]
pub(super) struct WarningTimer(Cell<Option<Instant>>);

impl WarningTimer {
    /// Restarts the timer if it returns true.
    pub(super) fn is_due(&self) -> bool {
        let is_due = self.0.get() <= Some(now());
        if is_due {
            self.0.set(Some(now() + WARNING_INTERVAL));
        }
        is_due
    }
}

#[derive(Clone, Copy)]
pub(super) enum Warning {
    Unavailable,
    DeadLettersDelayed,
    DeadLetterIncomplete,
}

impl ShareMetrics {
    pub(super) fn count_acquired(&self, acquired: &Acquired) {
        self.acquired.add(acquired.records.unsigned_abs());
        for range in acquired.ranges.iter().filter(|it| it.delivery_count > 1) {
            let records = range.offsets.end.distance_from(range.offsets.start);
            self.redelivered.add(records.unsigned_abs());
        }
    }

    /// `batches` must be valid.
    pub(super) fn count_acknowledged(&self, batches: &[Acknowledgement]) {
        for batch in batches {
            let records = batch.last_offset.abs_diff(batch.first_offset) + 1;
            let each = records / batch.types.len() as u64;
            for acknowledge_type in &batch.types {
                self.acknowledged[usize::from(acknowledge_type.unsigned_abs())].add(each);
            }
        }
    }
}

impl ShareGroups {
    #[cold]
    pub(super) fn warn(
        &self,
        router: &Router,
        group: &GroupId,
        id: TopicPartition,
        warning: Warning,
        error: &ApiError,
    ) {
        let is_deleted = router.image().topic_by_id(id.topic_id).is_none();
        if is_deleted || !self.metrics.warnings[warning as usize].is_due() {
            return;
        }
        let what = match warning {
            Warning::Unavailable => "a share group cannot use a partition",
            Warning::DeadLettersDelayed => "a share group's dead letters are delayed",
            Warning::DeadLetterIncomplete => "a dead letter lacks its record's key and value",
        };
        log_warning(router, group, id, &format!("{what}: {}", error.message));
    }

    pub(crate) fn add_metrics(&self, snapshot: &mut ShardSnapshot) {
        let mut acknowledged = LabeledSnapshot {
            name: "share_records_acknowledged",
            help: "Records that members of share groups acknowledged, by type.",
            label: "type",
            values: Default::default(),
        };
        for (name, counter) in ACKNOWLEDGE_TYPES
            .into_iter()
            .zip(&self.metrics.acknowledged)
        {
            acknowledged.values.insert(name, counter.get());
        }
        snapshot.labeled.push(acknowledged);
        let (mut partitions, mut locked) = (0, 0);
        for leader in self.leaders.borrow().values().flat_map(|it| it.values()) {
            partitions += 1;
            locked += leader.locked_records();
        }
        let metrics = &self.metrics;
        metrics! {
            to snapshot;
            /// Records delivered to members of share groups.
            counter share_records_acquired = metrics.acquired.get();
            /// Deliveries to share groups that were not a record's first.
            counter share_records_redelivered = metrics.redelivered.get();
            /// Records that were not acknowledged within share.record.lock.duration.ms.
            counter share_locks_expired = metrics.locks_expired.get();
            /// Times that a partition's leader loaded a share group's state.
            counter share_state_loads = metrics.loads.get();
            /// Times that a partition's leader wrote a share group's state.
            counter share_state_writes = metrics.writes.get();
            /// Writes of a share group's state that failed, and ended the partition's locks.
            counter share_state_write_failures = metrics.write_failures.get();
            /// Dead letters appended.
            counter share_dead_letters = metrics.dead_letters.get();
            /// Dead letters that their topic could not take. The log says why.
            counter share_dead_letters_dropped = metrics.dead_letters_dropped.get();
            /// Partitions in use by share groups, counted once for each group.
            gauge share_partitions = partitions;
            /// Records that members of share groups hold now.
            gauge share_records_locked = locked.unsigned_abs();
            /// Memory of share groups' locks and sessions. Its limit is an eighth of
            /// shard.memory.bytes.
            gauge share_memory_bytes = self.memory.used();
        }
        // All shards share one count.
        if snapshot.shard.get() == 0 {
            metrics! {
                to snapshot;
                /// The broker's share sessions.
                gauge share_sessions = self.broker().counts.get();
            }
        }
    }
}

pub(super) fn log_warning(router: &Router, group: &GroupId, id: TopicPartition, text: &str) {
    if let Some(topic) = router.image().topic_by_id(id.topic_id) {
        let (group, partition) = (group.as_str(), format!("{}-{}", topic.name, id.partition));
        tracing::warn!(?group, %partition, "{text}");
    }
}
