//! `flush.messages` and `flush.bytes`: the limits on what a log whose `durability` is below `sync`
//! has not fsynced.
//!
//! Both start an fsync, and `flush.messages` also delays acknowledgements. Kafka fsyncs inside the
//! append that reaches that limit, so fewer records than the limit are ever acknowledged without an
//! fsync. Here appends go on during the fsync, and the durable end offset waits for it instead.

use std::time::Duration;

use corelog_protocol::{Durability, Offset};

use super::{LogState, RollLimits};
use crate::LogConfig;

impl LogState {
    /// All offsets below have reached `level`, and fewer than `flush.messages` of them lack an fsync.
    #[inline]
    pub(crate) fn durable_end(&self, level: Durability) -> Offset {
        let end = self.end_at(level);
        let limit = self.positions.durable_limit;
        limit.map_or(end, |limit| end.min(limit))
    }

    /// Whether the last append is not acknowledged before an fsync, because of `flush.messages`.
    pub(crate) fn is_at_record_limit(&self) -> bool {
        self.positions.durable_limit.is_some()
    }

    /// `flush.ms`, unless the topic is at `sync`.
    #[inline]
    pub(crate) fn flush_interval(&self) -> Option<Duration> {
        self.has_flush_limits
            .then_some(&self.config)?
            .flush_interval
    }

    /// A new limit also applies to the records that were appended before.
    pub(crate) fn set_config(&mut self, config: LogConfig) {
        let is_new_limit = record_limit(&config) != record_limit(&self.config);
        self.durability = config.durability;
        self.has_flush_limits = has_any(&config);
        self.is_compacted = config.compaction.is_some();
        self.roll_limits = RollLimits::from(&config);
        self.config = config;
        if is_new_limit {
            let flushed_end = self.end_at(Durability::Sync);
            self.positions.durable_limit = self.has_too_many_records().then_some(flushed_end);
        }
    }

    /// Applies the limits to the append that began at `start`. Returns whether an fsync is due.
    #[inline]
    pub(super) fn apply_flush_limits(&mut self, start: Offset) -> bool {
        if !self.has_flush_limits {
            return false;
        }
        if self.has_too_many_records() {
            self.positions.durable_limit.get_or_insert(start);
            return true;
        }
        (self.config.flush_bytes).is_some_and(|limit| self.unflushed_bytes >= limit)
    }

    /// Follows each fsync. If the log is still at the limit, its last append has requested another.
    pub(super) fn raise_durable_limit(&mut self) {
        if let Some(limit) = self.positions.durable_limit {
            let limit = limit.max(self.end_at(Durability::Sync));
            self.positions.durable_limit = self.has_too_many_records().then_some(limit);
        }
    }

    /// Counts offsets, as Kafka does.
    #[inline]
    fn has_too_many_records(&self) -> bool {
        record_limit(&self.config).is_some_and(|limit| {
            let unflushed = self.log_end().distance_from(self.end_at(Durability::Sync));
            unflushed.cast_unsigned() >= limit.max(1)
        })
    }
}

fn record_limit(config: &LogConfig) -> Option<u64> {
    (config.flush_records).filter(|_| config.durability != Durability::Sync)
}

pub(super) fn has_any(config: &LogConfig) -> bool {
    let amount = config.flush_records.or(config.flush_bytes);
    config.durability != Durability::Sync && (amount.is_some() || config.flush_interval.is_some())
}
