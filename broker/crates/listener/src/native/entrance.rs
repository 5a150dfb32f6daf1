//! The native port, which clients and the other nodes share.
//!
//! Nodes are let in from the first moment of the accepting thread to its last, whatever the limit of connections: a
//! broker needs its quorum to start and to stop. Clients are let in between. While the broker serves and has room, a
//! connection goes straight to the listener, which hands on a node's when it has read the first frame. At other times
//! the first frame is read here. While the start waits for other nodes, clients are told for what.

use std::cell::OnceCell;
use std::rc::Rc;
use std::time::Duration;

use bytes::BytesMut;
use corelog_peer::{Door, WaitingRoom};
use corelog_protocol::ErrorCode;
use corelog_protocol::native::{Encoder, ErrorResponse, FrameHeader, FrameLimits};
use corelog_runtime::{AcceptedSocket, Event, Listener, Progress, Task};
use corelog_shard::ConnectionLimit;
use corelog_telemetry::log_limit::LogLimit;

use super::server::Server;
use crate::options::{ListenerOptions, refused_politely};
use crate::server::{ACCEPT_PAUSE, Origin};

/// Clients that wait for the end of the start, at most: as many as the kernel would have kept unaccepted.
const WAITING_FOR_THE_START: usize = 1024;
/// How long a connection for which there is no room has to show that it is a node's.
const PATIENCE: Duration = Duration::from_millis(500);

/// How long a client waits for a start that waits for other nodes. Less than the clients' connection setup timeout.
const START_TIMEOUT: Duration = Duration::from_secs(4);

/// Accepts until it is dropped.
pub struct Entrance {
    porch: Rc<Porch>,
    _accepting: Task<()>,
}

struct Porch {
    door: Door,
    room: WaitingRoom,
    max_connections: usize,
    clients: OnceCell<Clients>,
    start: Progress,
    serving: Event,
}

/// Where clients go, and how many there are.
struct Clients {
    server: Rc<Server>,
    limit: Rc<ConnectionLimit>,
}

impl Entrance {
    /// Lets nodes through `door` from now on. Clients wait for `NativeListener::admit`.
    pub fn open(
        listener: Listener,
        door: Door,
        options: &ListenerOptions,
        start: Progress,
    ) -> Self {
        let porch = Rc::new(Porch {
            door,
            room: WaitingRoom::default(),
            max_connections: options.max_connections,
            clients: OnceCell::new(),
            start,
            serving: Event::new(),
        });
        Self {
            _accepting: corelog_runtime::spawn(Rc::clone(&porch).accept(listener)),
            porch,
        }
    }

    pub(super) fn admit(&self, server: Rc<Server>, limit: Rc<ConnectionLimit>) {
        let porch = &self.porch;
        server.shared.door.get_or_init(|| porch.door.clone());
        porch.clients.get_or_init(|| Clients { server, limit });
        porch.serving.set();
    }
}

impl Porch {
    async fn accept(self: Rc<Self>, listener: Listener) {
        let mut log_limit = LogLimit::default();
        loop {
            match listener.accept().await {
                Ok(socket) => self.welcome(socket).await,
                Err(error) => {
                    if let Some(suppressed) = log_limit.allow(corelog_runtime::now()) {
                        tracing::warn!(%error, suppressed, "cannot accept a connection");
                    }
                    corelog_runtime::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    async fn welcome(self: &Rc<Self>, socket: AcceptedSocket) {
        let porch = Rc::clone(self);
        let beyond_the_limit = refused_politely(self.max_connections);
        match self.clients.get() {
            Some(clients) if clients.has_room() => return clients.serve(socket, BytesMut::new()),
            Some(_) => {
                let place = self.room.enter(beyond_the_limit);
                let sort = async move {
                    let patience = place.during(corelog_runtime::sleep(PATIENCE));
                    porch.serve(porch.door.sort(socket, patience).await);
                };
                corelog_runtime::spawn(sort).detach();
            }
            None => {
                let places = WAITING_FOR_THE_START.min(self.max_connections + beyond_the_limit);
                let place = self.room.enter(places);
                let wait = async move {
                    let client = porch.door.sort(socket, porch.serving.wait()).await;
                    if let Some((socket, bytes_read)) = client {
                        porch.serve_after_start(socket, bytes_read).await;
                    }
                };
                corelog_runtime::spawn(place.during(wait)).detach();
            }
        }
        // Who has lost its place goes before the next one comes.
        corelog_runtime::yield_now().await;
    }

    async fn serve_after_start(&self, socket: AcceptedSocket, bytes_read: BytesMut) {
        while corelog_runtime::timeout(START_TIMEOUT, self.serving.wait())
            .await
            .is_err()
        {
            if self.start.is_waiting() {
                let message = format!("the broker is still starting: {}", self.start);
                refuse(socket, bytes_read, message).await;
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
    fn has_room(&self) -> bool {
        !self.server.is_stopping() && self.limit.open() < self.server.options.max_connections
    }

    /// During a stop it is just closed: new ones could keep the stop from ending.
    fn serve(&self, socket: AcceptedSocket, bytes_read: BytesMut) {
        let Self { server, limit } = self;
        if !server.is_stopping()
            && let Some((permit, refusal)) = server.admit(limit)
        {
            server.serve(socket, bytes_read, permit, Origin::Accepted, refusal);
        }
    }
}

/// Answers the request that `bytes` begin with by a retriable error. `None` if the client is gone, or not a native one.
async fn refuse(socket: AcceptedSocket, mut bytes: BytesMut, message: String) -> Option<()> {
    let limits = FrameLimits::default();
    let request = FrameHeader::decode(bytes.first_chunk()?, &limits).ok()?;
    let code = ErrorCode::LeaderNotAvailable;
    let (error, mut frame) = (ErrorResponse { code, message }, BytesMut::new());
    let encoded =
        Encoder::new(limits).error_frame(request.api, request.correlation_id, &error, &mut frame);
    encoded.ok()?;
    let mut socket = socket.into_connection().ok()?;
    let answered = async {
        socket.write_all(&frame).await.ok()?;
        // A socket that is closed with unread bytes is reset, and the answer may be lost.
        loop {
            bytes.clear();
            if socket.read_buf(&mut bytes).await.ok()? == 0 {
                return Some(());
            }
        }
    };
    corelog_runtime::timeout(PATIENCE, answered).await.ok()?
}
