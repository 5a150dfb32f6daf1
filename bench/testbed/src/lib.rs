//! What the load test and the verification share: the machine, an embedded broker, topics, record
//! values and signals. Only `corelog-bench` uses this crate, so its interface may change.

pub mod broker_metrics;
pub mod cores;
pub mod cpu_time;
pub mod duration;
pub mod embedded;
pub mod interrupt;
pub mod latency;
pub mod logging;
pub mod machine;
pub mod payload;
pub mod progress;
pub mod quantity;
pub mod replication;
pub mod scratch;
pub mod security;
pub mod topics;
