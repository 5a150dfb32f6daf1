//! DescribeTraffic: measures the shard that serves the connection, for `corelog top`.
//!
//! The traffic is the difference of counters. The waits of produces are sampled: the shard counts
//! its waiting produces every few milliseconds, and their mean number times the duration is the time
//! that they have waited (Little's law). So a produce that never ends shows too.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use corelog_collections::DynSort;
use corelog_listener::Access;
use corelog_protocol::native::messages::{
    DescribeTrafficRequest, DescribeTrafficResponse, ProduceWait, TopicTraffic,
};
use corelog_protocol::{ErrorCode, PartitionIndex};
use corelog_replica::partition::WaitCause;
use corelog_runtime::{Instant, now, random_u64, sleep_until};
use corelog_security::{Operation, ResourceType};
use corelog_shard::Router;
use corelog_telemetry::clients::MEASUREMENTS_MAX;
use corelog_telemetry::metrics::{ShardSnapshot, ShardStats};
use corelog_types::ApiError;

const DURATION_MAX: Duration = Duration::from_secs(5);
/// The mean time between two samples.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(5);
/// On a shard with many partitions, the interval is this many times the duration of a sample.
const INTERVAL_PER_SAMPLE: u32 = 100;
/// The shard notices two completions for a commit: of the write, and of the fsync.
const COMPLETIONS_PER_COMMIT: f64 = 2.0;
/// The topics that a response names.
const TOPICS_MAX: usize = 256;

pub(super) async fn handle(
    access: &Access,
    request: DescribeTrafficRequest,
) -> Result<DescribeTrafficResponse, ApiError> {
    access.check_cluster(Operation::Describe)?;
    let (router, duration) = (
        access.router(),
        Duration::from_millis(request.duration_ms.into()),
    );
    if duration > DURATION_MAX {
        let message = format!("a measurement may last {DURATION_MAX:?}, not {duration:?}");
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    let partitions_before = router.partition_stats().await;
    let clients = router.clients().measure().ok_or_else(|| {
        let message = format!("the shard already runs {MEASUREMENTS_MAX} measurements: try again");
        ApiError::new(ErrorCode::RequestTimedOut, message)
    })?;
    let (began, before) = (now(), router.snapshot());
    let samples = Samples::take(router, began + duration).await;
    let (elapsed, after) = (began.elapsed(), router.snapshot());
    let increase = |name| counter(&after, name).saturating_sub(counter(&before, name));

    let mut response = DescribeTrafficResponse::default();
    response.clients = clients.finish();
    response.duration_us = elapsed.as_micros() as u64;
    response.cpu_time_us = after.cpu_time.saturating_sub(before.cpu_time).as_micros() as u64;
    response.delay_us = (samples.mean_delay_seconds(elapsed) * 1e6) as u64;
    response.produces = increase("produce_requests");
    response.fsyncs = increase("journal_flushes");
    response.fsync_time_us = increase("journal_flush_microseconds");
    response.waits = samples.into_waits(elapsed, response.produces);
    response.topics = topics(access, &partitions_before, &router.partition_stats().await);
    Ok(response)
}

fn counter(snapshot: &ShardSnapshot, name: &str) -> u64 {
    let mut counters = snapshot.counters.iter();
    counters.find(|it| it.0 == name).map_or(0, |it| it.2)
}

#[derive(Default)]
struct Samples {
    count: u32,
    /// The waiting produces, summed over the samples.
    waiting: BTreeMap<WaitCause, f64>,
    /// How long something that arrives waits for the shard, integrated over the time. In seconds squared.
    delay: f64,
}

impl Samples {
    async fn take(router: &Router, end: Instant) -> Self {
        let (mut samples, mut interval) = (Self::default(), SAMPLE_INTERVAL);
        // Any one sample may have been preempted.
        let mut last_took = Duration::ZERO;
        while now() < end {
            // Random, so that the samples do not keep step with a producer's rate.
            let factor = 0.5 + (random_u64() % 1000) as f64 / 1000.0;
            let pause = interval.mul_f64(factor).min(end - now());
            let due = now() + pause;
            sleep_until(due).await;
            // What arrives while the shard is late waits for half of that time.
            let late = due.elapsed().as_secs_f64();
            samples.delay += late * (pause.as_secs_f64() + late / 2.0);
            let mut count = |cause, produces| {
                if produces > 0.0 {
                    *samples.waiting.entry(cause).or_default() += produces;
                }
            };
            let took = router.count_produce_waits(&mut count).await;
            samples.count += 1;
            interval = SAMPLE_INTERVAL.max(took.min(last_took) * INTERVAL_PER_SAMPLE);
            last_took = took;
        }
        samples
    }

    fn mean_delay_seconds(&self, elapsed: Duration) -> f64 {
        self.delay / elapsed.as_secs_f64().max(f64::MIN_POSITIVE)
    }

    fn into_waits(self, elapsed: Duration, produces: u64) -> Vec<ProduceWait> {
        let late = self.mean_delay_seconds(elapsed) * produces as f64;
        let (mut seconds, samples) = (self.waiting, f64::from(self.count.max(1)));
        (seconds.values_mut()).for_each(|it| *it *= elapsed.as_secs_f64() / samples);
        // A busy shard must not look like a slow disk.
        let disk = seconds.entry(WaitCause::Disk).or_default();
        let noticed_late = disk.min(COMPLETIONS_PER_COMMIT * late);
        *disk -= noticed_late;
        *seconds.entry(WaitCause::Shard).or_default() += late + noticed_late;
        let waits = seconds.into_iter().filter(|(_, seconds)| *seconds > 0.0);
        let waits = waits.map(|(cause, seconds)| {
            let (cause, follower) = match cause {
                WaitCause::Shard => ("shard", None),
                WaitCause::Memory => ("memory", None),
                WaitCause::Disk => ("disk", None),
                WaitCause::Follower(broker) => ("follower", Some(broker)),
                WaitCause::Quota => ("quota", None),
                WaitCause::Other => ("other", None),
            };
            let mut wait = ProduceWait::default();
            (wait.cause, wait.follower) = (cause.to_owned(), follower);
            wait.time_us = (seconds * 1e6) as u64;
            wait
        });
        waits.collect()
    }
}

/// Produced bytes, produced records and fetched bytes.
type Counters = [u64; 3];

fn by_partition(stats: &ShardStats) -> BTreeMap<(&Arc<str>, PartitionIndex), Counters> {
    let mut counters = BTreeMap::new();
    for (topic, partitions) in &stats.topics {
        for it in partitions {
            let values = [it.produce_bytes, it.produce_records, it.fetch_bytes];
            counters.insert((topic, it.partition), values);
        }
    }
    for it in &stats.sent_elsewhere {
        counters.entry((&it.topic, it.partition)).or_default()[2] += it.sent.bytes;
    }
    counters
}

fn topics(access: &Access, before: &ShardStats, after: &ShardStats) -> Vec<TopicTraffic> {
    let (before, mut by_name) = (by_partition(before), BTreeMap::new());
    for ((name, partition), after) in by_partition(after) {
        let before = before.get(&(name, partition)).copied().unwrap_or_default();
        // The counters of a partition that was opened again begin at 0.
        let increase = [0, 1, 2].map(|at| after[at].checked_sub(before[at]).unwrap_or(after[at]));
        if increase != Counters::default() {
            let topic: &mut TopicTraffic = by_name.entry(name).or_default();
            add(topic, increase);
            if increase[0] > topic.busiest_produce_bytes {
                (topic.busiest_partition, topic.busiest_produce_bytes) =
                    (Some(partition), increase[0]);
            }
        }
    }
    let mut by_name = Vec::from_iter(by_name);
    by_name.dyn_sort_by_key(|(_, it)| Reverse(it.produce_bytes + it.fetch_bytes));
    let (image, mut topics, mut others) = (access.router().image(), Vec::new(), None);
    for (name, mut it) in by_name {
        if topics.len() < TOPICS_MAX && access.may(Operation::Describe, ResourceType::Topic, name) {
            it.topic = Some(name.to_string());
            it.partitions = image.topic(name).map_or(0, |it| it.partitions.len() as u32);
            topics.push(it);
        } else {
            let increase = [it.produce_bytes, it.produce_records, it.fetch_bytes];
            add(others.get_or_insert_default(), increase);
        }
    }
    topics.extend(others);
    topics
}

fn add(topic: &mut TopicTraffic, [produce_bytes, produce_records, fetch_bytes]: Counters) {
    topic.produce_bytes += produce_bytes;
    topic.produce_records += produce_records;
    topic.fetch_bytes += fetch_bytes;
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of a second with 1,000 produces, of which `waiting` waited for the disk in each sample.
    fn waits(waiting: f64, late_us: u64) -> Vec<(String, u64)> {
        let samples = Samples {
            count: 128,
            waiting: BTreeMap::from([(WaitCause::Disk, 128.0 * waiting)]),
            delay: Duration::from_micros(late_us).as_secs_f64(),
        };
        let waits = samples.into_waits(Duration::from_secs(1), 1000).into_iter();
        waits
            .map(|it| (it.cause, (it.time_us + 500) / 1000))
            .collect()
    }

    #[test]
    fn a_commit_that_a_busy_shard_notices_late_has_not_waited_for_the_disk() {
        let wait = |cause: &str, mean_us| (cause.to_owned(), mean_us);
        assert_eq!(waits(20.0, 100), [wait("shard", 300), wait("disk", 19_800)]);
        assert_eq!(waits(3.0, 2000), [wait("shard", 5000)]);
    }
}
