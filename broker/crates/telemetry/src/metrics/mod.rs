//! What a shard counts, and how the counts become Prometheus text.
//!
//! Counting is one addition to a `Cell` on the shard's own core. Other threads see only
//! snapshots, which the shard makes when it is asked.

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
