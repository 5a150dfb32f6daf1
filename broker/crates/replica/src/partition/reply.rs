//! The response channel of a produce.

use corelog_runtime::oneshot;

use super::request::ProduceOutcome;

#[derive(Debug)]
pub(crate) struct ProduceReply(pub(super) oneshot::Sender<ProduceOutcome>);

impl ProduceReply {
    /// Sends the response, or drops it if the connection has closed.
    pub(crate) fn send(self, outcome: ProduceOutcome) {
        let _ = self.0.send(outcome);
    }
}
