//! What the metadata thread tells of the cluster.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;

/// The cluster as this node sees it at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClusterSnapshot {
    /// What is wrong with this node itself, and stays so while it runs.
    pub failures: Vec<String>,
    /// What a restart of this node would not mend.
    pub troubles: Vec<String>,
    pub is_controller: bool,
    pub lag_records: u64,
    pub live_brokers: u64,
    pub fenced_brokers: u64,
    pub offline_partitions: u64,
}

impl Collector for ClusterSnapshot {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let gauges = [
            (
                "controller_active",
                "1 on the node that is the controller. The sum over a cluster should be 1.",
                u64::from(self.is_controller),
            ),
            (
                "metadata_lag_records",
                "Records of the metadata that are committed, and that not all shards here have applied.",
                self.lag_records,
            ),
            (
                "offline_partitions",
                "Partitions of the cluster that have no leader.",
                self.offline_partitions,
            ),
        ];
        for (name, help, value) in gauges {
            let mut gauge = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            gauge.encode_gauge(&value)?;
        }
        let help = "Registered brokers: those that are live, and those that are fenced.";
        let mut brokers = encoder.encode_descriptor("brokers", help, None, MetricType::Gauge)?;
        for (state, count) in [("live", self.live_brokers), ("fenced", self.fenced_brokers)] {
            brokers
                .encode_family(&[("state", state)])?
                .encode_gauge(&count)?;
        }
        Ok(())
    }
}
