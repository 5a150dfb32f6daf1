//! The topics' counters, which must not fall when a replica leaves its shard.
//!
//! A replica counts from 0 when it opens. Prometheus would take a lower sum for a restart, and the
//! rest of the sum for new traffic.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::AddAssign;
use std::sync::Arc;

use super::ShardStats;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Traffic {
    pub(super) produce_bytes: u64,
    pub(super) produce_records: u64,
    pub(super) fetch_bytes: u64,
    pub(super) fetch_records: u64,
}

impl Traffic {
    fn saturating_sub(self, other: Self) -> Self {
        Self {
            produce_bytes: self.produce_bytes.saturating_sub(other.produce_bytes),
            produce_records: self.produce_records.saturating_sub(other.produce_records),
            fetch_bytes: self.fetch_bytes.saturating_sub(other.fetch_bytes),
            fetch_records: self.fetch_records.saturating_sub(other.fetch_records),
        }
    }
}

impl AddAssign for Traffic {
    fn add_assign(&mut self, more: Self) {
        self.produce_bytes += more.produce_bytes;
        self.produce_records += more.produce_records;
        self.fetch_bytes += more.fetch_bytes;
        self.fetch_records += more.fetch_records;
    }
}

/// The counters of each topic.
#[derive(Clone, Debug, Default)]
pub struct TopicTraffic(BTreeMap<Arc<str>, Traffic>);

impl TopicTraffic {
    /// Adds what a shard's counters have lost between two of its reports.
    pub fn add_decrease(&mut self, before: &ShardStats, after: &ShardStats) {
        let [mut old, mut new] = [(); 2].map(|()| Self::default());
        old.add(before);
        new.add(after);
        for (topic, traffic) in old.0 {
            let decrease = traffic.saturating_sub(new.of(&topic));
            if decrease != Traffic::default() {
                *self.0.entry(topic).or_default() += decrease;
            }
        }
    }

    /// Forgets the topics that no shard reports.
    pub fn retain_reported(&mut self, shards: &[Arc<ShardStats>]) {
        if self.0.is_empty() {
            return;
        }
        let mut reported = BTreeSet::new();
        for shard in shards {
            reported.extend(shard.topics.keys());
            reported.extend(shard.sent_elsewhere.iter().map(|it| &it.topic));
        }
        self.0.retain(|topic, _| reported.contains(topic));
    }

    pub(super) fn add(&mut self, shard: &ShardStats) {
        for (topic, partitions) in &shard.topics {
            let sum = self.0.entry(Arc::clone(topic)).or_default();
            for it in partitions {
                *sum += Traffic {
                    produce_bytes: it.produce_bytes,
                    produce_records: it.produce_records,
                    fetch_bytes: it.fetch_bytes,
                    fetch_records: it.fetch_records,
                };
            }
        }
        for it in &shard.sent_elsewhere {
            let sum = self.0.entry(Arc::clone(&it.topic)).or_default();
            sum.fetch_bytes += it.sent.bytes;
            sum.fetch_records += it.sent.records;
        }
    }

    pub(super) fn of(&self, topic: &str) -> Traffic {
        self.0.get(topic).copied().unwrap_or_default()
    }
}
