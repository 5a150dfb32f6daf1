//! DescribeShard: the metrics of the shard that serves the connection.

use corelog_listener::Access;
use corelog_protocol::native::messages::{
    DescribeShardRequest, DescribeShardResponse, HistogramBucket, Metric, MetricHistogram,
};
use corelog_security::Operation;
use corelog_telemetry::metrics::HistogramSnapshot;
use corelog_types::ApiError;

pub(super) fn handle(
    access: &Access,
    _: DescribeShardRequest,
) -> Result<DescribeShardResponse, ApiError> {
    access.check_cluster(Operation::Describe)?;
    let snapshot = access.router().snapshot();
    let metric = |(name, _help, value)| Metric::new(name, value);
    let histograms = snapshot.histograms.iter();
    let mut response = DescribeShardResponse::default();
    response.cpu_time_us = microseconds(snapshot.cpu_time.as_secs_f64());
    response.disk_full = snapshot.short_of_room;
    response.failure = snapshot.failure;
    response.counters = snapshot.counters.into_iter().map(metric).collect();
    response.gauges = snapshot.gauges.into_iter().map(metric).collect();
    response.histograms = histograms
        .map(|(name, _, it)| histogram(name, it))
        .collect();
    Ok(response)
}

fn histogram(name: &str, snapshot: &HistogramSnapshot) -> MetricHistogram {
    let bucket = |&(bound, count)| HistogramBucket::new(microseconds(bound), count);
    let mut histogram = MetricHistogram::default();
    histogram.name = name.to_owned();
    histogram.sum_us = microseconds(snapshot.sum_seconds);
    histogram.buckets = snapshot.buckets.iter().map(bucket).collect();
    histogram
}

/// Infinity becomes `u64::MAX`.
fn microseconds(seconds: f64) -> u64 {
    (seconds * 1e6).round() as u64
}
