//! Snapshots as Prometheus text (OpenMetrics 1.0).

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use corelog_protocol::ShardId;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet, text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

use super::named_series::NamedSeries;
use super::shard_metrics::LabeledSnapshot;
use super::shard_sums::{self, Combine};
use super::{
    ClusterSnapshot, Findings, FollowerLags, GroupLags, HistogramSnapshot, MemoryStats, PortStats,
    RequestKind, ShardSnapshot, ShardStats,
};

pub(super) const PREFIX: &str = "corelog";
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
    /// If set, the page has the sums of these snapshots instead of a series for each shard.
    pub summed: Option<Vec<Arc<ShardSnapshot>>>,
}

/// Renders `/metrics`. Most metrics have a `shard` label; an unresponsive shard appears only in
/// `shard_up`.
pub fn encode_page(page: Page, node: NodeStats, revision: &'static str) -> String {
    let NodeStats {
        cluster,
        findings,
        ports,
        memory,
        lags,
        group_lags,
        summed,
    } = node;
    let mut registry = Registry::with_prefix(PREFIX);
    if let Some(cluster) = cluster {
        registry.register_collector(Box::new(cluster));
    }
    if let Some(findings) = findings {
        registry.register_collector(Box::new(findings));
    }
    if let Some(ports) = ports {
        registry.register_collector(Box::new(ports));
    }
    if let Some(memory) = memory {
        registry.register_collector(Box::new(memory));
    }
    registry.register_collector(Box::new(lags));
    registry.register_collector(Box::new(Process {
        uptime: page.uptime,
        revision,
    }));
    registry.register_collector(Box::new(Shards {
        responsive: page.shards,
        silent: page.silent,
        summed,
        request_times: page.request_times,
    }));
    let named = NamedSeries::new(&page.figures, group_lags, page.series_max);
    registry.register_collector(Box::new(named));
    let mut text = String::new();
    text::encode(&mut text, &registry).expect("writing to a string does not fail");
    text
}

#[derive(Debug)]
struct Process {
    uptime: Duration,
    revision: &'static str,
}

impl Collector for Process {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        encoder
            .encode_descriptor(
                "build_info",
                "Always 1; which broker this is stands in the labels.",
                None,
                MetricType::Gauge,
            )?
            .encode_family(&[("version", VERSION), ("revision", self.revision)])?
            .encode_gauge(&1u64)?;
        encoder
            .encode_descriptor(
                "uptime_seconds",
                "Time since the broker was started. If it begins anew by itself, the log says why.",
                None,
                MetricType::Gauge,
            )?
            .encode_gauge(&self.uptime.as_secs_f64())
    }
}

#[derive(Debug)]
struct Shards {
    responsive: Vec<ShardSnapshot>,
    silent: Vec<ShardId>,
    summed: Option<Vec<Arc<ShardSnapshot>>>,
    request_times: Vec<Arc<Times>>,
}

/// Per-shard values grouped by metric, because a family's samples must be contiguous. A value of all
/// shards has no shard.
type Family<V> = BTreeMap<&'static str, (&'static str, Vec<(Option<ShardId>, V)>)>;

impl Collector for Shards {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let mut up = encoder.encode_descriptor(
            "shard_up",
            "1 when the shard responded to this request.",
            None,
            MetricType::Gauge,
        )?;
        let responsive = self.responsive.iter().map(|shard| (shard.shard, 1u64));
        let silent = self.silent.iter().map(|shard| (*shard, 0u64));
        for (shard, value) in responsive.chain(silent) {
            up.encode_family(&[("shard", shard.to_string())])?
                .encode_gauge(&value)?;
        }

        let mut cpu = encoder.encode_descriptor(
            "shard_cpu_seconds",
            "What a shard used of its core; its rate is the share that is busy. Near 1 all the time, the \
             shard is the limit: more cores, or more partitions for keys to spread over.",
            None,
            MetricType::Counter,
        )?;
        for shard in &self.responsive {
            cpu.encode_family(&[("shard", shard.shard.to_string())])?
                .encode_counter::<NoLabelSet, _, u64>(&shard.cpu_time.as_secs_f64(), None)?;
        }

        let counters = self.family(|shard| shard.counters.clone(), |_| Some(shard_sums::add));
        for (name, (help, shards)) in counters {
            let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
            for (shard, value) in shards {
                encode_sample(&mut metric, &labels(shard), &|sample| {
                    sample.encode_counter::<NoLabelSet, _, u64>(&value, None)
                })?;
            }
        }

        let gauges = |shard: &ShardSnapshot| {
            let flags = [
                (
                    "log_directory_failed",
                    "1 when the log directory refuses writes after an error.",
                    u64::from(shard.failure.is_some()),
                ),
                (
                    "disk_full",
                    "1 while produces are refused because the disk is full; reads go on.",
                    u64::from(shard.short_of_room),
                ),
            ];
            [&shard.gauges[..], &flags].concat()
        };
        for (name, (help, shards)) in self.family(gauges, shard_sums::of_gauge) {
            let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for (shard, value) in shards {
                encode_sample(&mut metric, &labels(shard), &|sample| {
                    sample.encode_gauge(&value)
                })?;
            }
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
            let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
            for (shard, LabeledSnapshot { label, values, .. }) in shards {
                for (value, count) in values {
                    let mut labels = labels(shard);
                    labels.push((label, value.to_owned()));
                    encode_sample(&mut metric, &labels, &|sample| {
                        sample.encode_counter::<NoLabelSet, _, u64>(&count, None)
                    })?;
                }
            }
        }

        let add_histogram: Combine<HistogramSnapshot> = |sum, more| sum.add(&more);
        let histograms = self.family(|shard| shard.histograms.clone(), |_| Some(add_histogram));
        for (name, (help, shards)) in histograms {
            let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Histogram)?;
            for (shard, it) in shards {
                encode_sample(&mut metric, &labels(shard), &|sample| {
                    sample.encode_histogram::<NoLabelSet>(
                        it.sum_seconds,
                        it.count,
                        &it.buckets,
                        None,
                    )
                })?;
            }
        }
        self.encode_request_times(encoder)
    }
}

fn labels(shard: Option<ShardId>) -> Vec<(&'static str, String)> {
    Vec::from_iter(shard.map(|it| ("shard", it.to_string())))
}

/// An empty set of labels would be written as `{}`.
fn encode_sample(
    metric: &mut MetricEncoder<'_>,
    labels: &[(&str, String)],
    encode: &dyn Fn(&mut MetricEncoder<'_>) -> fmt::Result,
) -> fmt::Result {
    match labels {
        [] => encode(metric),
        labels => encode(&mut metric.encode_family(&labels)?),
    }
}

impl Shards {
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
                    (Some(_), None) => samples.push((None, value)),
                    (None, _) => samples.push((Some(shard.shard), value)),
                }
            }
        }
        families
    }

    /// Summed across shards to limit the number of series.
    fn encode_request_times(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let mut sums = BTreeMap::<(&str, String), HistogramSnapshot>::new();
        let times = self.request_times.iter().flat_map(|shard| shard.iter());
        for (kind, times) in times {
            let sum = sums.entry((kind.protocol(), kind.name())).or_default();
            sum.add(times);
        }
        let mut metric = encoder.encode_descriptor(
            "request_seconds",
            "How long requests took, from the whole request to the reply in the socket. Fetches and \
             heartbeats may wait that long for something to tell. Slow produces: see \
             journal_flush_seconds, then shard_cpu_seconds.",
            None,
            MetricType::Histogram,
        )?;
        for ((protocol, request), times) in &sums {
            metric
                .encode_family(&[("protocol", *protocol), ("request", request)])?
                .encode_histogram::<NoLabelSet>(
                    times.sum_seconds,
                    times.count,
                    &times.buckets,
                    None,
                )?;
        }
        Ok(())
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
