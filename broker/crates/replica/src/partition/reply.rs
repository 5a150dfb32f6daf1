//! Where the answer to a produce goes: to a task of this core, or back over the mesh.

use corelog_runtime::{oneshot, remote};

use super::request::ProduceOutcome;

#[derive(Debug)]
pub enum ProduceReply {
    Local(oneshot::Sender<ProduceOutcome>),
    Forwarded(remote::ReplySender<ProduceOutcome>),
}

impl ProduceReply {
    /// Answers. Nobody listening any more is no error: the connection closed meanwhile.
    pub fn send(self, outcome: ProduceOutcome) {
        let _ = match self {
            Self::Local(sender) => sender.send(outcome),
            Self::Forwarded(sender) => sender.send(outcome),
        };
    }
}
