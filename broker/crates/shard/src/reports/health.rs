//! The health status that a shard contributes to its broker's heartbeats.

use std::time::Duration;

use corelog_types::{DiskActivity, HoldReport, NetworkTraffic, ProduceHold};

use crate::routing::router::Router;
use crate::state::ShardState;

#[derive(Default, Debug)]
pub struct ShardHealth {
    /// A fault that disqualifies the shard from leading. A full disk is not one: it still serves
    /// reads and deletions.
    pub fault: Option<String>,
    pub is_disk_full: bool,
    /// Set while appends are pending: a counter that changes whenever one makes progress.
    pub append_progress: Option<u64>,
    /// A partition that it should lead and has not opened, while other replicas are in the ISR.
    pub unserved: Option<String>,
    /// Since the last probe.
    pub disk: DiskActivity,
    pub has_accept_failed: bool,
    pub traffic: NetworkTraffic,
    pub hold: HoldReport,
}

impl ShardState {
    /// A write or fsync that takes longer than `max_wait` counts as a fault. Also applies the `hold`.
    pub(crate) fn health(&self, max_wait: Duration, hold: ProduceHold) -> ShardHealth {
        let (stalled, image) = (self.storage.log().stalled_for(), self.image());
        ShardHealth {
            fault: match self.storage.log().failure() {
                Some(failure) => Some(format!("the log directory refuses writes: {failure}")),
                None => (stalled > max_wait)
                    .then(|| format!("its disk has not responded for {} ms", stalled.as_millis())),
            },
            disk: self.storage.log().take_disk_activity(),
            has_accept_failed: self.has_accept_failed.take(),
            traffic: self.network_traffic(),
            hold: self.apply_produce_hold(hold),
            is_disk_full: self.storage.log().short_of_room_for().is_some(),
            append_progress: self.storage.log().append_progress(),
            unserved: self.replicas.find_offline(|id| {
                let (topic, state) = image.partition(id.topic_id, id.partition)?;
                (state.leader == Some(self.broker_id()) && state.in_sync_replicas.len() > 1)
                    .then(|| topic.partition_dir_name(id.partition))
            }),
        }
    }

    fn network_traffic(&self) -> NetworkTraffic {
        let metrics = &self.metrics;
        let mut traffic = NetworkTraffic {
            sent: metrics.fetch_bytes.get() + metrics.replication_sent_bytes.get(),
            received: metrics.produce_bytes.get() + metrics.replication_received_bytes.get(),
        };
        if let Some(tiering) = self.tiering.get() {
            traffic.merge(tiering.shared.traffic());
        }
        traffic
    }
}

impl Router {
    /// Notes that a listener could not accept a connection, as when descriptors have run out.
    pub fn record_accept_failure(&self) {
        self.shard.has_accept_failed.set(true);
    }
}
