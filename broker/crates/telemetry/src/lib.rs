//! The broker's metrics and its logging: counters for each shard, their Prometheus text, the levels
//! of loggers, and a rate limit for log lines.

pub mod log_rate_limiter;
pub mod loggers;
pub mod logging;
pub mod metrics;
pub mod printable;
