//! What a broker's heartbeats vouch for: every shard takes its turns, and its disk answers.

use std::sync::Arc;

use corelog_protocol::ShardId;
use futures_util::FutureExt;

use crate::config::BrokerConfig;
use crate::runtime::{MeshSender, remote};
use crate::shard::ShardMessage;

/// Feels each shard's pulse once a heartbeat, and never waits for it.
pub(super) struct Pulses {
    mesh: MeshSender<ShardMessage>,
    config: Arc<BrokerConfig>,
    shards: Vec<Pulse>,
}

#[derive(Default)]
struct Pulse {
    asked: Option<remote::ReplyReceiver<Option<String>>>,
    /// Heartbeats since the last answer. Not time: when the whole process was paused, no shard is to blame.
    missed: u32,
    trouble: Option<String>,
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

    /// What is wrong with the first shard that is not well.
    pub(super) fn feel(&mut self) -> Option<String> {
        let patience = self.config.broker_session_timeout;
        for (seat, pulse) in self.shards.iter_mut().enumerate() {
            pulse.missed = pulse.missed.saturating_add(1);
            if let Some(answer) = pulse.asked.as_mut().and_then(FutureExt::now_or_never) {
                pulse.asked = None;
                if let Ok(trouble) = answer {
                    (pulse.missed, pulse.trouble) = (0, trouble);
                }
            }
            if self.config.broker_heartbeat_interval * pulse.missed > patience {
                pulse.trouble = Some("it does not answer".to_owned());
            }
            if pulse.asked.is_none() {
                let (reply, answer) = remote::channel();
                let sent = self
                    .mesh
                    .try_send(seat, ShardMessage::Pulse { patience, reply });
                pulse.asked = sent.is_ok().then_some(answer);
            }
        }
        let mut shards = (0..).map(ShardId::new).zip(&self.shards);
        shards
            .find_map(|(shard, pulse)| Some(format!("shard {shard}: {}", pulse.trouble.as_ref()?)))
    }
}
