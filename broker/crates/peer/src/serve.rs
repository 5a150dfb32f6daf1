//! The server side of a peer connection.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use corelog_protocol::native::peers::{PeerAnswer, PeerCall, PeerMessage};
use corelog_protocol::native::{Frame, FrameError, FrameKind, FrameLimits};
use corelog_protocol::{BrokerId, ErrorCode};
use corelog_runtime::{Permit, Semaphore, WriteHalf, queue};
use futures_util::future::{LocalBoxFuture, select};

use super::call::{IDENTIFY, Reply, Request};
use super::handshake::{Caller, HANDSHAKE_TIMEOUT, Handshake, HandshakeError, Transport};
use super::peer_acceptor::Incoming;
use super::peers::Peers;
use super::pending_connections::PendingConnections;
use super::stream::{STREAM_API, Stream};
use super::wire::{
    self, CALL_LIMITS, CALL_READ_TIMEOUT, CALLS_PER_CONNECTION, ConnectionError, FRAMES_PER_WRITE,
    MAX_BODY_BYTES, Reader,
};

/// Handshakes in progress per thread.
pub(super) const PENDING_HANDSHAKES_MAX: usize = 128;
/// Connections per thread: one from each thread of each other node. Further ones are closed.
const CONNECTIONS_MAX: usize = 4096;
/// Concurrent requests per thread, including those of closed connections. Further ones are
/// rejected.
const CALLS_PER_THREAD: usize = 16 * CALLS_PER_CONNECTION;
/// Bodies up to this size bypass the memory budget, so that votes and heartbeats never wait for
/// another connection's memory. Only the request count limits them.
pub(super) const SMALL_BODY_BYTES: usize = 4096;
const _: () = assert!(
    SMALL_BODY_BYTES <= MAX_BODY_BYTES,
    "a small body fits a frame"
);
/// For a caller that may only send `IDENTIFY`.
const SMALL_CALL_LIMITS: FrameLimits = FrameLimits {
    max_payload: SMALL_BODY_BYTES as u32,
    ..CALL_LIMITS
};

/// Per-thread limits on incoming connections and requests.
pub(super) struct InboundLimits {
    unauthenticated: PendingConnections,
    authenticated: Semaphore,
    calls: Semaphore,
    /// The memory budget for large bodies, held from before the read until the response is ready.
    bytes: Semaphore,
}

impl Default for InboundLimits {
    fn default() -> Self {
        Self {
            unauthenticated: PendingConnections::default(),
            authenticated: Semaphore::new(CONNECTIONS_MAX),
            calls: Semaphore::new(CALLS_PER_THREAD),
            bytes: Semaphore::new(MAX_BODY_BYTES),
        }
    }
}

/// A response frame, and the request's slot on the connection.
type QueuedResponse = (Bytes, Permit);

/// Performs the handshake, then runs each request in its own task, which is never cancelled.
/// Returns the peer's id when the connection closes, or `None` if the handshake failed.
pub async fn serve<F: Future<Output = Reply> + 'static>(
    peers: Rc<Peers>,
    incoming: Incoming,
    handler: impl Fn(Request) -> F,
) -> Option<BrokerId> {
    let (caller, halves, _counted) = accept_handshake(&peers, incoming).await?;
    serve_calls(&peers, caller, halves, handler).await;
    Some(caller.id)
}

/// Like [`serve`], but passes the connection to `feed` if its first frame starts a stream.
pub async fn serve_with_streams<F: Future<Output = Reply> + 'static>(
    peers: Rc<Peers>,
    incoming: Incoming,
    handler: impl Fn(Request) -> F,
    feed: impl AsyncFnOnce(Stream),
) -> Option<BrokerId> {
    let (caller, mut halves, _counted) = accept_handshake(&peers, incoming).await?;
    // On an error, fall through: the request reader hits it again.
    let first = corelog_runtime::timeout(CALL_READ_TIMEOUT, halves.0.header(&CALL_LIMITS)).await;
    match first {
        Ok(Ok(first)) if first.api == STREAM_API && caller.names_this_node => {
            feed(Stream::new(caller.id, halves, false)).await;
        }
        _ => serve_calls(&peers, caller, halves, handler).await,
    }
    Some(caller.id)
}

/// The caller, the connection, and what counts it while it is open.
type Accepted = (Caller, (Reader, WriteHalf), (Permit, Option<Arc<()>>));

#[inline(never)]
fn accept_handshake(peers: &Peers, incoming: Incoming) -> LocalBoxFuture<'_, Option<Accepted>> {
    Box::pin(accept_handshake_unboxed(peers, incoming))
}

async fn accept_handshake_unboxed(peers: &Peers, incoming: Incoming) -> Option<Accepted> {
    let source = incoming.socket.peer_addr().ip().to_canonical();
    let socket = incoming.socket.into_connection().ok()?;
    let transport = Transport {
        is_tls: socket.is_tls(),
        has_certificate: socket.peer_certificate().is_some(),
    };
    let (mut reader, mut writer) = wire::split(socket, incoming.bytes_read);
    let counted = peers.inbound.authenticated.try_acquire(1)?;
    let handshake = Handshake {
        node: &peers.node,
        reader: &mut reader,
        writer: &mut writer,
    };
    let authenticated = corelog_runtime::timeout(
        HANDSHAKE_TIMEOUT,
        handshake.answer(incoming.endpoint, transport),
    );
    let slot = peers.inbound.unauthenticated.enter(PENDING_HANDSHAKES_MAX);
    let caller = match slot.during(authenticated).await?.ok()? {
        Ok(caller) => caller,
        Err(HandshakeError::ConnectionError(
            ConnectionError::Closed | ConnectionError::Socket(_),
        )) => return None,
        Err(HandshakeError::ConnectionError(ConnectionError::Frame(FrameError::Magic {
            ..
        }))) => {
            peers.node.warn(format!(
                "a connection from {source} is rejected: it uses another protocol, and this port is only \
                 for Corelog's nodes. Give Kafka's clients and tools a broker's address: \
                 `--bootstrap-server`, not `--bootstrap-controller`"
            ));
            return None;
        }
        Err(why) => {
            peers
                .node
                .warn(format!("a connection from {source} is rejected: {why}"));
            return None;
        }
    };
    Some((caller, (reader, writer), (counted, incoming.cleartext)))
}

async fn serve_calls<F: Future<Output = Reply> + 'static>(
    peers: &Peers,
    caller: Caller,
    (reader, writer): (Reader, WriteHalf),
    handler: impl Fn(Request) -> F,
) {
    let from = caller.id;
    let (responses, responded) = queue::bounded(CALLS_PER_CONNECTION);
    let calls = InboundCalls {
        peers,
        caller,
        slots: Semaphore::new(CALLS_PER_CONNECTION),
        responses,
    };
    let (read, write) = (
        pin!(calls.read(reader, handler)),
        pin!(write(writer, responded)),
    );
    match select(read, write).await.factor_first().0 {
        ConnectionError::Closed | ConnectionError::Socket(_) => {
            tracing::debug!(%from, "a node's connection ends")
        }
        broken => peers
            .node
            .warn(format!("the connection of node {from} is closed: {broken}")),
    }
}

/// Reads one connection's requests, and stops reading while at a limit.
struct InboundCalls<'a> {
    peers: &'a Peers,
    caller: Caller,
    slots: Semaphore,
    responses: queue::Sender<QueuedResponse>,
}

impl InboundCalls<'_> {
    async fn read<F: Future<Output = Reply> + 'static>(
        &self,
        mut reader: Reader,
        handler: impl Fn(Request) -> F,
    ) -> ConnectionError {
        loop {
            if let Err(broken) = self.begin_next(&mut reader, &handler).await {
                return broken;
            }
        }
    }

    async fn begin_next<F: Future<Output = Reply> + 'static>(
        &self,
        reader: &mut Reader,
        handler: impl Fn(Request) -> F,
    ) -> Result<(), ConnectionError> {
        reader.readable().await?;
        let received = corelog_runtime::timeout(CALL_READ_TIMEOUT, self.receive(reader)).await;
        let (frame, bytes) = received.map_err(|_| ConnectionError::Unfinished)??;
        let id = frame.header.correlation_id;
        let call: PeerCall = wire::message(&frame, FrameKind::Request)?;
        let body = wire::body(frame, call.body_crc)?;
        let slot = self.slots.acquire(1).await;
        let work = self.admit(&call).map(|counted| {
            let kind = call.kind;
            (handler(Request { kind, body }), counted)
        });
        let responses = self.responses.clone();
        let response = async move {
            let reply = match work {
                Ok((work, _counted)) => work.await,
                Err(rejection) => rejection,
            };
            drop(bytes);
            // The queue has capacity for every slot, so this fails only if the connection has
            // closed.
            let _ = responses.try_send((frame_of(id, reply), slot));
        };
        corelog_runtime::spawn_unboxed(response).detach();
        Ok(())
    }

    /// Reads the next frame, with the memory permit for its body.
    async fn receive(
        &self,
        reader: &mut Reader,
    ) -> Result<(Frame, Option<Permit>), ConnectionError> {
        let limits = match self.caller.names_this_node {
            true => &CALL_LIMITS,
            false => &SMALL_CALL_LIMITS,
        };
        let bytes = match reader.header(limits).await?.payload_length as usize {
            0..=SMALL_BODY_BYTES => None,
            length => Some(self.peers.inbound.bytes.acquire(length).await),
        };
        Ok((reader.next(limits, &Cell::new(0)).await?, bytes))
    }

    fn admit(&self, call: &PeerCall) -> Result<Permit, Reply> {
        let Peers { node, inbound, .. } = self.peers;
        let from = self.caller.id;
        let reject = |code, reason: String| {
            node.warn(format!("a request from node {from} is rejected: {reason}"));
            Reply::error(code, reason)
        };
        if !self.caller.names_this_node && call.kind != IDENTIFY {
            let reason = format!(
                "its handshake does not name node {}, so it may only ask who is there: see whether another \
                 program has the port of a node, and passes connections on",
                node.id
            );
            return Err(reject(ErrorCode::ClusterAuthorizationFailed, reason));
        }
        node.check_cluster(from, call.cluster_id.as_deref())
            .map_err(|reason| reject(ErrorCode::InconsistentClusterId, reason))?;
        inbound.calls.try_acquire(1).ok_or_else(|| {
            let reason = format!(
                "node {} has {CALLS_PER_THREAD} requests in flight: check whether its disk responds",
                node.id
            );
            reject(ErrorCode::ThrottlingQuotaExceeded, reason)
        })
    }
}

fn frame_of(id: u32, reply: Reply) -> Bytes {
    match reply.0 {
        Ok(body) => {
            let body_crc = crc32c::crc32c(&body);
            wire::frame(FrameKind::Response, id, &PeerAnswer { body_crc }, &body)
        }
        Err(error) => wire::error_frame(PeerCall::API, id, error),
    }
}

async fn write(
    mut writer: WriteHalf,
    mut responded: queue::Receiver<QueuedResponse>,
) -> ConnectionError {
    while let Some(first) = responded.recv().await {
        let others = std::iter::from_fn(|| responded.try_recv());
        let frames: Vec<_> = [first]
            .into_iter()
            .chain(others)
            .take(FRAMES_PER_WRITE)
            .collect();
        if let Err(broken) = wire::write(&mut writer, frames.iter().map(|it| &it.0)).await {
            return broken;
        }
    }
    ConnectionError::Closed
}
