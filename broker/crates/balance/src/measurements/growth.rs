//! How fast each partition's log grows, and where retention ends that.
//!
//! Rates come from the reported sizes alone, so they are known for older brokers too.
//!
//! A rate predicts a hundred times as long as it was measured, so a burst forbids no move. After 10
//! minutes of measuring, a slow partition with `retention.bytes` counts only with what it adds in
//! that time, or in a week if that is longer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use corelog_collections::InsertAll;
use corelog_config::{ByteSize, TopicConfig};
use corelog_metadata::{MetadataImage, TopicImage};
use corelog_protocol::BrokerId;
use corelog_types::TopicPartition;

use super::{Measurements, partitions_of};

/// The time constant of the rates' moving averages, in seconds.
const WINDOW: f64 = 3_600.0;
/// A rate is trusted for this many times as long as it was measured. So a minute's burst says
/// nothing of a week's retention.
const EXTRAPOLATION_MAX: f64 = 100.0;
/// A forecast disregards a rate that was measured for fewer seconds.
const FORECAST_AFTER: f64 = 60.0;
/// After this many seconds, a log that is nearly idle is not expected to reach `retention.bytes`.
/// It counts with what it adds in a [`WEEK`].
const IDLE_AFTER: f64 = 600.0;
const WEEK: f64 = 7.0 * 86_400.0;

#[derive(Clone, Copy, Default, Debug)]
pub(super) struct LogGrowth {
    /// That of the largest replica in sync.
    pub size_bytes: u64,
    /// That replica's broker, and the time of its report. Replicas differ by up to a segment, so
    /// only the sizes of one are compared.
    source: Option<(BrokerId, Duration)>,
    /// Measured over the intervals in which the log did not shrink.
    appends: Rate,
    /// The appends less the deletions.
    net: Rate,
    measured_seconds: f64,
}

/// Bytes, and the seconds in which they were counted. Both decay at the same rate.
#[derive(Clone, Copy, Default, Debug)]
struct Rate {
    bytes: f64,
    seconds: f64,
}

/// The age and the size at which a topic's segments leave the disk.
#[derive(Clone, Copy)]
struct Retention<'a> {
    config: &'a TopicConfig,
    age: Option<Duration>,
    bytes: Option<ByteSize>,
}

impl Measurements {
    pub(super) fn logs_after(
        &self,
        before: &BTreeMap<TopicPartition, LogGrowth>,
        image: &MetadataImage,
        now: Duration,
    ) -> BTreeMap<TopicPartition, LogGrowth> {
        let partitions = image.topics_by_id().flat_map(|it| partitions_of(it));
        let logs = partitions.map(|(id, state)| {
            let mut log = before.get(&id).copied().unwrap_or_default();
            let in_sync = state.in_sync_replicas.iter();
            let sizes = in_sync.filter_map(|it| Some((self.replica(*it, id)?.size_bytes, *it)));
            if let Some((source, at)) = log.source
                && let Some((size, _)) = sizes.clone().find(|(_, it)| *it == source)
            {
                log.add(
                    size as f64 - log.size_bytes as f64,
                    (now - at).as_secs_f64(),
                );
            }
            if let Some((size, source)) = sizes.max() {
                (log.size_bytes, log.source) = (size, Some((source, now)));
            }
            (id, log)
        });
        logs.collect()
    }

    /// The growth of the partitions that can reach their retention on one of their present brokers.
    /// The others fill their disks wherever they are. To count them would forbid every move, even
    /// one to an empty broker.
    pub(super) fn growth_to_plan_for(
        &self,
        image: &MetadataImage,
    ) -> BTreeMap<TopicPartition, u64> {
        let mut growing = Vec::new();
        let mut sums = BTreeMap::<_, BTreeMap<_, u128>>::new();
        for topic in image.topics_by_id() {
            let retention = Retention::local(&topic.config);
            for (id, state) in partitions_of(topic) {
                let bytes = self.logs[&id].expected_growth(retention);
                if bytes > 0 {
                    growing.push((id, state, bytes));
                    for broker in state.origin() {
                        *sums.entry(broker).or_default().entry(topic.id).or_default() +=
                            u128::from(bytes);
                    }
                }
            }
        }
        let mut fitting = BTreeSet::new();
        for (broker, mut topics) in sums {
            let free = self
                .brokers
                .get(&broker)
                .map_or(0, |it| u128::from(it.disk.free_bytes));
            // One topic that outgrows the disk does not hide the growth of the others.
            topics.retain(|_, bytes| *bytes <= free);
            if topics.values().sum::<u128>() <= free {
                fitting.extend(topics.into_keys().map(|topic| (broker, topic)));
            }
        }
        growing.retain(|(id, state, _)| {
            state
                .origin()
                .any(|it| fitting.contains(&(it, id.topic_id)))
        });
        growing
            .into_iter()
            .map(|(id, _, bytes)| (id, bytes))
            .insert_all()
    }

    /// The bytes that a plan keeps free for each replica of the partition.
    pub(super) fn growth_bytes(&self, id: TopicPartition, topic: &TopicImage) -> u64 {
        match self.growth.get(&id) {
            Some(bytes) => *bytes,
            None if self.logs.contains_key(&id) => 0,
            None => growth_of_new_log(&topic.config),
        }
    }
}

/// Without a rate, only `retention.bytes` tells how large a log will be.
pub(crate) fn growth_of_new_log(config: &TopicConfig) -> u64 {
    LogGrowth::default().expected_growth(Retention::local(config))
}

impl LogGrowth {
    pub(super) fn append_rate(&self) -> f64 {
        self.appends.per_second()
    }

    fn add(&mut self, bytes: f64, seconds: f64) {
        self.measured_seconds += seconds;
        self.net.add(bytes, seconds);
        if bytes >= 0.0 {
            self.appends.add(bytes, seconds);
        }
    }

    /// What the log will add until it reaches its retention; 0 if no end is known.
    fn expected_growth(&self, retention: Retention<'_>) -> u64 {
        let (rate, size) = (self.appends.per_second(), self.size_bytes as f64);
        let trusted = self.measured_seconds * EXTRAPOLATION_MAX;
        let by_age = retention.seconds_kept(rate).filter(|it| *it <= trusted);
        let by_size = retention
            .size_max()
            .map(|most| match self.measured_seconds < IDLE_AFTER {
                true => most,
                false => most.min(size + rate * trusted.max(WEEK)),
            });
        least(by_age.map(|it| it * rate), by_size).map_or(0, |it| (it - size) as u64)
    }

    /// The bytes a second by which the log grows, and for how many seconds that can be expected.
    /// `None` if it does not grow.
    pub(super) fn trend(&self, config: &TopicConfig) -> Option<(f64, f64)> {
        let (retention, appends) = (Retention::on_full_disk(config), self.appends.per_second());
        let by_age = retention.seconds_kept(appends).map(|it| it * appends);
        let limit = least(by_age, retention.size_max()).unwrap_or(f64::INFINITY);
        let (rate, left) = (self.net.per_second(), limit - self.size_bytes as f64);
        let trusted = match self.measured_seconds < FORECAST_AFTER {
            true => 0.0,
            false => self.measured_seconds * EXTRAPOLATION_MAX,
        };
        (rate > 0.0 && left > 0.0).then(|| (rate, trusted.min(left / rate)))
    }
}

impl Rate {
    /// The sum never falls below zero, so that a large deletion does not hide the growth after it.
    fn add(&mut self, bytes: f64, seconds: f64) {
        let decay = 1.0 / (1.0 + seconds / WINDOW);
        self.bytes = (self.bytes * decay + bytes).max(0.0);
        self.seconds = self.seconds * decay + seconds;
    }

    /// Two reports may be only a moment apart, so at least a second counts.
    fn per_second(self) -> f64 {
        self.bytes / self.seconds.max(1.0)
    }
}

impl<'a> Retention<'a> {
    fn local(config: &'a TopicConfig) -> Self {
        let (age, bytes) = match config.tiering().filter(|it| it.uploads) {
            Some(it) => (it.local_retention.age, it.local_retention.bytes),
            None if config.cleanup_policy.delete => (config.retention_ms, config.retention_bytes),
            None => (None, None),
        };
        Self { config, age, bytes }
    }

    /// A disk that fills drops a tiered topic's segments as soon as they are uploaded.
    fn on_full_disk(config: &'a TopicConfig) -> Self {
        match config.tiering().filter(|it| it.uploads) {
            Some(it) => Self {
                config,
                age: it.copy_lag.age,
                bytes: it.copy_lag.bytes,
            },
            None => Self::local(config),
        }
    }

    /// Retention deletes whole segments, so a log exceeds it by up to one, and by the batch that makes
    /// that segment deletable.
    fn size_max(self) -> Option<f64> {
        let segment = self.config.segment_bytes.get() as f64;
        let batch = segment.min(self.config.max_message_bytes.get() as f64);
        Some(self.bytes?.get() as f64 + segment + batch)
    }

    /// For how long a segment's first record stays, at `rate` bytes a second.
    fn seconds_kept(self, rate: f64) -> Option<f64> {
        let until_full = self.config.segment_bytes.get() as f64 / rate;
        Some(self.age?.as_secs_f64() + until_full.min(self.config.segment_ms.as_secs_f64()))
    }
}

fn least(one: Option<f64>, other: Option<f64>) -> Option<f64> {
    one.into_iter().chain(other).reduce(f64::min)
}
