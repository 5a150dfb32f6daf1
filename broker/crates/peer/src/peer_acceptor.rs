//! Routes an incoming peer connection from the accepting thread to the endpoint that its first
//! frame names.

use std::cell::RefCell;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use std::{io, mem};

use bytes::BytesMut;
use corelog_protocol::ShardId;
use corelog_protocol::native::peers::{PeerHello, PeerMessage};
use corelog_protocol::native::{FRAME_HEADER_BYTES, FrameHeader};
use corelog_runtime::tls::{TlsPorts, is_client_hello};
use corelog_runtime::{AcceptedSocket, Connection, Listener};
use corelog_telemetry::log_rate_limiter::LogRateLimiter;
use futures_util::FutureExt;
use futures_util::future::{Either, LocalBoxFuture, select};
use tokio::sync::mpsc;

use super::call::Endpoint;
use super::pending_connections::PendingConnections;
use super::wire::HANDSHAKE_LIMITS;

/// Connections queued per endpoint. Further ones are closed, and the peer reconnects.
const ENDPOINT_BACKLOG: usize = 256;
/// Limits on the connections to the inter-broker port that have not sent their first frame.
const PENDING_CONNECTIONS_MAX: usize = 64;
const FIRST_FRAME_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay after a failed accept, most likely caused by a lack of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// The buffer size for reading a first frame.
const READ_BYTES: usize = 256;

thread_local! {
    static HANDSHAKE_WARNINGS: RefCell<LogRateLimiter> = RefCell::default();
}

/// Sends connections to any endpoint of this node, from any thread.
#[derive(Clone, Debug)]
pub struct PeerAcceptor {
    metadata: mpsc::Sender<Incoming>,
    shards: Arc<[mpsc::Sender<Incoming>]>,
    tls: Arc<TlsPorts>,
    cleartext: Arc<CleartextCount>,
}

/// Each connection without TLS holds a clone of the `Arc`.
#[derive(Debug, Default)]
struct CleartextCount(Arc<()>);

/// The receiving ends of a [`PeerAcceptor`].
pub struct EndpointQueues {
    pub metadata: IncomingConnections,
    pub shards: Vec<IncomingConnections>,
}

/// The queue of connections for one endpoint.
#[derive(Debug)]
pub struct IncomingConnections(mpsc::Receiver<Incoming>);

/// A connection delivered to its endpoint. It is unauthenticated until [`serve`](super::serve)
/// completes the handshake.
#[derive(Debug)]
pub struct Incoming {
    pub(super) socket: AcceptedSocket,
    pub(super) bytes_read: BytesMut,
    pub(super) endpoint: Endpoint,
    pub(super) cleartext: Option<Arc<()>>,
}

/// Creates the acceptor and the endpoint queues of a node with `shards` shards.
pub fn peer_acceptor(shards: u16) -> (PeerAcceptor, EndpointQueues) {
    let endpoint = || {
        let (sender, receiver) = mpsc::channel(ENDPOINT_BACKLOG);
        (sender, IncomingConnections(receiver))
    };
    let (to_metadata, metadata) = endpoint();
    let (to_shards, shards): (Vec<_>, _) = (0..shards).map(|_| endpoint()).unzip();
    let peer_acceptor = PeerAcceptor {
        metadata: to_metadata,
        shards: to_shards.into(),
        tls: Arc::default(),
        cleartext: Arc::default(),
    };
    (peer_acceptor, EndpointQueues { metadata, shards })
}

impl IncomingConnections {
    /// `None` once all acceptors are dropped. Cancel safe.
    pub async fn next(&mut self) -> Option<Incoming> {
        self.0.recv().await
    }
}

impl PeerAcceptor {
    /// Lets [`PeerAcceptor::sort`] perform TLS handshakes, which may turn out to be clients'.
    pub fn with_tls(mut self, ports: TlsPorts) -> Self {
        self.tls = Arc::new(ports);
        self
    }

    /// The open connections from other nodes that have no TLS.
    pub fn cleartext_connections(&self) -> usize {
        Arc::strong_count(&self.cleartext.0) - 1
    }

    /// Whether a first frame with this header starts a peer connection.
    pub fn is_for(header: &FrameHeader) -> bool {
        header.api == PeerHello::API
            && header.metadata_length <= HANDSHAKE_LIMITS.max_metadata
            && header.payload_length == 0
    }

    /// Routes a connection, with the bytes already read. One that names no valid endpoint goes to
    /// the metadata thread, which responds with the error.
    pub fn pass(&self, socket: AcceptedSocket, bytes_read: BytesMut) {
        let to_shard = |shard: ShardId| {
            let sender = self.shards.get(usize::from(shard.get()))?;
            Some((Endpoint::Shard(shard), sender))
        };
        let wanted = match parse_first_frame(&bytes_read) {
            FirstFrame::Node(hello) => PeerHello::decode(hello).ok().and_then(|it| it.shard),
            FirstFrame::Unfinished | FirstFrame::Other => None,
        };
        let (endpoint, sender) = wanted
            .and_then(to_shard)
            .unwrap_or((Endpoint::Metadata, &self.metadata));
        let incoming = Incoming {
            cleartext: (!socket.is_tls()).then(|| Arc::clone(&self.cleartext.0)),
            socket,
            bytes_read,
            endpoint,
        };
        if sender.try_send(incoming).is_err() {
            tracing::debug!(
                ?endpoint,
                "closed a peer connection: the endpoint's queue is full or closed"
            );
        }
    }

    /// Reads the first frame, until `give_up` resolves, and routes a peer connection. Returns any
    /// other open connection with the bytes read, perhaps in the middle of its TLS handshake.
    pub async fn sort(
        &self,
        socket: AcceptedSocket,
        give_up: impl Future,
    ) -> Option<(AcceptedSocket, BytesMut)> {
        self.sort_boxed(socket, Box::pin(give_up.map(drop))).await
    }

    #[inline(never)]
    fn sort_boxed<'a>(
        &'a self,
        socket: AcceptedSocket,
        give_up: LocalBoxFuture<'a, ()>,
    ) -> LocalBoxFuture<'a, Option<(AcceptedSocket, BytesMut)>> {
        Box::pin(self.sort_unboxed(socket, give_up))
    }

    async fn sort_unboxed(
        &self,
        socket: AcceptedSocket,
        give_up: LocalBoxFuture<'_, ()>,
    ) -> Option<(AcceptedSocket, BytesMut)> {
        let mut socket = socket.into_connection().ok()?;
        let mut bytes_read = BytesMut::new();
        let is_node = {
            let reading = pin!(async {
                self.negotiate(&mut socket, &mut bytes_read).await?;
                read_first_frame(&mut socket, &mut bytes_read).await
            });
            match select(reading, give_up).await {
                Either::Left((is_node, _)) => is_node.ok()?,
                Either::Right(_) => false,
            }
        };
        let socket = socket.into_accepted().ok()?;
        if is_node {
            self.pass(socket, bytes_read);
            return None;
        }
        Some((socket, bytes_read))
    }

    /// Performs the TLS handshake, if the other side begins one.
    async fn negotiate(
        &self,
        socket: &mut Connection,
        bytes_read: &mut BytesMut,
    ) -> io::Result<()> {
        let Some((context, wanted)) = socket.local_addr().and_then(|it| self.tls.get(it)) else {
            return Ok(());
        };
        if !socket.detect_tls(bytes_read).await? {
            return Ok(());
        }
        let peer = socket.peer_addr();
        let handshake = async {
            socket.accept_tls(context, *wanted, &mem::take(bytes_read))?;
            socket.complete_handshake().await
        };
        handshake.await.map_err(|error| {
            let allowed = HANDSHAKE_WARNINGS.with_borrow_mut(|it| it.allow(corelog_runtime::now()));
            if let Some(suppressed) = allowed {
                tracing::warn!(%peer, %error, suppressed, "connection rejected");
            }
            io::Error::other(error)
        })
    }
}

/// The classification of a connection's first bytes.
enum FirstFrame<'a> {
    Unfinished,
    /// A peer connection, with its encoded `PeerHello`.
    Node(&'a [u8]),
    Other,
}

fn parse_first_frame(bytes: &[u8]) -> FirstFrame<'_> {
    let Some((head, body)) = bytes.split_first_chunk::<FRAME_HEADER_BYTES>() else {
        return FirstFrame::Unfinished;
    };
    match FrameHeader::decode(head, &HANDSHAKE_LIMITS) {
        Ok(header) if PeerAcceptor::is_for(&header) => body
            .get(..header.body_length())
            .map_or(FirstFrame::Unfinished, FirstFrame::Node),
        Ok(_) | Err(_) => FirstFrame::Other,
    }
}

/// Returns whether this is a peer connection.
async fn read_first_frame(socket: &mut Connection, bytes: &mut BytesMut) -> io::Result<bool> {
    loop {
        match parse_first_frame(bytes) {
            FirstFrame::Unfinished => {}
            FirstFrame::Node(_) => return Ok(true),
            // Closed at once, so that a node which may use cleartext calls again without delay.
            FirstFrame::Other if is_client_hello(bytes) == Some(true) => {
                return Err(io::ErrorKind::Unsupported.into());
            }
            FirstFrame::Other => return Ok(false),
        }
        bytes.reserve(READ_BYTES);
        if socket.read_buf(bytes).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

/// The accept loop of the dedicated inter-broker port.
#[inline(never)]
pub fn accept(listener: Listener, peer_acceptor: PeerAcceptor) -> LocalBoxFuture<'static, ()> {
    Box::pin(accept_unboxed(listener, peer_acceptor))
}

async fn accept_unboxed(listener: Listener, peer_acceptor: PeerAcceptor) {
    let pending = PendingConnections::default();
    let mut log_rate_limiter = LogRateLimiter::default();
    loop {
        let socket = match listener.accept().await {
            Ok(socket) => socket,
            Err(error) => {
                if let Some(suppressed) = log_rate_limiter.allow(corelog_runtime::now()) {
                    tracing::warn!(%error, suppressed, "cannot accept a node's connection");
                }
                corelog_runtime::sleep(ACCEPT_BACKOFF).await;
                continue;
            }
        };
        let (peer_acceptor, slot) = (
            peer_acceptor.clone(),
            pending.enter(PENDING_CONNECTIONS_MAX),
        );
        let sort = async move {
            let give_up = slot.during(corelog_runtime::sleep(FIRST_FRAME_TIMEOUT));
            if let Some((socket, bytes_read)) = peer_acceptor.sort(socket, give_up).await
                && matches!(parse_first_frame(&bytes_read), FirstFrame::Other)
            {
                // The handshake tells the client that this is the wrong port.
                peer_acceptor.pass(socket, bytes_read);
            }
        };
        corelog_runtime::spawn(sort).detach();
        // Let an evicted connection close before accepting the next.
        corelog_runtime::yield_now().await;
    }
}
