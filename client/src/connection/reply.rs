//! Waiting for a response, and the timeouts and checks that apply to every request.

use std::sync::Arc;
use std::time::Duration;

use corelog_protocol::native::{ApiKey, ErrorResponse, Frame, FrameKind};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{Connection, Shared};
use crate::error::{ConnectionError, RequestError};

/// The longest that a broker delays a request for a quota.
const THROTTLE_MAX: Duration = Duration::from_secs(5 * 60);

/// The pending response to a handle's request.
pub(crate) struct PendingReply {
    shared: Arc<Shared>,
    request: ApiKey,
    sent_at: Instant,
    timeout: Duration,
    reply: oneshot::Receiver<Frame>,
}

impl PendingReply {
    pub(super) fn new(
        connection: &Connection,
        request: ApiKey,
        timeout: Duration,
        reply: oneshot::Receiver<Frame>,
    ) -> Self {
        Self {
            shared: Arc::clone(connection.shared()),
            request,
            sent_at: Instant::now(),
            timeout,
            reply,
        }
    }

    /// Waits for the response. Closes the connection on timeout.
    pub(crate) async fn wait(mut self) -> Result<Frame, RequestError> {
        let shared = &self.shared;
        let mut deadline = self.sent_at + self.timeout;
        loop {
            deadline = match tokio::time::timeout_at(deadline, &mut self.reply).await {
                Ok(Ok(frame)) => return shared.check_response(self.request, frame),
                Ok(Err(_sender_dropped)) => return Err(shared.closed_error().into()),
                Err(_elapsed) => {
                    shared.check_deadline(self.request, self.sent_at, self.timeout, deadline)?
                }
            };
        }
    }
}

impl Connection {
    /// Returns the deadline of a request, or closes the connection if that is not after `now`. A
    /// throttle notice restarts the timeout of a produce or a fetch.
    pub(crate) fn check_deadline(
        &self,
        request: ApiKey,
        sent_at: Instant,
        now: Instant,
    ) -> Result<Instant, ConnectionError> {
        let shared = self.shared();
        shared.check_deadline(request, sent_at, shared.request_timeout, now)
    }

    /// Turns an error frame into an error. Closes the connection if `frame` is no reply to
    /// `request`.
    pub(crate) fn check_response(
        &self,
        request: ApiKey,
        frame: Frame,
    ) -> Result<Frame, RequestError> {
        self.shared().check_response(request, frame)
    }
}

impl Shared {
    fn check_deadline(
        &self,
        request: ApiKey,
        sent_at: Instant,
        timeout: Duration,
        now: Instant,
    ) -> Result<Instant, ConnectionError> {
        let throttled_at = self.state().throttled_at;
        let start = match (request, throttled_at) {
            (ApiKey::Produce | ApiKey::Fetch | ApiKey::ShareFetch, Some(at)) => {
                at.clamp(sent_at, sent_at + THROTTLE_MAX)
            }
            _ => sent_at,
        };
        if start + timeout > now {
            return Ok(start + timeout);
        }
        Err(self.fail(ConnectionError::RequestTimeout {
            address: self.address.clone(),
            request: request.name(),
            waited: timeout,
        }))
    }

    fn check_response(&self, request: ApiKey, frame: Frame) -> Result<Frame, RequestError> {
        match frame.header.kind {
            FrameKind::Response if frame.header.api == request.code() => Ok(frame),
            FrameKind::Error => match ErrorResponse::decode(&frame.metadata) {
                Ok(error) => Err(RequestError::Broker {
                    request: request.name(),
                    code: error.code,
                    message: error.message,
                }),
                Err(reason) => Err(self.malformed("an error response", reason).into()),
            },
            kind => {
                let reason = format!("{kind:?} of API {} to {request}", frame.header.api);
                Err(self.malformed("an unexpected reply", reason).into())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_protocol::Acks;
    use corelog_protocol::native::{ProduceRequest, ProduceResponse, encode_frame};
    use tokio::io::{AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn throttle_notices_postpone_a_timeout_by_up_to_five_minutes() {
        const SECOND: Duration = Duration::from_secs(1);
        let partitions = Vec::new();
        let notice = encode_frame(FrameKind::Push, 0, &ProduceResponse { partitions }, 0).unwrap();
        let request = ProduceRequest {
            acks: Acks::All,
            timeout_ms: 30_000,
            transactional_id: None,
            partitions: &[],
        };
        for (notices, expected) in [(0, 30), (100, 130), (320, 330)] {
            let (socket, mut broker) = duplex(4096);
            let connection = Connection::start(socket, String::new(), 30 * SECOND);
            let (start, pending) = (Instant::now(), connection.send(&request).unwrap());
            let notify = async {
                for _ in 0..notices {
                    tokio::time::sleep(SECOND).await;
                    broker.write_all(&notice).await.unwrap();
                }
            };
            assert!(tokio::join!(pending.wait(), notify).0.is_err());
            assert_eq!(start.elapsed().as_secs(), expected);
        }
    }
}
