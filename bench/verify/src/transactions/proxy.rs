//! A loopback proxy between all clients and the broker that delays requests.
//!
//! When a request is trapped, the proxy closes the client's side, so the client retries on a new
//! connection. The broker's side stays open and receives the request's last bytes after a delay,
//! possibly during a later transaction. A zero delay simulates a lost response.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use bytes::{Bytes, BytesMut};
use corelog_protocol::native::{ApiKey, FRAME_HEADER_BYTES, FrameHeader, FrameKind, FrameLimits};
use serde::Serialize;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::task::JoinSet;

use super::lock;
use crate::port::{Listener, Port};

/// How long the broker's answer to a late request is waited for.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The minimum buffer capacity for a socket read.
const READ_BYTES: usize = 16 << 10;

/// Ends with all its connections when it is dropped.
pub(super) struct Proxy {
    shared: Arc<Shared>,
    _listener: Listener,
}

/// The fault to inject into the next request of one API.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trap {
    /// Trailing bytes to delay, capped at the request's length.
    pub(super) late_bytes: usize,
    pub(super) delay: Duration,
}

/// Counts of one API's trapped requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct DelayedRequestStats {
    pub(crate) held: u64,
    /// Requests that the broker responded to. The others found it killed.
    pub(crate) delivered: u64,
    /// Delayed bytes of the delivered requests.
    pub(crate) delivered_bytes: u64,
}

#[derive(Default)]
struct Shared {
    traps: Mutex<BTreeMap<ApiKey, Trap>>,
    late: Mutex<BTreeMap<ApiKey, DelayedRequestStats>>,
}

impl Proxy {
    /// The broker must advertise `port`.
    pub(super) fn start(port: &Port, broker: SocketAddr) -> Result<Self> {
        let shared = Arc::new(Shared::default());
        let (of_connections, mut connections) = (Arc::clone(&shared), JoinSet::new());
        let _listener = port.listen(move |client| {
            connections.spawn(relay(client, broker, Arc::clone(&of_connections)));
            // Clients crash and the broker is killed: either side's error only ends the connection.
            while connections.try_join_next().is_some() {}
        })?;
        Ok(Self { shared, _listener })
    }

    /// For the next request of this API, on any connection. It replaces a trap that has caught
    /// nothing.
    pub(super) fn set_trap(&self, api: ApiKey, trap: Trap) {
        lock(&self.shared.traps).insert(api, trap);
    }

    pub(super) fn remove_traps(&self) {
        lock(&self.shared.traps).clear();
    }

    pub(super) fn late(&self) -> BTreeMap<ApiKey, DelayedRequestStats> {
        lock(&self.shared.late).clone()
    }
}

async fn relay(client: TcpStream, broker: SocketAddr, shared: Arc<Shared>) -> io::Result<()> {
    let (mut responses, mut to_broker) = split(TcpStream::connect(broker).await?)?;
    let (requests, to_client) = split(client)?;
    // Both own their half of the client's side, which is closed when one of them ends.
    let (api, request, trap) = tokio::select! {
        caught = pass_requests(requests, &mut to_broker, &shared) => caught?,
        ended = forward_responses(&mut responses, to_client) => return ended,
    };
    lock(&shared.late).entry(api).or_default().held += 1;
    let early = request.bytes.len().saturating_sub(trap.late_bytes);
    let (early, late) = request.bytes.split_at(early);
    to_broker.write_all(early).await?;
    tokio::time::sleep(trap.delay).await;
    to_broker.write_all(late).await?;
    let response = responses.response_to(request.header.correlation_id);
    tokio::time::timeout(RESPONSE_TIMEOUT, response).await??;
    let mut all = lock(&shared.late);
    let of_api = all.entry(api).or_default();
    of_api.delivered += 1;
    of_api.delivered_bytes += late.len() as u64;
    Ok(())
}

/// Forwards requests until one is trapped.
async fn pass_requests(
    mut requests: Frames,
    to_broker: &mut OwnedWriteHalf,
    shared: &Shared,
) -> io::Result<(ApiKey, Frame, Trap)> {
    loop {
        let request = requests.next().await?;
        let api = request.header.api_key();
        if let Some((api, trap)) = api.and_then(|api| lock(&shared.traps).remove_entry(&api)) {
            return Ok((api, request, trap));
        }
        to_broker.write_all(&request.bytes).await?;
    }
}

async fn forward_responses(
    responses: &mut Frames,
    mut to_client: OwnedWriteHalf,
) -> io::Result<()> {
    loop {
        to_client.write_all(&responses.next().await?.bytes).await?;
    }
}

fn split(socket: TcpStream) -> io::Result<(Frames, OwnedWriteHalf)> {
    socket.set_nodelay(true)?;
    let (socket, writing) = socket.into_split();
    let buffer = BytesMut::new();
    Ok((Frames { socket, buffer }, writing))
}

/// One direction of a connection.
struct Frames {
    socket: OwnedReadHalf,
    buffer: BytesMut,
}

struct Frame {
    header: FrameHeader,
    /// All of it, with the header.
    bytes: Bytes,
}

impl Frames {
    /// Cancel safe. EOF is an error.
    async fn next(&mut self) -> io::Result<Frame> {
        loop {
            if let Some(head) = self.buffer.first_chunk::<FRAME_HEADER_BYTES>() {
                let header = FrameHeader::decode(head, &FrameLimits::default().for_replies());
                let header = header.map_err(io::Error::other)?;
                let length = FRAME_HEADER_BYTES + header.body_length();
                if self.buffer.len() >= length {
                    let bytes = self.buffer.split_to(length).freeze();
                    return Ok(Frame { header, bytes });
                }
            }
            self.buffer.reserve(READ_BYTES);
            if self.socket.read_buf(&mut self.buffer).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }

    async fn response_to(&mut self, correlation_id: u32) -> io::Result<()> {
        loop {
            let header = self.next().await?.header;
            if header.kind != FrameKind::Push && header.correlation_id == correlation_id {
                return Ok(());
            }
        }
    }
}
