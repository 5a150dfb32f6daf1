//! Follower lag for the partitions that this broker leads.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use corelog_protocol::BrokerId;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;

/// How far a follower is behind its leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    pub bytes: u64,
    /// The time since the follower was last caught up with the log end offset.
    pub time: Duration,
}

/// Lag by follower: bytes are summed over its partitions, and the time is the maximum.
#[derive(Clone, Debug, Default)]
pub struct FollowerLags(pub BTreeMap<BrokerId, Lag>);

impl FollowerLags {
    pub fn add(&mut self, follower: BrokerId, lag: Lag) {
        let all = self.0.entry(follower).or_default();
        all.bytes += lag.bytes;
        all.time = all.time.max(lag.time);
    }
}

impl Collector for FollowerLags {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        if self.0.is_empty() {
            return Ok(());
        }
        let mut gauge = |name, help, value: fn(&Lag) -> f64| {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for (broker, lag) in &self.0 {
                let labels = [("broker", broker.get())];
                family.encode_family(&labels)?.encode_gauge(&value(lag))?;
            }
            Ok::<_, fmt::Error>(())
        };
        gauge(
            "replica_lag_bytes",
            "Bytes that a broker lacks of the partitions that are led here.",
            |lag| lag.bytes as f64,
        )?;
        gauge(
            "replica_lag_seconds",
            "The longest time for which a broker has lacked records of a partition that is led here.",
            |lag| lag.time.as_secs_f64(),
        )
    }
}
