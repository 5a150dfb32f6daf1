//! Plans the loads that the load test's short report measures. Each runs at full speed, and then at
//! half of the rate it reached.

use std::time::Duration;

use corelog_protocol::Durability;
use corelog_testbed::quantity::ByteSize;

use super::workload::{Kind, Workload};
use super::{LARGE_BATCH, Part, Plan, Slice, Times};
use crate::args::Args;

/// For brokers that do not tell their shards, too.
const LEAST_PARTITIONS: usize = 16;
const KEYED_PARTITIONS: usize = 100;
/// What a topic may have by default.
const MOST_PARTITIONS: usize = 10_000;
/// A producer connects to every shard. This stays well below the default of `max.connections`.
const MOST_CONNECTIONS: usize = 8192;
/// The defaults of Kafka's Java client.
const KEYED_BATCH: ByteSize = ByteSize(16 << 10);
const LINGER_MS: u32 = 5;

pub(super) fn workloads(args: &Args, base: &Plan) -> Vec<Workload> {
    let durabilities = match args.durability {
        Some(durability) => vec![durability],
        None => vec![Durability::Sync, Durability::Written],
    };
    // For each durability and load. The rest of the time goes to the bare loop and the topics.
    let time = Duration::from_secs(args.duration_s()) / 2 / durabilities.len() as u32;
    let (full_speed, half_speed) = (time / 2, time / 3);
    // Each step of a sweep has a new broker, whose journals and buffers have yet to grow.
    let (warm_up, bare_loop) = match base.is_core_sweep {
        true => (time / 5, full_speed),
        false => (time / 30, time / 5),
    };
    let threads = base.cores.client_threads();
    let producers = threads.min((MOST_CONNECTIONS / base.shards.of_largest_broker.max(1)).max(1));
    let workload = |name: &str, partitions, batch_size, has_keys| {
        let part = |&durability| Part {
            durability,
            batch_size,
            slices: 1,
            slice: Slice {
                time: Some(full_speed),
                records: u64::MAX,
            },
            warm_up,
            against_one: None,
            includes_flush: true,
        };
        let plan = Plan {
            name: Some(name.to_owned()),
            partitions,
            has_keys,
            producers: args.producers.map_or(producers, usize::from),
            consumers: args.consumers.map_or(threads, usize::from),
            linger_ms: args.linger_ms.or(Some(LINGER_MS)),
            parts: durabilities.iter().map(part).collect(),
            times: Times {
                ceiling: bare_loop,
                tail: Duration::ZERO,
                latency: warm_up + half_speed,
                warm_up,
            },
            ..base.clone()
        };
        Workload {
            name: name.to_owned(),
            kind: Kind::Steady,
            plan,
        }
    };
    // Otherwise some shards would lead twice as many partitions as others.
    let even = |least: usize| {
        least
            .next_multiple_of(base.shards.total.max(1))
            .min(MOST_PARTITIONS) as i32
    };
    let partitions = even(LEAST_PARTITIONS.max(threads));
    let large = args.batch_size.unwrap_or(LARGE_BATCH);
    let mut workloads = vec![workload("large batches", partitions, large, false)];
    // NATS and Redis have no keys.
    if base
        .brokers
        .as_ref()
        .is_none_or(|it| it.plain_streams().is_none())
    {
        let partitions = args.partitions.unwrap_or(even(KEYED_PARTITIONS));
        workloads.push(workload("keyed batches", partitions, KEYED_BATCH, true));
    }
    workloads
}
