//! Shard metrics and their Prometheus encoding.
//!
//! An update is one addition to a shard-local `Cell`. Other threads see only snapshots, which the
//! shard takes on request.

mod balance;
mod cell;
mod cluster;
mod exposition;
mod findings;
mod lags;
mod memory;
mod named_series;
mod ports;
mod prometheus;
mod requests;
mod shard_metrics;
mod shard_sums;
mod stats;
mod table;
mod topic_traffic;

use exposition::{Exposition, Labeled};

pub use balance::{BalanceStats, ForecastStats, RuleStats};
pub use cell::{Counter, Gauge, Histogram, HistogramSnapshot, LabeledCounter};
pub use cluster::{ClusterSnapshot, ControllerStats, PartitionStates};
pub use findings::Findings;
pub use lags::{FollowerLags, Lag};
pub use memory::MemoryStats;
pub use ports::PortStats;
pub use prometheus::{NodeStats, Page, Times, encode_page};
pub use requests::{RequestKind, RequestTimes};
pub use shard_metrics::{AddedMetrics, LabeledSnapshot, ShardMetrics, ShardSnapshot};
pub use stats::{
    CommittedOffset, ForwardedFetchStats, GroupLags, PartitionStats, Sent, ShardStats,
};
pub use table::AddMetric;
pub use topic_traffic::TopicTraffic;
