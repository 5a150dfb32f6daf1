//! Routes an incoming peer connection from the accepting thread to the endpoint that its first
//! frame names.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use corelog_protocol::ShardId;
use corelog_protocol::native::peers::{PeerHello, PeerMessage};
use corelog_protocol::native::{FRAME_HEADER_BYTES, FrameHeader};
use corelog_runtime::{AcceptedSocket, Connection, Listener};
use corelog_telemetry::log_limit::LogLimit;
use futures_util::future::{Either, LocalBoxFuture, select};
use tokio::sync::mpsc;

use super::call::Seat;
use super::waiting_room::WaitingRoom;
use super::wire::GREETING;

/// Connections queued per endpoint. Further ones are closed, and the peer reconnects.
const WAITING_FOR_A_SEAT: usize = 256;
/// Limits on the connections to the inter-broker port that have not sent their first frame.
const SILENT: usize = 64;
const FIRST_FRAME_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay after a failed accept, most likely caused by a lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The buffer size for reading a first frame.
const READ_BYTES: usize = 256;

/// Sends connections to any endpoint of this node, from any thread.
#[derive(Clone, Debug)]
pub struct Door {
    metadata: mpsc::Sender<Incoming>,
    shards: Arc<[mpsc::Sender<Incoming>]>,
}

/// The receiving ends of a [`PeerAcceptor`].
pub struct Seats {
    pub metadata: Arrivals,
    pub shards: Vec<Arrivals>,
}

/// The queue of connections for one endpoint.
#[derive(Debug)]
pub struct Arrivals(mpsc::Receiver<Incoming>);

/// A connection delivered to its endpoint. It is unauthenticated until [`serve`](super::serve)
/// completes the handshake.
#[derive(Debug)]
pub struct Incoming {
    pub(super) socket: AcceptedSocket,
    pub(super) bytes_read: BytesMut,
    pub(super) seat: Seat,
}

/// Creates the acceptor and the endpoint queues of a node with `shards` shards.
pub fn door(shards: u16) -> (Door, Seats) {
    let seat = || {
        let (sender, receiver) = mpsc::channel(WAITING_FOR_A_SEAT);
        (sender, Arrivals(receiver))
    };
    let (to_metadata, metadata) = seat();
    let (to_shards, shards): (Vec<_>, _) = (0..shards).map(|_| seat()).unzip();
    let door = Door {
        metadata: to_metadata,
        shards: to_shards.into(),
    };
    (door, Seats { metadata, shards })
}

impl Arrivals {
    /// `None` once all acceptors are dropped. Cancel safe.
    pub async fn next(&mut self) -> Option<Incoming> {
        self.0.recv().await
    }
}

impl Door {
    /// Whether a first frame with this header starts a peer connection.
    pub fn is_for(header: &FrameHeader) -> bool {
        header.api == PeerHello::API
            && header.metadata_length <= GREETING.max_metadata
            && header.payload_length == 0
    }

    /// Routes a connection, with the bytes already read. One that names no valid endpoint goes to
    /// the metadata thread, which responds with the error.
    pub fn pass(&self, socket: AcceptedSocket, bytes_read: BytesMut) {
        let to_shard = |shard: ShardId| {
            let sender = self.shards.get(usize::from(shard.get()))?;
            Some((Seat::Shard(shard), sender))
        };
        let wanted = match opening(&bytes_read) {
            Opening::Node(hello) => PeerHello::decode(hello).ok().and_then(|it| it.shard),
            Opening::Unfinished | Opening::Other => None,
        };
        let (seat, sender) = wanted
            .and_then(to_shard)
            .unwrap_or((Seat::Metadata, &self.metadata));
        let incoming = Incoming {
            socket,
            bytes_read,
            seat,
        };
        if sender.try_send(incoming).is_err() {
            tracing::debug!(?seat, "closed a peer connection: the endpoint's queue is full or closed");
        }
    }

    /// Reads the first frame, until `give_up` resolves, and routes a peer connection. Returns any
    /// other open connection with the bytes read.
    pub async fn sort(
        &self,
        socket: AcceptedSocket,
        patience: impl Future,
    ) -> Option<(AcceptedSocket, BytesMut)> {
        let mut socket = socket.into_connection().ok()?;
        let mut bytes_read = BytesMut::new();
        let is_node = {
            let reading = pin!(read_opening(&mut socket, &mut bytes_read));
            match select(reading, pin!(patience)).await {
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
}

/// The classification of a connection's first bytes.
enum Opening<'a> {
    Unfinished,
    /// A peer connection, with its encoded `PeerHello`.
    Node(&'a [u8]),
    Other,
}

fn opening(bytes: &[u8]) -> Opening<'_> {
    let Some((head, body)) = bytes.split_first_chunk::<FRAME_HEADER_BYTES>() else {
        return Opening::Unfinished;
    };
    match FrameHeader::decode(head, &GREETING) {
        Ok(header) if Door::is_for(&header) => body
            .get(..header.body_length())
            .map_or(Opening::Unfinished, Opening::Node),
        Ok(_) | Err(_) => Opening::Other,
    }
}

/// Returns whether this is a peer connection.
async fn read_opening(socket: &mut Connection, bytes: &mut BytesMut) -> io::Result<bool> {
    loop {
        bytes.reserve(READ_BYTES);
        if socket.read_buf(bytes).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        match opening(bytes) {
            Opening::Unfinished => {}
            Opening::Node(_) => return Ok(true),
            Opening::Other => return Ok(false),
        }
    }
}

/// The accept loop of the dedicated inter-broker port.
pub fn accept(listener: Listener, door: Door) -> LocalBoxFuture<'static, ()> {
    Box::pin(accept_unboxed(listener, door))
}

async fn accept_unboxed(listener: Listener, door: Door) {
    let room = WaitingRoom::default();
    let mut log_limit = LogLimit::default();
    loop {
        let socket = match listener.accept().await {
            Ok(socket) => socket,
            Err(error) => {
                if let Some(suppressed) = log_limit.allow(corelog_runtime::now()) {
                    tracing::warn!(%error, suppressed, "cannot accept a node's connection");
                }
                corelog_runtime::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let (door, place) = (door.clone(), room.enter(SILENT));
        let sort = async move {
            let patience = place.during(corelog_runtime::sleep(FIRST_FRAME_TIMEOUT));
            if let Some((socket, bytes_read)) = door.sort(socket, patience).await
                && matches!(opening(&bytes_read), Opening::Other)
            {
                // The handshake tells the client that this is the wrong port.
                door.pass(socket, bytes_read);
            }
        };
        corelog_runtime::spawn(sort).detach();
        // Let an evicted connection close before accepting the next.
        corelog_runtime::yield_now().await;
    }
}
