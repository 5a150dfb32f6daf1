//! Handles for in-flight requests.

use std::sync::Arc;
use std::time::Duration;

use corelog_protocol::native::{ApiKey, ErrorResponse, Frame, FrameKind};
use tokio::sync::oneshot;
use tokio::time::Instant;
use tokio::time::error::Elapsed;

use super::Shared;
use crate::error::{ConnectionError, RequestError};

/// The longest that a broker delays a request for a quota.
const THROTTLE_MAX: Duration = Duration::from_secs(5 * 60);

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
        let timeout = self.shared.request_timeout;
        let written = self
            .shared
            .within(self.request, self.deadline, timeout, self.written);
        match written.await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_sender_dropped)) => Err(self.shared.closed_error()),
            Err(_elapsed) => Err(self.shared.time_out(self.request, timeout)),
        }
    }
}

impl PendingReply {
    /// Waits for the response. Closes the connection on timeout.
    pub(crate) async fn wait(self) -> Result<Frame, RequestError> {
        let reply = self
            .shared
            .within(self.request, self.deadline, self.timeout, self.reply);
        let frame = match reply.await {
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

impl Shared {
    /// Waits until `deadline`. A throttle notice restarts the `timeout` of a produce or a fetch.
    async fn within<T>(
        &self,
        request: ApiKey,
        mut deadline: Instant,
        timeout: Duration,
        mut done: impl Future<Output = T> + Unpin,
    ) -> Result<T, Elapsed> {
        let latest = deadline + THROTTLE_MAX;
        loop {
            let result = tokio::time::timeout_at(deadline, &mut done).await;
            if result.is_ok() || !matches!(request, ApiKey::Produce | ApiKey::Fetch) {
                return result;
            }
            let throttled_at = self.waiting().throttled_at;
            match throttled_at.map(|at| latest.min(at + timeout)) {
                Some(later) if later > deadline => deadline = later,
                _ => return result,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_protocol::Acks;
    use corelog_protocol::native::{ProduceRequest, ProduceResponse, encode_frame};
    use tokio::io::{AsyncWriteExt, duplex, split};

    use super::*;
    use crate::connection::Connection;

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
            let connection = Connection::start(split(socket), String::new(), 30 * SECOND);
            let (start, pending) = (
                Instant::now(),
                connection.send(&request, Vec::new()).unwrap(),
            );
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
