//! Handles for in-flight requests.

use std::sync::Arc;
use std::time::Duration;

use corelog_protocol::native::{ApiKey, ErrorResponse, Frame, FrameKind};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Shared;
use crate::error::{ConnectionError, RequestError};

/// An in-flight request's pending response.
pub(crate) struct PendingReply {
    pub(super) shared: Arc<Shared>,
    pub(super) reply: oneshot::Receiver<Result<Frame, ConnectionError>>,
    pub(super) timeout: Duration,
    pub(super) deadline: Instant,
    pub(super) request: ApiKey,
}

/// A queued one-way request.
pub(crate) struct PendingWrite {
    pub(super) shared: Arc<Shared>,
    pub(super) written: oneshot::Receiver<()>,
    pub(super) deadline: Instant,
    pub(super) request: ApiKey,
}

impl PendingWrite {
    /// Waits until the request is written to the socket. Closes the connection on timeout.
    pub(crate) async fn wait(self) -> Result<(), ConnectionError> {
        match tokio::time::timeout_at(self.deadline, self.written).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_sender_dropped)) => Err(self.shared.closed_error()),
            Err(_elapsed) => {
                let waited = self.shared.request_timeout;
                Err(self.shared.time_out(self.request, waited))
            }
        }
    }
}

impl PendingReply {
    /// Waits for the response. Closes the connection on timeout.
    pub(crate) async fn wait(self) -> Result<Frame, RequestError> {
        let frame = match tokio::time::timeout_at(self.deadline, self.reply).await {
            Ok(Ok(reply)) => reply?,
            Ok(Err(_sender_dropped)) => return Err(self.shared.closed_error().into()),
            Err(_elapsed) => {
                return Err(self.shared.time_out(self.request, self.timeout).into());
            }
        };
        match frame.header.kind {
            FrameKind::Response if frame.header.api == self.request.code() => Ok(frame),
            FrameKind::Error => match ErrorResponse::decode(&frame.metadata) {
                Ok(error) => Err(RequestError::Broker {
                    request: self.request.name(),
                    code: error.code,
                    message: error.message,
                }),
                Err(reason) => Err(self.shared.malformed("an error response", reason).into()),
            },
            kind => Err(self
                .shared
                .malformed(
                    "an unexpected reply",
                    format!("{kind:?} of API {} to {}", frame.header.api, self.request),
                )
                .into()),
        }
    }
}
