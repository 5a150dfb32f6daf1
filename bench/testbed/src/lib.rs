//! What the load test and the verification share: the machine, topics, record values, latencies and
//! signals. Only `corelog-bench` uses this crate, so its interface may change.

pub mod cores;
pub mod cpu_time;
pub mod duration;
pub mod interrupt;
pub mod latency;
pub mod leftovers;
pub mod machine;
pub mod payload;
pub mod progress;
pub mod quantity;
pub mod replication;
pub mod scratch;
pub mod security;
pub mod shards;
pub mod throttling;
pub mod topics;
