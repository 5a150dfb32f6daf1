//! The response channel of a produce: to a task on this shard, or back over the mesh.

use super::request::ProduceOutcome;
use crate::runtime::{oneshot, remote};

#[derive(Debug)]
pub(crate) enum ProduceReply {
    Local(oneshot::Sender<ProduceOutcome>),
    Forwarded(remote::ReplySender<ProduceOutcome>),
}

impl ProduceReply {
    /// Sends the response, or drops it if the connection has closed.
    pub(crate) fn send(self, outcome: ProduceOutcome) {
        let _ = match self {
            Self::Local(sender) => sender.send(outcome),
            Self::Forwarded(sender) => sender.send(outcome),
        };
    }
}
