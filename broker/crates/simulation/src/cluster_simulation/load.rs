//! The load under which progress is checked, and the memory that a broker may use for it.

use super::plan::Plan;
use super::random::{draw, pick};
use corelog_config::BrokerConfig;

/// An upper bound for the bytes of a batch beside the value of its one record.
pub(super) const BATCH_OVERHEAD: usize = 200;

/// Of the consumers, including those that a broker has not yet found closed.
const CONSUMER_CONNECTIONS: usize = 8;

/// What `broker/docs/memory.md` allows beside `shard.memory.bytes`.
const JOURNAL_BYTES_PER_SHARD: usize = 8 << 20;
const BYTES_PER_PARTITION: usize = 32 << 10;
const BYTES_PER_CONNECTION: usize = 16 << 10;

#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    pub(super) partitions: usize,
    /// Producers, each with its own connection to every broker.
    pub(super) connections: usize,
    /// Further connections, all to one broker, that send one Metadata request in each round.
    pub(super) bystanders: usize,
    pub(super) value_bytes: usize,
}

impl Load {
    /// Most loads are small. In the others, one dimension goes up to the limit that the broker's
    /// settings give it. Also returns the name under which the load is counted.
    pub(super) fn draw(plan: &Plan) -> (&'static str, Self) {
        let limits = BrokerConfig::default();
        let mut load = Self {
            partitions: draw(1..4) as usize,
            connections: draw(1..4) as usize,
            bystanders: 0,
            value_bytes: draw(20..8_000) as usize,
        };
        let forced = forced_limit();
        // Large values are rare because they cost the most time. The limit itself is drawn once in
        // `divisor_max` times.
        let fraction_of = |limit: usize, divisor_max: u64| match forced {
            Some(_) => limit,
            None => limit * 100 / draw(0..100 * divisor_max).max(100) as usize,
        };
        let kind = match forced.unwrap_or_else(|| draw(0..600)) {
            0 => {
                let limit = limits.topic_partitions_max as usize;
                load.partitions = fraction_of(limit, 60);
                load.connections = draw(30..60) as usize;
                match load.partitions == limit {
                    true => "loads at topic.partitions.max",
                    false => "loads of many partitions",
                }
            }
            1 => {
                load.connections = load.partitions;
                let limit = limits.max_connections - load.connections - CONSUMER_CONNECTIONS;
                load.bystanders = fraction_of(limit, 30);
                match load.bystanders == limit {
                    true => "loads at max.connections",
                    false => "loads of many connections",
                }
            }
            2..5 => {
                load.connections = draw(50..200) as usize;
                load.value_bytes = draw(5_000..150_000) as usize;
                "loads of many producers"
            }
            5..15 => {
                let limit = Self::largest_value(plan);
                load.value_bytes = fraction_of(limit, limit as u64 >> 20);
                match load.value_bytes == limit {
                    true => "loads at socket.request.max.bytes",
                    false => "loads of large batches",
                }
            }
            15..75 => {
                load.partitions = draw(7..25) as usize;
                load.value_bytes = draw(20..2_000) as usize;
                "loads of several partitions for each broker"
            }
            _ => {
                load.partitions = draw(1..7) as usize;
                load.connections = draw(1..7) as usize;
                load.value_bytes = draw(20..pick(&[500, 16_000, 100_000])) as usize;
                "small loads"
            }
        };
        // A partition queued behind others on a connection would reach the fault late.
        load.connections = load.connections.max(load.partitions.min(30));
        (kind, load)
    }

    /// Whether a round may exhaust a shard's memory, so that fetches have to wait for it.
    pub(super) fn is_heavy(&self) -> bool {
        self.partitions.max(self.connections) * self.value_bytes.max(BYTES_PER_PARTITION) > 1 << 20
    }

    /// The value that fills a request of `socket.request.max.bytes`.
    pub(super) fn largest_value(plan: &Plan) -> usize {
        plan.largest_request().get() as usize - BATCH_OVERHEAD
    }

    /// The heap that `broker/docs/memory.md` allows a broker under this load.
    pub(super) fn memory_budget(&self, plan: &Plan, shards: usize) -> usize {
        // One request and two replicated batches may exceed their parts of the budget.
        let oversized = 3 * self.value_bytes;
        shards * (plan.memory.get() as usize + JOURNAL_BYTES_PER_SHARD + oversized)
            + self.partitions * BYTES_PER_PARTITION
            + (self.connections + self.bystanders) * BYTES_PER_CONNECTION
    }
}

/// The kind of load that `CORELOG_TEST_LIMIT` asks for in every seed, at its limit.
fn forced_limit() -> Option<u64> {
    match std::env::var("CORELOG_TEST_LIMIT").ok()?.as_str() {
        "partitions" => Some(0),
        "connections" => Some(1),
        "batches" => Some(5),
        other => panic!("CORELOG_TEST_LIMIT={other}: use partitions, connections or batches"),
    }
}
