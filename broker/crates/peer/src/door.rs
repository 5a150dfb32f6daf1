//! The way of a node's connection from the thread that accepted it to the seat that it asks for.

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

/// Connections that wait for one seat to take them up. One more is closed, and its caller dials again.
const WAITING_FOR_A_SEAT: usize = 256;
/// Connections to a port for nodes alone whose first frame has not come, and how long it may take.
const SILENT: usize = 64;
const FIRST_FRAME_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after an accept failed: most likely the process has no file descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Room for one read of a first frame.
const READ_BYTES: usize = 256;

/// Leads to every seat of this node, from any thread.
#[derive(Clone, Debug)]
pub struct Door {
    metadata: mpsc::Sender<Incoming>,
    shards: Arc<[mpsc::Sender<Incoming>]>,
}

/// The other side of a [`Door`].
pub struct Seats {
    pub metadata: Arrivals,
    pub shards: Vec<Arrivals>,
}

/// The connections for one seat.
#[derive(Debug)]
pub struct Arrivals(mpsc::Receiver<Incoming>);

/// A connection that has come to its seat. It is a stranger's until [`serve`](super::serve) has greeted it.
#[derive(Debug)]
pub struct Incoming {
    pub(super) socket: AcceptedSocket,
    pub(super) bytes_read: BytesMut,
    pub(super) seat: Seat,
}

/// The door of a node with so many shards.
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
    /// `None` once nobody accepts any more. Cancel safe.
    pub async fn next(&mut self) -> Option<Incoming> {
        self.0.recv().await
    }
}

impl Door {
    /// Whether a connection whose first frame has this header is a node's.
    pub fn is_for(header: &FrameHeader) -> bool {
        header.api == PeerHello::API
            && header.metadata_length <= GREETING.max_metadata
            && header.payload_length == 0
    }

    /// Hands a connection on, with all that was read of it. One that names no seat of this node goes to the metadata
    /// thread, which tells it so.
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
            tracing::debug!(?seat, "a node's connection is closed: its seat takes none");
        }
    }

    /// Reads until it shows whose connection this is, or until `patience` ends, and hands on a node's. Any other
    /// comes back with what was read of it, unless it has ended.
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

/// What the first bytes of a connection say.
enum Opening<'a> {
    Unfinished,
    /// With the table of its greeting.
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

/// Whether a node has connected.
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

/// Accepts on a port for nodes alone, for as long as it is polled.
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
                // To be told that this is the wrong port.
                door.pass(socket, bytes_read);
            }
        };
        corelog_runtime::spawn(sort).detach();
        // Who has lost its place goes before the next one comes.
        corelog_runtime::yield_now().await;
    }
}
