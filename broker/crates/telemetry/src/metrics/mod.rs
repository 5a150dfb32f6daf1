//! Shard metrics and their Prometheus encoding.
//!
//! An update is one addition to a shard-local `Cell`. Other threads see only snapshots, which the
//! shard takes on request.

mod by_name;
mod cell;
mod cluster;
mod figures;
mod lags;
mod prometheus;
mod requests;
mod shard_metrics;

pub use cell::{Counter, Gauge, Histogram, HistogramSnapshot, LabeledCounter};
pub use cluster::{ClusterSnapshot, Decided, PartitionStates};
pub use figures::{CommittedOffset, PartitionFigures, Sent, SentOfPartition, ShardFigures};
pub use lags::{Lag, Lags};
pub use prometheus::{Page, Times, encode_with_cluster};
pub use requests::{RequestKind, RequestTimes};
pub use shard_metrics::{LabeledSnapshot, ShardMetrics, ShardSnapshot};
