//! The load of shards, from the differences of their counters between two samples.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use corelog_client::{AdminError, BrokerId, ShardDescription, ShardId};
use corelog_collections::InsertAll;
use serde::Serialize;

use crate::console::error::ApiError;
use crate::console::history::Figure;

/// A resource that is in use for this share of the time limits its shard.
const SATURATED: f64 = 0.85;

pub type Shards = BTreeMap<(BrokerId, ShardId), Result<Shard, ApiError>>;

/// Rates are per second.
#[derive(Serialize)]
pub struct Shard {
    /// The share of the time on the CPU.
    busy: Option<f64>,
    /// The share of the time in which the journal was being flushed.
    flush_busy: Option<f64>,
    limit: Option<&'static str>,
    in_bytes: Option<f64>,
    out_bytes: Option<f64>,
    /// Produces and fetches.
    requests: Option<f64>,
    disk_write_bytes: Option<f64>,
    flush_p50_ms: Option<f64>,
    flush_p99_ms: Option<f64>,
    memory_bytes: Option<u64>,
    memory_budget_bytes: Option<u64>,
    journal_files: Option<u64>,
    partitions: Option<u64>,
    connections: Option<u64>,
    pub failure: Option<String>,
    pub(crate) disk_full: bool,
    #[serde(skip)]
    description: ShardDescription,
}

/// Fails if the user lacks the right, which holds for all shards alike.
pub(super) fn of(
    described: BTreeMap<(BrokerId, ShardId), Result<ShardDescription, AdminError>>,
    previous: Option<&Shards>,
    seconds: f64,
) -> Result<Shards, ApiError> {
    let shards = described.into_iter().map(|(id, described)| {
        let before = previous.and_then(|it| Some(&it.get(&id)?.as_ref().ok()?.description));
        match described.map_err(ApiError::from) {
            Err(error) if error.status == StatusCode::FORBIDDEN => Err(error),
            described => Ok((id, described.map(|it| Shard::new(it, before, seconds)))),
        }
    });
    Ok(shards
        .collect::<Result<Vec<_>, _>>()?
        .into_iter()
        .insert_all())
}

impl Shard {
    pub fn new(now: ShardDescription, before: Option<&ShardDescription>, seconds: f64) -> Self {
        // A restart resets the counters.
        let before = before.filter(|it| it.cpu_time_us <= now.cpu_time_us);
        let rate = |names: &[&str]| {
            let increases = names
                .iter()
                .map(|name| now.counter(name)?.checked_sub(before?.counter(name)?));
            Some(increases.sum::<Option<u64>>()? as f64 / seconds)
        };
        let share = |micros_per_second: f64| (micros_per_second / 1e6).min(1.0);
        let busy = before.map(|it| share((now.cpu_time_us - it.cpu_time_us) as f64 / seconds));
        let flush_busy = rate(&["journal_flush_microseconds"]).map(share);
        let flushes = before
            .and_then(|it| flushes_between(it, &now))
            .unwrap_or_default();
        Self {
            busy,
            flush_busy,
            limit: [("cpu", busy), ("disk", flush_busy)]
                .into_iter()
                .find_map(|(name, share)| (share? >= SATURATED).then_some(name)),
            in_bytes: rate(&["produce_bytes"]),
            out_bytes: rate(&["fetch_bytes"]),
            requests: rate(&["produce_requests", "fetch_requests"]),
            disk_write_bytes: rate(&[
                "journal_bytes",
                "bypass_bytes",
                "segment_bytes_written",
                "compaction_written_bytes",
            ]),
            flush_p50_ms: quantile_ms(&flushes, 0.5),
            flush_p99_ms: quantile_ms(&flushes, 0.99),
            memory_bytes: now.gauge("memory_bytes"),
            memory_budget_bytes: now.gauge("memory_budget_bytes"),
            journal_files: now.gauge("journal_files_in_use"),
            partitions: now.gauge("partitions"),
            connections: now.gauge("connections"),
            failure: now.failure.clone(),
            disk_full: now.disk_full,
            description: now,
        }
    }

    pub(super) fn figures(&self) -> Vec<(Figure, Option<f64>)> {
        vec![
            (Figure::Busy, self.busy),
            (Figure::InBytes, self.in_bytes),
            (Figure::OutBytes, self.out_bytes),
            (Figure::Requests, self.requests),
            (Figure::FlushP50Ms, self.flush_p50_ms),
            (Figure::FlushP99Ms, self.flush_p99_ms),
            (Figure::MemoryBytes, self.memory_bytes.map(|it| it as f64)),
            (Figure::DiskWriteBytes, self.disk_write_bytes),
        ]
    }
}

/// Each bucket's upper bound in microseconds, and its count.
fn flushes_between(before: &ShardDescription, now: &ShardDescription) -> Option<Vec<(u64, u64)>> {
    let [before, now] = [before, now].map(|it| it.histogram("journal_flush_seconds"));
    let buckets = before?.buckets.iter().zip(&now?.buckets);
    buckets
        .map(|(before, now)| Some((now.upper_bound_us, now.count.checked_sub(before.count)?)))
        .collect()
}

/// Interpolates within a bucket, like Prometheus's `histogram_quantile`.
fn quantile_ms(buckets: &[(u64, u64)], quantile: f64) -> Option<f64> {
    let mut rank = quantile * buckets.iter().map(|it| it.1 as f64).sum::<f64>();
    let mut lower = 0.0;
    for &(bound, count) in buckets {
        let upper = match bound {
            u64::MAX => lower,
            micros => micros as f64 / 1e3,
        };
        if count > 0 && rank <= count as f64 {
            return Some(lower + (upper - lower) * rank / count as f64);
        }
        rank -= count as f64;
        lower = upper;
    }
    None
}

#[cfg(test)]
mod tests {
    use corelog_client::Metric;

    use super::*;

    #[test]
    fn quantiles_are_interpolated_and_end_at_the_last_bound() {
        let buckets = [(1000, 0), (3000, 8), (u64::MAX, 2)];
        assert_eq!(quantile_ms(&buckets, 0.4), Some(2.0));
        assert_eq!(quantile_ms(&buckets, 0.99), Some(3.0));
        assert_eq!(quantile_ms(&[(1000, 0)], 0.5), None);
    }

    #[test]
    fn rates_are_differences_and_unknown_across_a_restart() {
        let described = |cpu_time_us, bytes| {
            let mut shard = ShardDescription::default();
            shard.cpu_time_us = cpu_time_us;
            shard.counters = vec![Metric::new("produce_bytes", bytes)];
            shard
        };
        let before = described(200_000, 100);
        let shard = Shard::new(described(2_000_000, 700), Some(&before), 2.0);
        assert_eq!((shard.busy, shard.in_bytes), (Some(0.9), Some(300.0)));
        assert_eq!((shard.limit, shard.out_bytes), (Some("cpu"), None));
        let restarted = Shard::new(described(5, 700), Some(&before), 2.0);
        assert_eq!((restarted.busy, restarted.in_bytes), (None, None));
    }
}
