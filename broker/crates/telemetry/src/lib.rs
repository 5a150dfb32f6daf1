//! The broker's metrics and its logging: counters for each shard, their Prometheus text, the levels
//! of loggers, a rate limit for log lines, the traffic of clients, and the kinds of trouble.

pub mod clients;
mod log_file;
pub mod log_rate_limiter;
pub mod loggers;
pub mod logging;
pub mod metrics;
pub mod printable;
mod trouble;

pub use trouble::{Impact, Trouble, TroubleKind};
