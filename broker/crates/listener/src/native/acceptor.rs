//! The acceptor for the native ports, which clients and other brokers share.
//!
//! Inter-broker connections are accepted for the thread's whole lifetime, regardless of the
//! connection limit, because a broker needs the quorum to start and stop. Clients are served only
//! between startup and shutdown.
//!
//! While the broker is serving and below its limit, connections go straight to the listener, which
//! passes on inter-broker ones after the first frame. Otherwise the first frame is read here. If
//! startup is blocked on other nodes, clients get an error with the reason.

use std::cell::OnceCell;
use std::rc::Rc;
use std::time::Duration;

use bytes::BytesMut;
use corelog_peer::{PeerAcceptor, PendingConnections};
use corelog_protocol::ErrorCode;
use corelog_protocol::native::{Encoder, ErrorResponse, FrameHeader, FrameLimits};
use corelog_runtime::{AcceptedSocket, Event, Listener, Progress, Task};
use corelog_shard::ConnectionLimit;
use corelog_telemetry::log_rate_limiter::LogRateLimiter;

use super::server::Server;
use crate::options::{ListenerOptions, max_pending_rejections};
use crate::server::{ACCEPT_PAUSE, Origin};

/// The most clients that may wait for startup; the same as the kernel's listen backlog.
const STARTUP_BACKLOG: usize = 1024;
/// How long a connection above the limit has to identify itself as inter-broker.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_millis(500);

/// How long a client waits while startup is blocked on other nodes. Less than the clients'
/// connection setup timeout.
const START_TIMEOUT: Duration = Duration::from_secs(4);

/// Accepts connections until dropped.
pub struct Acceptor {
    state: Rc<AcceptorState>,
    _accepting: Vec<Task<()>>,
}

struct AcceptorState {
    peer_acceptor: PeerAcceptor,
    pending_connections: PendingConnections,
    max_connections: usize,
    clients: OnceCell<Clients>,
    start: Progress,
    serving: Event,
}

/// The client listener and its connection count.
struct Clients {
    server: Rc<Server>,
    limit: Rc<ConnectionLimit>,
}

impl Acceptor {
    /// Starts accepting inter-broker connections. Clients wait for `NativeListener::admit`.
    pub fn open(
        listeners: impl IntoIterator<Item = Listener>,
        peer_acceptor: PeerAcceptor,
        options: &ListenerOptions,
        start: Progress,
    ) -> Self {
        let state = Rc::new(AcceptorState {
            peer_acceptor,
            pending_connections: PendingConnections::default(),
            max_connections: options.max_connections,
            clients: OnceCell::new(),
            start,
            serving: Event::new(),
        });
        let accept = |listener| state.spawn_accept(listener);
        Self {
            _accepting: listeners.into_iter().map(accept).collect(),
            state,
        }
    }

    pub(super) fn admit(&self, server: Rc<Server>, limit: Rc<ConnectionLimit>) {
        let state = &self.state;
        server
            .shared
            .peer_acceptor
            .get_or_init(|| state.peer_acceptor.clone());
        state.clients.get_or_init(|| Clients { server, limit });
        state.serving.set();
    }
}

impl AcceptorState {
    /// Not generic, so that the loop is compiled in this crate.
    fn spawn_accept(self: &Rc<Self>, listener: Listener) -> Task<()> {
        corelog_runtime::spawn(Rc::clone(self).accept(listener))
    }

    async fn accept(self: Rc<Self>, listener: Listener) {
        let mut log_rate_limiter = LogRateLimiter::default();
        loop {
            match listener.accept().await {
                Ok(socket) => self.on_accept(socket).await,
                Err(error) => {
                    if let Some(suppressed) = log_rate_limiter.allow(corelog_runtime::now()) {
                        tracing::warn!(%error, suppressed, "cannot accept a connection");
                    }
                    if let Some(clients) = self.clients.get() {
                        clients.server.router.record_accept_failure();
                    }
                    corelog_runtime::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    async fn on_accept(self: &Rc<Self>, socket: AcceptedSocket) {
        let state = Rc::clone(self);
        let beyond_the_limit = max_pending_rejections(self.max_connections);
        match self.clients.get() {
            Some(clients) if clients.has_capacity(&socket) => {
                return clients.serve(socket, BytesMut::new());
            }
            Some(_) => {
                let slot = self.pending_connections.enter(beyond_the_limit);
                let sort = async move {
                    let max_wait = slot.during(corelog_runtime::sleep(HANDSHAKE_TIMEOUT));
                    state.serve(state.peer_acceptor.sort(socket, max_wait).await);
                };
                corelog_runtime::spawn(sort).detach();
            }
            None => {
                let slots = STARTUP_BACKLOG.min(self.max_connections + beyond_the_limit);
                let slot = self.pending_connections.enter(slots);
                let wait = async move {
                    let client = state.peer_acceptor.sort(socket, state.serving.wait()).await;
                    if let Some((socket, bytes_read)) = client {
                        state.serve_after_start(socket, bytes_read).await;
                    }
                };
                corelog_runtime::spawn(slot.during(wait)).detach();
            }
        }
        // Let an evicted connection close before accepting the next.
        corelog_runtime::yield_now().await;
    }

    async fn serve_after_start(&self, socket: AcceptedSocket, bytes_read: BytesMut) {
        while corelog_runtime::timeout(START_TIMEOUT, self.serving.wait())
            .await
            .is_err()
        {
            if self.start.is_waiting() {
                let message = format!("the broker is still starting: {}", self.start);
                reject(socket, bytes_read, message).await;
                return;
            }
        }
        self.serve(Some((socket, bytes_read)));
    }

    fn serve(&self, client: Option<(AcceptedSocket, BytesMut)>) {
        if let (Some((socket, bytes_read)), Some(clients)) = (client, self.clients.get()) {
            clients.serve(socket, bytes_read);
        }
    }
}

impl Clients {
    fn has_capacity(&self, socket: &AcceptedSocket) -> bool {
        !self.server.is_stopping() && self.server.exceeded_limit(&self.limit, socket).is_none()
    }

    /// Serves a client. During shutdown it is dropped instead, since new connections could delay
    /// shutdown indefinitely.
    fn serve(&self, socket: AcceptedSocket, bytes_read: BytesMut) {
        let Self { server, limit } = self;
        if !server.is_stopping()
            && let Some((permit, rejection)) = server.admit(limit, &socket)
        {
            server.serve(socket, bytes_read, permit, Origin::Accepted, rejection);
        }
    }
}

/// Fails the first request in `bytes` with a retriable error. `None` if the client has disconnected
/// or is not native.
async fn reject(socket: AcceptedSocket, mut bytes: BytesMut, message: String) -> Option<()> {
    let limits = FrameLimits::default();
    let request = FrameHeader::decode(bytes.first_chunk()?, &limits).ok()?;
    let code = ErrorCode::LeaderNotAvailable;
    let (error, mut frame) = (ErrorResponse { code, message }, BytesMut::new());
    let encoded =
        Encoder::new(limits).error_frame(request.api, request.correlation_id, &error, &mut frame);
    encoded.ok()?;
    let mut socket = socket.into_connection().ok()?;
    let exchange = async {
        socket.write_all(&frame).await.ok()?;
        // Closing a socket with unread bytes resets it, which may discard the response.
        loop {
            bytes.clear();
            if socket.read_buf(&mut bytes).await.ok()? == 0 {
                return Some(());
            }
        }
    };
    corelog_runtime::timeout(HANDSHAKE_TIMEOUT, exchange)
        .await
        .ok()?
}
