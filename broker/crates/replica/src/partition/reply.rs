//! The response channel of a produce: to a task on this shard, or back over the mesh.

use corelog_runtime::{oneshot, remote};

use super::request::ProduceOutcome;

#[derive(Debug)]
pub enum ProduceReply {
    Local(oneshot::Sender<ProduceOutcome>),
    Forwarded(remote::ReplySender<ProduceOutcome>),
}

impl ProduceReply {
    /// Sends the response, or drops it if the connection has closed.
    pub fn send(self, outcome: ProduceOutcome) {
        let _ = match self {
            Self::Local(sender) => sender.send(outcome),
            Self::Forwarded(sender) => sender.send(outcome),
        };
    }
}
