//! Reads frames and admits them as requests.

use bytes::Bytes;
use corelog_protocol::native::{ApiKey, FrameHeader, FrameKind};
use corelog_replica::partition::Batches;
use corelog_runtime::Instant;
use corelog_telemetry::metrics::RequestKind;

use super::connection::Connection;
use super::framing::{Frame, NativeFraming};
use super::{large_produce, produce};
use crate::close::CloseReason;
use crate::flow::InFlight;
use crate::receive_budget::ReceiveCharge;
use crate::receiver::Receiver;
use crate::server::ProtocolConnection;

/// A request frame, with its shares of the receive budget and the in-flight limits.
pub(super) struct Request {
    pub(super) header: FrameHeader,
    /// The frame's metadata section: the request's fields, without its record batches.
    pub(super) metadata: Bytes,
    pub(super) payload: Bytes,
    /// See [`Frame::partition_batches`].
    pub(super) partition_batches: Vec<Batches>,
    /// Dropped when the payload has been consumed.
    pub(super) charge: Option<ReceiveCharge>,
    /// Dropped when the reply has been sent.
    pub(super) in_flight: InFlight,
    /// Where its timeout starts.
    pub(super) arrived_at: Instant,
}

/// The first frame, which must be a Hello; `None` when the connection ends before.
pub(super) async fn first_frame(
    connection: &Connection,
    receiver: &mut Receiver<NativeFraming>,
) -> Option<Frame> {
    let frame = next_frame(connection, receiver).await;
    receiver.release_charge();
    frame
}

/// Waits until the next request may run. `None` once [`Connection::close`] has been called.
pub(super) async fn next_request(
    connection: &Connection,
    receiver: &mut Receiver<NativeFraming>,
) -> Option<Request> {
    let frame = next_frame(connection, receiver).await?;
    if frame.header.kind != FrameKind::Request {
        let close = CloseReason::NotARequest(frame.header.kind);
        connection.close_with_error(close, frame.header.api, frame.header.correlation_id);
        return None;
    }
    let arrived_at = receiver.arrived_at();
    let waits =
        connection.flow.has_backpressure() && frame.header.api_key() == Some(ApiKey::Produce);
    let deadline = waits.then(|| produce::admission_deadline(&frame.metadata, arrived_at));
    let (charge, mut in_flight) = receiver.admit_by(frame.size(), deadline.flatten()).await?;
    connection.access.usage.requests.increment();
    if let Some(api) = frame.header.api_key() {
        in_flight.start_timer(RequestKind::Native(api));
    }
    let Frame {
        header,
        metadata,
        payload,
        partition_batches,
    } = frame;
    Some(Request {
        header,
        metadata,
        payload,
        partition_batches,
        charge: Some(charge),
        in_flight,
        arrived_at,
    })
}

async fn next_frame(
    connection: &Connection,
    receiver: &mut Receiver<NativeFraming>,
) -> Option<Frame> {
    match large_produce::receive(&connection.access, receiver).await {
        Ok(frame) => frame,
        Err(close) => {
            connection.close(close);
            None
        }
    }
}
