//! Per-topic, per-partition and per-group series, capped by `metrics.series.max`.

use std::collections::BTreeMap;
use std::sync::Arc;

use corelog_protocol::{Offset, PartitionIndex};

use super::stats::Lags;
use super::topic_traffic::Traffic;
use super::{Exposition, GroupLags, PartitionStats, ShardStats, TopicTraffic};
use crate::metrics;
use crate::printable::printable_label;

/// The rows of `add_metrics` by topic, and by topic and partition.
const SERIES_PER_TOPIC: usize = 5;
const SERIES_PER_PARTITION: usize = 3;

/// Topics and groups, sorted by name. One whose series do not all fit is omitted and counted.
#[derive(Debug, Default)]
pub(super) struct NamedSeries {
    topics: BTreeMap<Arc<str>, Vec<PartitionStats>>,
    traffic: TopicTraffic,
    groups: GroupLags,
    /// The topics that get per-partition series.
    by_partition: BTreeMap<Arc<str>, Vec<PartitionStats>>,
    left_out: [(&'static str, usize); 3],
}

struct SeriesBudget {
    left: usize,
    left_out: usize,
}

impl SeriesBudget {
    fn take(&mut self, series: usize) -> bool {
        let fits = series <= self.left;
        match fits {
            true => self.left -= series,
            false => self.left_out += series,
        }
        fits
    }

    /// Returns and resets the count of omitted series.
    fn take_left_out(&mut self) -> usize {
        std::mem::take(&mut self.left_out)
    }
}

impl NamedSeries {
    /// Merges the shards' stats, and adds their counters to `traffic`. The series budget goes to
    /// topics first, then groups, then partitions.
    pub(super) fn new(
        shards: &[Arc<ShardStats>],
        mut traffic: TopicTraffic,
        mut groups: GroupLags,
        series_max: usize,
    ) -> Self {
        let mut topics = BTreeMap::<Arc<str>, Vec<PartitionStats>>::new();
        for (topic, partitions) in shards.iter().flat_map(|shard| &shard.topics) {
            let known = topics.entry(Arc::clone(topic)).or_default();
            known.extend_from_slice(partitions);
        }
        for partitions in topics.values_mut() {
            partitions.sort_unstable_by_key(|it| it.partition);
        }
        for shard in shards {
            traffic.add(shard);
        }
        let local = std::mem::take(&mut groups.of_local_replicas);
        for at in shards.iter().flat_map(|it| &it.committed).chain(&local) {
            let partitions = topics.get(&*at.topic).map_or(&[][..], |found| found);
            match partitions.binary_search_by_key(&at.partition, |it| it.partition) {
                Ok(found) => groups.add_committed(at, partitions[found].high_watermark),
                Err(_) => groups.unknown += 1,
            }
        }
        let mut budget = SeriesBudget {
            left: series_max,
            left_out: 0,
        };
        let mut by_partition = topics.clone();
        topics.retain(|_, _| budget.take(SERIES_PER_TOPIC));
        let topics_left_out = budget.take_left_out();
        for groups in [&mut groups.consumer, &mut groups.share] {
            groups.retain(|_, lags| budget.take(lags.len()));
        }
        let omitted_by_shards: usize = shards.iter().map(|shard| shard.committed_left_out).sum();
        let groups_left_out = budget.take_left_out() + omitted_by_shards + groups.left_out;
        by_partition.retain(|_, partitions| budget.take(SERIES_PER_PARTITION * partitions.len()));
        Self {
            topics,
            traffic,
            groups,
            by_partition,
            left_out: [
                ("topics", topics_left_out),
                ("groups", groups_left_out),
                ("partitions", budget.take_left_out()),
            ],
        }
    }

    pub(super) fn add_metrics(&self, page: &mut Exposition<'_>) {
        let offset = |offset: Offset| offset.get().unsigned_abs();
        metrics! {
            to page;
            /// Bytes of record batches appended to a topic.
            counter topic_produce_bytes by (topic) = self.counters(|it| it.produce_bytes);
            /// Records appended to a topic.
            counter topic_produce_records by (topic) = self.counters(|it| it.produce_records);
            /// Bytes of record batches of a topic sent to readers.
            counter topic_fetch_bytes by (topic) = self.counters(|it| it.fetch_bytes);
            /// Records of a topic sent to readers. Those that compaction removed count among them.
            counter topic_fetch_records by (topic) = self.counters(|it| it.fetch_records);
            /// What a topic holds. If it grows without end: retention.ms and retention.bytes bound
            /// it.
            gauge topic_size_bytes by (topic) = self.sizes();
            /// The first offset that a partition still has.
            gauge partition_log_start_offset by (topic, partition) =
                self.each(&|it| offset(it.log_start_offset));
            /// The offset that a partition gives its next record. Its rate is that of the
            /// partition's records.
            gauge partition_log_end_offset by (topic, partition) =
                self.each(&|it| offset(it.log_end_offset));
            /// What a partition holds.
            gauge partition_size_bytes by (topic, partition) = self.each(&|it| it.size_bytes);
            /// Records that a group has not committed yet. If it grows: the group needs more
            /// members, up to one for each partition, or faster ones.
            gauge group_lag_records by (group, topic, partition) = each_lag(&self.groups.consumer);
            /// Records that a share group has not finished yet. If it grows: the group needs more
            /// members, or faster ones.
            gauge share_group_lag_records by (group, topic, partition) = each_lag(&self.groups.share);
            /// Partitions that are missing from the lag of groups, because their leaders or
            /// coordinators did not respond, or because a share group awaits its start.
            gauge group_lag_unknown_partitions = self.groups.unknown;
            /// Series of topics, groups or partitions that are missing here because there would be
            /// more than metrics.series.max.
            gauge series_left_out by (of) = self.left_out;
        }
    }

    fn counters(&self, value: fn(Traffic) -> u64) -> impl Iterator<Item = (&str, u64)> {
        let topics = self.topics.keys();
        topics.map(move |topic| (&**topic, value(self.traffic.of(topic))))
    }

    fn sizes(&self) -> impl Iterator<Item = (&str, u64)> {
        let topics = self.topics.iter();
        topics.map(|(topic, all)| (&**topic, all.iter().map(|it| it.size_bytes).sum()))
    }

    fn each(
        &self,
        value: &dyn Fn(&PartitionStats) -> u64,
    ) -> impl Iterator<Item = (&str, PartitionIndex, u64)> {
        self.by_partition
            .iter()
            .flat_map(move |(topic, partitions)| {
                (partitions.iter()).map(move |it| (&**topic, it.partition, value(it)))
            })
    }
}

fn each_lag(groups: &Lags) -> impl Iterator<Item = (String, &str, PartitionIndex, u64)> {
    groups.iter().flat_map(|(group, lags)| {
        let group = printable_label(group);
        (lags.iter())
            .map(move |(topic, partition, lag)| (group.clone(), &**topic, *partition, *lag))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::{CommittedOffset, NodeStats, Page, encode_page};

    fn partition(index: i32, end: i64) -> PartitionStats {
        PartitionStats {
            partition: PartitionIndex::new(index),
            log_start_offset: Offset::ZERO,
            high_watermark: Offset::new(end),
            log_end_offset: Offset::new(end),
            size_bytes: 10,
            produce_bytes: 100,
            produce_records: 1,
            fetch_bytes: 0,
            fetch_records: 0,
        }
    }

    fn committed(group: &str, topic: &str, index: i32, offset: i64) -> CommittedOffset {
        CommittedOffset {
            group: group.to_owned(),
            topic: topic.to_owned(),
            partition: PartitionIndex::new(index),
            offset,
        }
    }

    fn shard(topic: &str, partitions: Vec<PartitionStats>) -> ShardStats {
        ShardStats {
            topics: BTreeMap::from([(topic.into(), partitions)]),
            ..ShardStats::default()
        }
    }

    fn named_series<const N: usize>(shards: [ShardStats; N], series_max: usize) -> NamedSeries {
        NamedSeries::new(
            &shards.map(Arc::new),
            TopicTraffic::default(),
            GroupLags::default(),
            series_max,
        )
    }

    #[test]
    fn a_group_lags_behind_partitions_of_every_shard() {
        let mut first = shard("orders", vec![partition(1, 50)]);
        first.committed = vec![
            committed("audit", "orders", 0, 20),
            committed("audit", "orders", 1, 60),
            committed("audit", "orders", 2, 0),
            committed("audit", "gone", 0, 0),
            committed("other", "orders", 0, -1),
        ];
        let second = shard("orders", vec![partition(0, 30)]);
        let stats = named_series([first, second], 100);
        let lag = |index, lag| ("orders".to_owned(), PartitionIndex::new(index), lag);
        // The high watermark was sampled just before the commit, so the lag clamps to 0.
        let expected = BTreeMap::from([("audit".to_owned(), vec![lag(0, 10), lag(1, 0)])]);
        assert_eq!(stats.groups.consumer, expected);
        assert_eq!(stats.topics["orders"].len(), 2);
    }

    #[test]
    fn what_does_not_fit_is_left_out_whole_and_counted() {
        let many = (0..10).map(|index| partition(index, 5)).collect();
        let shards = |left_out| {
            let mut first = shard("many", Vec::clone(&many));
            first.committed = vec![committed("audit", "one", 0, 1)];
            first.committed_left_out = left_out;
            [first, shard("one", vec![partition(0, 5)])]
        };
        let fits = |series_max| {
            let stats = named_series(shards(0), series_max);
            let shown = [
                stats.topics.len(),
                stats.groups.consumer.len(),
                stats.by_partition.len(),
            ];
            (shown, stats.left_out.map(|(_, count)| count))
        };
        assert_eq!(fits(2 * 5 + 1 + 30 + 3), ([2, 1, 2], [0, 0, 0]));
        assert_eq!(fits(2 * 5 + 1 + 30 + 2), ([2, 1, 1], [0, 0, 3]));
        // A later topic that fits is still included.
        assert_eq!(fits(2 * 5 + 1 + 3), ([2, 1, 1], [0, 0, 30]));
        assert_eq!(fits(2 * 5), ([2, 0, 0], [0, 1, 33]));
        assert_eq!(fits(0), ([0, 0, 0], [10, 1, 33]));
        let stats = named_series(shards(7), 100);
        assert_eq!(stats.left_out[1], ("groups", 7), "the shard told of them");
    }

    #[test]
    fn group_labels_are_printable_and_distinct() {
        for (group, label) in [
            ("a\x1b\r\x07", r"a\\u{1b}\\u{d}\\u{7}"),
            ("\x1b", r"\\u{1b}"),
            (r"\u{1b}", r"\\u{5c}u{1b}"),
            ("a\nb", r"a\nb"),
            (r"größe\user", r"größe\\user"),
        ] {
            let mut stats = shard("orders", vec![partition(0, 1)]);
            stats.committed = vec![committed(group, "orders", 0, 0)];
            let page = Page {
                figures: vec![Arc::new(stats)],
                series_max: 100,
                ..Page::default()
            };
            let text = encode_page(page, NodeStats::default(), "");
            assert!(text.contains(&format!("group=\"{label}\",")), "{text}");
        }
    }
}
