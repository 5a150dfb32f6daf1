//! The page `/metrics`: the node's metrics, and those of its shards.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use corelog_protocol::ShardId;

use super::exposition::Labels;
use super::named_series::NamedSeries;
use super::shard_metrics::LabeledSnapshot;
use super::shard_sums::{self, Combine};
use super::{
    AddMetric, ClusterSnapshot, Exposition, Findings, FollowerLags, GroupLags, HistogramSnapshot,
    Labeled, MemoryStats, PortStats, RequestKind, ShardSnapshot, ShardStats, TopicTraffic,
};
use crate::metrics;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// One shard's request latencies.
pub type Times = Vec<(RequestKind, HistogramSnapshot)>;

/// The data behind one `/metrics` response.
#[derive(Debug, Default)]
pub struct Page {
    /// Since the broker was started.
    pub uptime: Duration,
    pub shards: Vec<ShardSnapshot>,
    /// Shards that did not respond.
    pub silent: Vec<ShardId>,
    /// The last reported values of every shard. Omitting a shard would lower the sums, which looks
    /// like a counter reset.
    pub request_times: Vec<Arc<Times>>,
    pub figures: Vec<Arc<ShardStats>>,
    /// `metrics.series.max`
    pub series_max: usize,
}

/// The part of a response that is not in the released [`Page`].
#[derive(Debug, Default)]
pub struct NodeStats {
    pub cluster: Option<ClusterSnapshot>,
    pub findings: Option<Findings>,
    pub ports: Option<PortStats>,
    pub memory: Option<MemoryStats>,
    pub lags: FollowerLags,
    pub group_lags: GroupLags,
    /// What was counted on replicas that have closed since.
    pub closed_traffic: TopicTraffic,
    /// If set, the page has the sums of these snapshots instead of a series for each shard.
    pub summed: Option<Vec<Arc<ShardSnapshot>>>,
}

/// Renders `/metrics`. Most metrics have a `shard` label; an unresponsive shard appears only in
/// `shard_up`.
pub fn encode_page(page: Page, node: NodeStats, revision: &'static str) -> String {
    let named = NamedSeries::new(
        &page.figures,
        node.closed_traffic,
        node.group_lags,
        page.series_max,
    );
    let uptime = page.uptime;
    let shards = Shards {
        responsive: page.shards,
        silent: page.silent,
        summed: node.summed,
        request_times: page.request_times,
    };
    let text = Exposition::text(move |page| {
        node.cluster.iter().for_each(|it| it.add_metrics(page));
        node.findings.iter().for_each(|it| it.add_metrics(page));
        node.ports.iter().for_each(|it| it.add_metrics(page));
        node.memory.iter().for_each(|it| it.add_metrics(page));
        node.lags.add_metrics(page);
        metrics! {
            to page;
            /// Always 1; which broker this is stands in the labels.
            gauge build_info by (version, revision) = [(VERSION, revision, true)];
            /// Time since the broker was started. If it begins anew by itself, the log says why.
            gauge uptime_seconds = uptime.as_secs_f64();
        }
        shards.add_metrics(page);
        named.add_metrics(page);
    });
    text + "# EOF\n"
}

#[derive(Debug)]
struct Shards {
    responsive: Vec<ShardSnapshot>,
    silent: Vec<ShardId>,
    summed: Option<Vec<Arc<ShardSnapshot>>>,
    request_times: Vec<Arc<Times>>,
}

/// Per-shard values grouped by metric, because a family's samples must be contiguous. A value of all
/// shards has no label.
type Family<V> = BTreeMap<&'static str, (&'static str, Vec<(Labels, V)>)>;

impl Shards {
    fn add_metrics(&self, page: &mut Exposition<'_>) {
        let responsive = self.responsive.iter().map(|it| (it.shard, true));
        let silent = self.silent.iter().map(|shard| (*shard, false));
        let cpu_times = self
            .responsive
            .iter()
            .map(|it| (it.shard, it.cpu_time.as_secs_f64()));
        metrics! {
            to page;
            /// 1 when the shard responded to this request.
            gauge shard_up by (shard) = responsive.chain(silent);
            /// What a shard used of its core; its rate is the share that is busy. Near 1 all the
            /// time, the shard is the limit: more cores, or more partitions for keys to spread
            /// over.
            counter shard_cpu_seconds by (shard) = cpu_times;
            /// How long requests took, from the whole request to the reply in the socket. Fetches
            /// and heartbeats may wait that long for something to tell. Slow produces: see
            /// journal_flush_seconds, then shard_cpu_seconds.
            histogram request_seconds by (protocol, request) = self.request_times();
        }

        let counters = self.family(|shard| shard.counters.clone(), |_| Some(shard_sums::add));
        for (name, (help, series)) in counters {
            page.counter(name, help, Labeled(series.into_iter()));
        }

        let gauges = |shard: &ShardSnapshot| {
            let mut shard = shard.clone();
            metrics! {
                to shard;
                /// 1 when the log directory refuses writes after an error.
                gauge log_directory_failed = shard.failure.is_some();
                /// 1 while produces are refused because the disk is full; reads go on.
                gauge disk_full = shard.short_of_room;
            }
            shard.gauges
        };
        for (name, (help, series)) in self.family(gauges, shard_sums::of_gauge) {
            page.gauge(name, help, Labeled(series.into_iter()));
        }

        let labeled = |shard: &ShardSnapshot| {
            Vec::from_iter(
                shard
                    .labeled
                    .iter()
                    .map(|it| (it.name, it.help, it.clone())),
            )
        };
        let add_labeled: Combine<LabeledSnapshot> = |sum, more| {
            for (value, count) in more.values {
                shard_sums::add(sum.values.entry(value).or_default(), count);
            }
        };
        for (name, (help, shards)) in self.family(labeled, |_| Some(add_labeled)) {
            let series = shards.into_iter().flat_map(|(shard, it)| {
                it.values.into_iter().map(move |(value, count)| {
                    (
                        [&shard[..], &[(it.label, value.to_owned())]].concat(),
                        count,
                    )
                })
            });
            page.counter(name, help, Labeled(series));
        }

        let add_histogram: Combine<HistogramSnapshot> = |sum, more| sum.add(&more);
        let histograms = self.family(|shard| shard.histograms.clone(), |_| Some(add_histogram));
        for (name, (help, series)) in histograms {
            page.histogram(name, help, Labeled(series.into_iter()));
        }
    }

    /// On a summed page, `combine` says how a metric's values become one.
    fn family<V>(
        &self,
        values: impl Fn(&ShardSnapshot) -> Vec<(&'static str, &'static str, V)>,
        combine: impl Fn(&str) -> Option<Combine<V>>,
    ) -> Family<V> {
        let shards = match &self.summed {
            Some(summed) => Vec::from_iter(summed.iter().map(Arc::as_ref)),
            None => Vec::from_iter(&self.responsive),
        };
        let mut families = Family::new();
        for shard in shards {
            for (name, help, value) in values(shard) {
                let (_, samples) = families.entry(name).or_insert((help, Vec::new()));
                match (
                    self.summed.as_ref().and_then(|_| combine(name)),
                    samples.first_mut(),
                ) {
                    (Some(combine), Some((_, sum))) => combine(sum, value),
                    (Some(_), None) => samples.push((Labels::new(), value)),
                    (None, _) => samples.push((vec![("shard", shard.shard.to_string())], value)),
                }
            }
        }
        families
    }

    /// Summed across shards to limit the number of series.
    fn request_times(&self) -> impl Iterator<Item = (&str, String, HistogramSnapshot)> {
        let mut sums = BTreeMap::<(&str, String), HistogramSnapshot>::new();
        let times = self.request_times.iter().flat_map(|shard| shard.iter());
        for (kind, times) in times {
            let sum = sums.entry((kind.protocol(), kind.name())).or_default();
            sum.add(times);
        }
        (sums.into_iter()).map(|((protocol, request), times)| (protocol, request, times))
    }
}

#[cfg(test)]
mod tests {
    use corelog_protocol::kafka::KafkaApi;

    use super::*;
    use crate::metrics::{Histogram, RequestKind, ShardMetrics};

    #[test]
    fn every_metric_of_every_shard_is_encoded_under_one_heading() {
        let first = ShardMetrics::default();
        first.produce_requests.add(3);
        first.connections.increment();
        first.bad_frames.increment("crc");
        let second = ShardMetrics::default();
        second.mesh_hops.increment();
        for (metrics, seconds) in [(&first, 1), (&second, 2)] {
            let kind = RequestKind::Kafka(KafkaApi::Fetch);
            let times = &metrics.request_times;
            times.observe(kind, Duration::from_secs(seconds));
        }
        let flushes = Histogram::default();
        flushes.observe(Duration::from_millis(2));

        let mut one = second.snapshot(ShardId::new(1));
        one.histograms.push((
            "journal_flush_seconds",
            "How long a flush took.",
            flushes.snapshot(),
        ));
        one.gauges
            .push(("memory_budget_bytes", "The bound on buffers.", 268_435_456));
        one.failure = Some("write failed".to_owned());
        one.short_of_room = true;
        one.cpu_time = Duration::from_millis(1500);
        let times = [&first, &second].map(|shard| Arc::new(shard.request_times.snapshot()));
        let page = Page {
            uptime: Duration::from_secs(90),
            request_times: times.into(),
            shards: vec![first.snapshot(ShardId::new(0)), one],
            silent: vec![ShardId::new(2)],
            ..Page::default()
        };
        let text = encode_page(page, NodeStats::default(), "debug build");

        for line in [
            "corelog_uptime_seconds 90.0",
            "corelog_shard_cpu_seconds_total{shard=\"1\"} 1.5",
            "corelog_request_seconds_count{protocol=\"kafka\",request=\"Fetch\"} 2",
            "corelog_request_seconds_sum{protocol=\"kafka\",request=\"Fetch\"} 3.0",
            "corelog_produce_requests_total{shard=\"0\"} 3",
            "corelog_produce_requests_total{shard=\"1\"} 0",
            "corelog_mesh_hops_total{shard=\"1\"} 1",
            "corelog_shard_up{shard=\"1\"} 1",
            "corelog_shard_up{shard=\"2\"} 0",
            "corelog_connections{shard=\"0\"} 1",
            "corelog_bad_frames_total{shard=\"0\",reason=\"crc\"} 1",
            "corelog_memory_budget_bytes{shard=\"1\"} 268435456",
            "corelog_log_directory_failed{shard=\"0\"} 0",
            "corelog_log_directory_failed{shard=\"1\"} 1",
            "corelog_disk_full{shard=\"0\"} 0",
            "corelog_disk_full{shard=\"1\"} 1",
            "corelog_journal_flush_seconds_bucket{le=\"0.003\",shard=\"1\"} 1",
            "corelog_journal_flush_seconds_bucket{le=\"+Inf\",shard=\"1\"} 1",
            "corelog_journal_flush_seconds_count{shard=\"1\"} 1",
        ] {
            assert!(
                text.lines().any(|found| found == line),
                "no {line} in\n{text}"
            );
        }
        let headings = |name: &str| text.matches(&format!("# HELP {name} ")).count();
        assert_eq!(headings("corelog_produce_requests"), 1);
        assert_eq!(headings("corelog_bad_frames"), 1);
        assert!(text.ends_with("# EOF\n"));
    }

    #[test]
    fn a_summed_page_adds_what_adds_up_and_takes_the_largest_of_the_rest() {
        let shards = [1_u16, 2].map(|number| {
            let (metrics, value) = (ShardMetrics::default(), u64::from(number));
            metrics.produce_requests.add(value);
            metrics.connections.set(value);
            metrics.bad_frames.increment("crc");
            metrics
                .bad_frames
                .increment(["magic", "length"][usize::from(number - 1)]);
            let flushes = Histogram::default();
            flushes.observe(Duration::from_secs(value));
            let mut snapshot = metrics.snapshot(ShardId::new(number - 1));
            snapshot.histograms = vec![("journal_flush_seconds", "", flushes.snapshot())];
            snapshot.gauges.extend([
                ("compaction_dirtiest_percent", "", 90 / value),
                ("scrub_lag_seconds", "", value),
                ("disk_total_bytes", "", 500),
                ("unlisted", "", value),
            ]);
            snapshot.short_of_room = true;
            snapshot
        });
        let node = NodeStats {
            summed: Some(shards.clone().map(Arc::new).into()),
            ..NodeStats::default()
        };
        let page = Page {
            shards: shards.into(),
            ..Page::default()
        };
        let text = encode_page(page, node, "debug build");
        for line in [
            "corelog_produce_requests_total 3",
            "corelog_connections 3",
            "corelog_bad_frames_total{reason=\"crc\"} 2",
            "corelog_bad_frames_total{reason=\"length\"} 1",
            "corelog_journal_flush_seconds_bucket{le=\"1.0\"} 1",
            "corelog_journal_flush_seconds_bucket{le=\"2.5\"} 2",
            "corelog_journal_flush_seconds_sum 3.0",
            "corelog_journal_flush_seconds_count 2",
            "corelog_compaction_dirtiest_percent 90",
            "corelog_scrub_lag_seconds 2",
            "corelog_disk_total_bytes 500",
            "corelog_disk_full 1",
            "corelog_log_directory_failed 0",
        ] {
            assert!(text.lines().any(|it| it == line), "no {line} in\n{text}");
        }
        assert_eq!(
            Vec::from_iter(text.lines().filter(|it| it.contains("shard=\"1\""))),
            [
                "corelog_shard_up{shard=\"1\"} 1",
                "corelog_shard_cpu_seconds_total{shard=\"1\"} 0.0",
                "corelog_unlisted{shard=\"1\"} 2",
            ]
        );
    }
}
