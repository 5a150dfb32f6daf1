//! What a shard tells of itself: to the controller, to `/metrics` and to the tools.

pub(crate) mod health;
pub(crate) mod load_report;
pub(crate) mod replica_logs;
pub(crate) mod sent;
pub(crate) mod snapshot;
pub(crate) mod stats;
mod storage_metrics;
