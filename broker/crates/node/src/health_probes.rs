//! Shard health for broker heartbeats: each shard must be responsive, its disk must complete I/O,
//! and its appends must make progress.

use std::sync::Arc;
use std::time::Duration;

use corelog_config::BrokerConfig;
use corelog_controller::{BrokerHealth, StallTimer};
use corelog_protocol::ShardId;
use corelog_runtime::{MeshSender, remote};
use corelog_shard::{ShardHealth, ShardMessage};
use corelog_types::{HoldReport, LaggingFollowers, ProduceHold};
use futures_util::FutureExt;

/// Probes every shard once per heartbeat, without waiting for the responses.
pub(super) struct HealthProbes {
    mesh: MeshSender<ShardMessage>,
    config: Arc<BrokerConfig>,
    shards: Vec<HealthProbe>,
}

#[derive(Default)]
struct HealthProbe {
    pending: Option<remote::ReplyReceiver<ShardHealth>>,
    /// Heartbeats since the last response. Counting heartbeats, not time, avoids blaming a shard
    /// for a pause of the whole process.
    missed: u32,
    last: ShardHealth,
    appends: StallTimer<u64>,
    unserved: StallTimer<()>,
}

impl HealthProbe {
    fn degradation(&self, max_wait: Duration) -> Option<String> {
        if self.last.is_disk_full {
            return Some("its disk is full".to_owned());
        }
        if self.appends.length >= max_wait {
            return Some(format!(
                "its appends have waited for the disk or for memory (shard.memory.bytes) for {} ms",
                self.appends.length.as_millis()
            ));
        }
        let partition = self.last.unserved.as_ref()?;
        (self.unserved.length >= max_wait)
            .then(|| format!("it cannot open {partition}; its log says why"))
    }
}

impl HealthProbes {
    pub(super) fn new(
        mesh: MeshSender<ShardMessage>,
        config: Arc<BrokerConfig>,
        shards: u16,
    ) -> Self {
        let shards = (0..shards).map(|_| HealthProbe::default()).collect();
        Self {
            mesh,
            config,
            shards,
        }
    }

    /// Collects responses, sends new probes, and reports the first faulty and the first degraded
    /// shard. `max_wait` limits what depends on the disk. The probes also carry the `hold`.
    pub(super) fn check(&mut self, max_wait: Duration, hold: ProduceHold) -> BrokerHealth {
        let mut sampled = BrokerHealth::default();
        for (shard_index, probe) in self.shards.iter_mut().enumerate() {
            probe.missed = probe.missed.saturating_add(1);
            if let Some(response) = probe.pending.as_mut().and_then(FutureExt::now_or_never) {
                probe.pending = None;
                if let Ok(condition) = response {
                    let interval = self.config.broker_heartbeat_interval;
                    probe.appends.observe(condition.append_progress, interval);
                    probe
                        .unserved
                        .observe(condition.unserved.as_ref().map(|_| ()), interval);
                    sampled.disk.merge(condition.disk);
                    sampled.has_accept_failed |= condition.has_accept_failed;
                    (probe.missed, probe.last) = (0, condition);
                }
            }
            if self.config.broker_heartbeat_interval * probe.missed
                > self.config.broker_session_timeout
            {
                probe.last.fault = Some("it does not respond".to_owned());
            }
            sampled.traffic.merge(probe.last.traffic);
            if probe.pending.is_none() {
                let (reply, response) = remote::channel();
                let message = ShardMessage::HealthProbe {
                    max_wait,
                    disk_allowance: max_wait.saturating_sub(self.config.broker_session_timeout),
                    hold,
                    reply,
                };
                let sent = self.mesh.try_send(shard_index, message);
                probe.pending = sent.is_ok().then_some(response);
            }
        }
        BrokerHealth {
            fault: self.first(|probe| probe.last.fault.clone()),
            degradation: self.first(|probe| probe.degradation(max_wait)),
            hold: self.hold_report(hold),
            ..sampled
        }
    }

    /// The hold counts as off until all shards have responded in this `state`.
    fn hold_report(&self, state: ProduceHold) -> HoldReport {
        let mut lagging = LaggingFollowers::default();
        for probe in &self.shards {
            if probe.last.hold.state != state {
                return HoldReport::default();
            }
            lagging.merge(&probe.last.hold.lagging);
        }
        HoldReport { state, lagging }
    }

    fn first(&self, reason: impl Fn(&HealthProbe) -> Option<String>) -> Option<String> {
        let mut shards = (0..).map(ShardId::new).zip(&self.shards);
        shards.find_map(|(shard, probe)| Some(format!("shard {shard}: {}", reason(probe)?)))
    }
}
