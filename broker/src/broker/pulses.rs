//! Shard health for broker heartbeats: each shard must be responsive, its disk must complete I/O,
//! and its appends must make progress.

use std::sync::Arc;
use std::time::Duration;

use corelog_config::BrokerConfig;
use corelog_controller::{Condition, Stall};
use corelog_protocol::ShardId;
use corelog_runtime::{MeshSender, remote};
use corelog_shard::{ShardCondition, ShardMessage};
use futures_util::FutureExt;

/// Probes every shard once per heartbeat, without waiting for the responses.
pub(super) struct Pulses {
    mesh: MeshSender<ShardMessage>,
    config: Arc<BrokerConfig>,
    shards: Vec<Pulse>,
}

#[derive(Default)]
struct Pulse {
    asked: Option<remote::ReplyReceiver<ShardCondition>>,
    /// Heartbeats since the last response. Counting heartbeats, not time, avoids blaming a shard
    /// for a pause of the whole process.
    missed: u32,
    last: ShardCondition,
    appends: Stall<u64>,
    unserved: Stall<()>,
}

impl Pulse {
    fn degradation(&self, patience: Duration) -> Option<String> {
        if self.last.is_disk_full {
            return Some("its disk is full".to_owned());
        }
        if self.appends.length >= patience {
            return Some(format!(
                "its appends have waited for the disk or for memory (shard.memory.bytes) for {} ms",
                self.appends.length.as_millis()
            ));
        }
        let partition = self.last.unserved.as_ref()?;
        (self.unserved.length >= patience)
            .then(|| format!("it cannot open {partition}; its log says why"))
    }
}

impl Pulses {
    pub(super) fn new(
        mesh: MeshSender<ShardMessage>,
        config: Arc<BrokerConfig>,
        shards: u16,
    ) -> Self {
        let shards = (0..shards).map(|_| Pulse::default()).collect();
        Self {
            mesh,
            config,
            shards,
        }
    }

    /// Collects responses, sends new probes, and reports the first faulty and the first degraded
    /// shard.
    pub(super) fn feel(&mut self) -> Condition {
        let patience = self.config.broker_session_timeout;
        for (seat, pulse) in self.shards.iter_mut().enumerate() {
            pulse.missed = pulse.missed.saturating_add(1);
            if let Some(answer) = pulse.asked.as_mut().and_then(FutureExt::now_or_never) {
                pulse.asked = None;
                if let Ok(told) = answer {
                    let interval = self.config.broker_heartbeat_interval;
                    pulse.appends.observe(told.append_progress, interval);
                    pulse
                        .unserved
                        .observe(told.unserved.as_ref().map(|_| ()), interval);
                    (pulse.missed, pulse.last) = (0, told);
                }
            }
            if self.config.broker_heartbeat_interval * pulse.missed > patience {
                pulse.last.trouble = Some("it does not answer".to_owned());
            }
            if pulse.asked.is_none() {
                let (reply, answer) = remote::channel();
                let sent = self
                    .mesh
                    .try_send(seat, ShardMessage::Pulse { patience, reply });
                pulse.asked = sent.is_ok().then_some(answer);
            }
        }
        Condition {
            trouble: self.first(|pulse| pulse.last.trouble.clone()),
            degradation: self.first(|pulse| pulse.degradation(patience)),
            is_followed: self.shards.iter().any(|pulse| pulse.last.is_followed),
        }
    }

    fn first(&self, reason: impl Fn(&Pulse) -> Option<String>) -> Option<String> {
        let mut shards = (0..).map(ShardId::new).zip(&self.shards);
        shards.find_map(|(shard, pulse)| Some(format!("shard {shard}: {}", reason(pulse)?)))
    }
}
