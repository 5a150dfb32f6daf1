//! The cluster's traffic during a few seconds, for `corelog top` and the console: the sum of what
//! every shard has measured.

mod summary;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use corelog_client::{
    Admin, AdminError, BrokerId, ClientTraffic, ErrorCode, RequestError, ShardId, ShardTraffic,
    TopicTraffic,
};
use corelog_collections::DynSort;
use corelog_telemetry::clients::{ClientTable, Usage};
use futures_util::future::{BoxFuture, FutureExt};
use serde::Serialize;

pub use summary::{Statement, millis, percent, throughput};

/// How much longer than the measurement a shard may take.
const GRACE: Duration = Duration::from_secs(3);

type Shards = BTreeMap<(BrokerId, ShardId), ShardTraffic>;

/// Bytes, records and requests are per second.
#[derive(Serialize)]
pub struct Traffic {
    pub duration_ms: u64,
    /// What stands out, as sentences.
    pub summary: Vec<Statement>,
    /// Those whose produces wait longest come first.
    pub brokers: Vec<Broker>,
    /// The busiest come first. The last may be the sum of the others.
    pub clients: Vec<Client>,
    pub topics: Vec<Topic>,
    /// The brokers and shards that the figures lack, with the cause.
    pub unmeasured: Vec<String>,
}

#[derive(Default, Serialize)]
pub struct Broker {
    pub broker: i32,
    /// The share of the time that its busiest shard was on the CPU.
    pub cpu: f64,
    /// How long a request waits for its slowest shard to run.
    pub delay_ms: f64,
    /// A request counts once for each partition.
    pub produces: f64,
    /// The mean. `None` if no fsync has completed.
    pub fsync_ms: Option<f64>,
    pub wait_ms: Waits,
}

/// The mean wait of a produce to a broker's partitions, in milliseconds.
#[derive(Default, Serialize)]
pub struct Waits {
    /// Without `quota`, which delays only the throttled clients.
    pub total: f64,
    pub shard: f64,
    pub memory: f64,
    pub disk: f64,
    /// By the follower's broker.
    pub followers: BTreeMap<i32, f64>,
    pub quota: f64,
    pub other: f64,
}

/// A name is `None` in a sum over clients in which it may differ.
#[derive(Serialize)]
pub struct Client {
    pub user: Option<String>,
    pub client_id: Option<String>,
    pub address: Option<String>,
    pub library: Option<String>,
    pub produce_bytes: f64,
    pub fetch_bytes: f64,
    pub requests: f64,
    pub mean_batch_bytes: Option<u64>,
    pub errors: f64,
    /// Within the measurement, summed over its connections.
    pub throttled_ms: u64,
}

#[derive(Default, Serialize)]
pub struct Topic {
    /// `None` in the sum of the topics that are not listed.
    pub topic: Option<String>,
    pub partitions: u32,
    pub produce_bytes: f64,
    pub produce_records: f64,
    pub fetch_bytes: f64,
    pub busiest_partition: Option<BusiestPartition>,
}

/// The partition of a topic to which the most bytes are produced, and its leader.
#[derive(Clone, Copy, Serialize)]
pub struct BusiestPartition {
    pub partition: i32,
    pub broker: i32,
    pub shard: u16,
    pub produce_bytes: f64,
}

impl Traffic {
    /// Lists at most `limit` clients and topics by name.
    ///
    /// # Errors
    /// No shard has measured.
    pub fn measure(
        admin: &Admin,
        duration: Duration,
        limit: usize,
    ) -> BoxFuture<'static, Result<Self, AdminError>> {
        let admin = admin.with_timeouts(duration + GRACE, duration + GRACE);
        async move {
            let (mut shards, mut errors) = (Shards::new(), Vec::new());
            let (status, measured) =
                tokio::join!(admin.cluster_status(), admin.describe_traffic(duration));
            for (id, measured) in measured? {
                match measured {
                    Ok(traffic) => drop(shards.insert(id, traffic)),
                    Err(error) => errors.push((id, error)),
                }
            }
            if shards.is_empty() && !errors.is_empty() {
                return Err(errors.swap_remove(0).1);
            }
            let mut traffic = Self::of(&shards, duration, limit);
            let fenced = status
                .iter()
                .flat_map(|it| &it.brokers)
                .filter(|it| it.fenced);
            let fenced = fenced
                .map(|it| format!("broker {} is fenced: see `corelog cluster describe`", it.id));
            traffic.unmeasured.extend(fenced);
            errors.dedup_by_key(|((broker, _), error)| (*broker, is_too_old(error)));
            for ((broker, shard), error) in errors {
                traffic.unmeasured.push(match is_too_old(&error) {
                    true => format!("broker {broker} runs a version that measures nothing"),
                    false => format!("shard {shard} of broker {broker} has not measured: {error}"),
                });
            }
            Ok(traffic)
        }
        .boxed()
    }

    fn of(shards: &Shards, duration: Duration, limit: usize) -> Self {
        let mut traffic = Self {
            duration_ms: duration.as_millis() as u64,
            summary: Vec::new(),
            brokers: brokers(shards),
            clients: clients(shards, duration, limit),
            topics: topics(shards),
            unmeasured: Vec::new(),
        };
        traffic.summary = summary::of(&traffic, shards);
        if traffic.topics.len() > limit {
            let mut others = Topic::default();
            for it in traffic.topics.drain(limit..) {
                others.produce_bytes += it.produce_bytes;
                others.produce_records += it.produce_records;
                others.fetch_bytes += it.fetch_bytes;
            }
            traffic.topics.push(others);
        }
        traffic
    }
}

fn is_too_old(error: &AdminError) -> bool {
    matches!(
        error,
        AdminError::Request(RequestError::Broker {
            code: ErrorCode::UnsupportedVersion,
            ..
        })
    )
}

fn per_second(count: u64, shard: &ShardTraffic) -> f64 {
    count as f64 * 1e6 / shard.duration_us.max(1) as f64
}

fn cpu_share(shard: &ShardTraffic) -> f64 {
    (per_second(shard.cpu_time_us, shard) / 1e6).min(1.0)
}

fn brokers(shards: &Shards) -> Vec<Broker> {
    let mut by_id = BTreeMap::<_, Vec<_>>::new();
    for ((broker, _), shard) in shards {
        by_id.entry(broker.get()).or_default().push(shard);
    }
    let mut brokers = Vec::from_iter(by_id.iter().map(|(id, shards)| Broker::of(*id, shards)));
    brokers.dyn_sort_by_key(|it| Reverse((it.wait_ms.total * 1e3) as u64));
    brokers
}

impl Broker {
    fn of(broker: i32, shards: &[&ShardTraffic]) -> Self {
        let sum = |count: fn(&ShardTraffic) -> u64| shards.iter().map(|it| count(it)).sum::<u64>();
        // A produce that has waited throughout began before the measurement.
        let (produces, fsyncs) = (sum(|it| it.produces).max(1), sum(|it| it.fsyncs));
        let mut wait_ms = Waits::default();
        for wait in shards.iter().flat_map(|it| &it.waits) {
            let mean = wait.time_us as f64 / 1e3 / produces as f64;
            if wait.cause != "quota" {
                wait_ms.total += mean;
            }
            *match (wait.cause.as_str(), wait.follower) {
                (_, Some(follower)) => wait_ms.followers.entry(follower.get()).or_default(),
                ("shard", _) => &mut wait_ms.shard,
                ("memory", _) => &mut wait_ms.memory,
                ("disk", _) => &mut wait_ms.disk,
                ("quota", _) => &mut wait_ms.quota,
                _ => &mut wait_ms.other,
            } += mean;
        }
        Self {
            broker,
            cpu: shards.iter().map(|it| cpu_share(it)).fold(0.0, f64::max),
            delay_ms: shards.iter().map(|it| it.delay_us).max().unwrap_or(0) as f64 / 1e3,
            produces: shards.iter().map(|it| per_second(it.produces, it)).sum(),
            fsync_ms: (fsyncs > 0).then(|| sum(|it| it.fsync_time_us) as f64 / 1e3 / fsyncs as f64),
            wait_ms,
        }
    }
}

fn clients(shards: &Shards, duration: Duration, limit: usize) -> Vec<Client> {
    // In thousandths, so that scaling a small count loses nothing.
    const UNIT: f64 = 1e3;
    let seconds = duration.as_secs_f64();
    let mut table = ClientTable::new(shards.values().map(|it| it.clients.len()).sum());
    for shard in shards.values() {
        for client in &shard.clients {
            let usage = Usage::of(client, |it| (per_second(it, shard) * UNIT) as u64);
            table.add(client.clone(), usage);
        }
    }
    let client = |it: ClientTraffic| Client {
        user: it.user,
        client_id: it.client_id,
        address: it.address,
        library: it.software,
        produce_bytes: it.produce_bytes as f64 / UNIT,
        fetch_bytes: it.fetch_bytes as f64 / UNIT,
        requests: it.requests as f64 / UNIT,
        mean_batch_bytes: it.produce_bytes.checked_div(it.produce_batches),
        errors: it.errors as f64 / UNIT,
        throttled_ms: (it.throttled_us as f64 / UNIT * seconds / 1e3).round() as u64,
    };
    table.into_busiest(limit).into_iter().map(client).collect()
}

fn topics(shards: &Shards) -> Vec<Topic> {
    let mut by_name = BTreeMap::<_, Topic>::new();
    for (&id, shard) in shards {
        for it in &shard.topics {
            by_name.entry(&it.topic).or_default().add(it, id, shard);
        }
    }
    let mut topics = Vec::from_iter(by_name.into_values());
    let bytes = |it: &Topic| (it.produce_bytes + it.fetch_bytes) as u64;
    topics.dyn_sort_by_key(|it| (it.topic.is_none(), Reverse(bytes(it))));
    topics
}

impl Topic {
    fn add(&mut self, part: &TopicTraffic, id: (BrokerId, ShardId), shard: &ShardTraffic) {
        self.topic.clone_from(&part.topic);
        self.partitions = self.partitions.max(part.partitions);
        self.produce_bytes += per_second(part.produce_bytes, shard);
        self.produce_records += per_second(part.produce_records, shard);
        self.fetch_bytes += per_second(part.fetch_bytes, shard);
        let produce_bytes = per_second(part.busiest_produce_bytes, shard);
        if let Some(partition) = part.busiest_partition
            && (self.busiest_partition).is_none_or(|it| it.produce_bytes < produce_bytes)
        {
            self.busiest_partition = Some(BusiestPartition {
                partition: partition.get(),
                broker: id.0.get(),
                shard: id.1.get(),
                produce_bytes,
            });
        }
    }
}
