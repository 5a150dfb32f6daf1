//! Follower lag for the partitions that this broker leads.

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_protocol::BrokerId;

use super::Exposition;
use crate::metrics;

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

    pub(super) fn add_metrics(&self, page: &mut Exposition<'_>) {
        let lags =
            |value: fn(&Lag) -> f64| self.0.iter().map(move |(id, lag)| (id.get(), value(lag)));
        metrics! {
            to page;
            /// Bytes that a broker lacks of the partitions that are led here.
            gauge replica_lag_bytes by (broker) = lags(|lag| lag.bytes as f64);
            /// The longest time for which a broker has lacked records of a partition that is led
            /// here.
            gauge replica_lag_seconds by (broker) = lags(|lag| lag.time.as_secs_f64());
        }
    }
}
