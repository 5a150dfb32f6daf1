//! A loopback proxy between all clients and the broker that delays requests.
//!
//! When a request is trapped, the proxy closes the client's side, so the client retries on a new
//! connection. The broker's side stays open and receives the request's last bytes after a delay,
//! possibly during a later transaction. A zero delay simulates a lost response.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::{Bytes, BytesMut};
use corelog_protocol::native::{ApiKey, FRAME_HEADER_BYTES, FrameHeader, FrameKind, FrameLimits};
use serde::Serialize;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};

use super::lock;

/// How long the broker's answer to a late request is waited for.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Backoff after a failed accept.
const PAUSE: Duration = Duration::from_millis(10);
/// The minimum buffer capacity for a socket read.
const READ_BYTES: usize = 16 << 10;

/// Ends with all its connections when it is dropped.
pub(super) struct Proxy {
    address: SocketAddr,
    shared: Arc<Shared>,
    accepting: AbortHandle,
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
    broker: OnceLock<SocketAddr>,
    traps: Mutex<BTreeMap<ApiKey, Trap>>,
    late: Mutex<BTreeMap<ApiKey, DelayedRequestStats>>,
}

impl Proxy {
    /// Listens on a free port, which the broker must advertise. Closes all connections until the
    /// broker's address is set.
    pub(super) async fn start() -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await;
        let listener = listener.context("the proxy cannot listen")?;
        let shared = Arc::new(Shared::default());
        Ok(Self {
            address: listener.local_addr().context("the proxy's port")?,
            accepting: tokio::spawn(accept(listener, Arc::clone(&shared))).abort_handle(),
            shared,
        })
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(super) fn lead_to(&self, broker: SocketAddr) {
        let first = self.shared.broker.set(broker);
        first.expect("a proxy has one broker");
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

impl Drop for Proxy {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

async fn accept(listener: TcpListener, shared: Arc<Shared>) {
    let mut connections = JoinSet::new();
    loop {
        match listener.accept().await {
            Ok((client, _)) => {
                let shared = Arc::clone(&shared);
                // Clients crash and the broker is killed: either side's error only ends the
                // connection.
                connections.spawn(async move { relay(client, &shared).await.is_ok() });
            }
            Err(error) => {
                tracing::warn!(%error, "the proxy cannot accept a connection");
                tokio::time::sleep(PAUSE).await;
            }
        }
        while connections.try_join_next().is_some() {}
    }
}

async fn relay(client: TcpStream, shared: &Shared) -> io::Result<()> {
    let address = shared.broker.get().ok_or(io::ErrorKind::NotConnected)?;
    let (mut responses, mut to_broker) = split(TcpStream::connect(address).await?)?;
    let (requests, to_client) = split(client)?;
    // Both own their half of the client's side, which is closed when one of them ends.
    let (api, request, trap) = tokio::select! {
        caught = pass_requests(requests, &mut to_broker, shared) => caught?,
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
