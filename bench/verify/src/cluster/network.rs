//! Fault-injecting proxies between brokers. Each broker is listed under its proxy's address, and
//! the proxy identifies the caller from the handshake. Clients bypass the proxies, so they can
//! still reach an isolated leader.
//!
//! Like TCP, a partitioned link holds its bytes and delivers them when it heals. A proxy refuses
//! connections only while its broker is down, because the controller treats a refused connection as
//! a dead broker.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use bytes::{Bytes, BytesMut};
use corelog_collections::InsertAll;
use corelog_protocol::native::peers::{PeerHello, PeerMessage};
use corelog_protocol::native::{FRAME_HEADER_BYTES, FrameHeader, FrameLimits};
use corelog_testbed::security::{ProxyTls, proxy_tls};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::port::{Listener, Port};

/// The socket read buffer size.
const READ_BYTES: usize = 64 << 10;
/// Reads that one direction of a connection holds; then the sender waits.
const READS_HELD: usize = 64;

/// A fault on the traffic from one broker to another, whichever side connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LinkFault {
    Held,
    Delayed(Duration),
    /// Existing and new connections are closed.
    Closed,
}

/// Source and destination broker ids.
pub(super) type Link = (i32, i32);

type LinkFaults = BTreeMap<Link, LinkFault>;

/// With or without TLS.
trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

#[derive(Default)]
pub(super) struct Network(watch::Sender<LinkFaults>);

impl Network {
    /// Applies the fault to `links` and clears it from all others.
    pub(super) fn inject_fault(&self, links: &[Link], fault: LinkFault) {
        let link_faults = links.iter().map(|link| (*link, fault)).insert_all();
        self.0.send_replace(link_faults);
    }

    pub(super) fn heal(&self) {
        self.0.send_replace(LinkFaults::new());
    }

    /// Forwards connections from `port` to broker `id`. They stay open when the listener closes.
    pub(super) fn proxy(&self, port: &Port, id: i32, broker: SocketAddr) -> Result<Listener> {
        let (tls, link_faults) = (proxy_tls()?, self.0.subscribe());
        port.listen(move |caller| {
            // Brokers are killed: an error only ends the connection.
            tokio::spawn(relay(caller, id, broker, tls.clone(), link_faults.clone()));
        })
    }
}

async fn relay(
    caller: TcpStream,
    id: i32,
    broker: SocketAddr,
    tls: Option<ProxyTls>,
    mut link_faults: watch::Receiver<LinkFaults>,
) -> io::Result<()> {
    caller.set_nodelay(true)?;
    let mut caller: Box<dyn Socket> = match &tls {
        Some(tls) => Box::new(tls.acceptor.accept(caller).await?),
        None => Box::new(caller),
    };
    let (from, greeting) = read_greeting(&mut caller).await?;
    let called = TcpStream::connect(broker).await?;
    called.set_nodelay(true)?;
    let called: Box<dyn Socket> = match &tls {
        Some(tls) => Box::new(tls.connector.connect(broker.ip().into(), called).await?),
        None => Box::new(called),
    };
    let (calls, to_caller) = tokio::io::split(caller);
    let (responses, to_called) = tokio::io::split(called);
    let (there, back) = ((from, id), (id, from));
    let mut directions = JoinSet::new();
    directions.spawn(pass(greeting, calls, to_called, there, link_faults.clone()));
    directions.spawn(pass(
        Bytes::new(),
        responses,
        to_caller,
        back,
        link_faults.clone(),
    ));
    let is_closed = |all: &LinkFaults| {
        [there, back]
            .iter()
            .any(|link| all.get(link) == Some(&LinkFault::Closed))
    };
    tokio::select! {
        _ = link_faults.wait_for(is_closed) => {}
        _ = directions.join_all() => {}
    }
    Ok(())
}

/// Reads the handshake. Returns the caller's broker id and the bytes read.
async fn read_greeting(caller: &mut impl Socket) -> io::Result<(i32, Bytes)> {
    let mut head = [0; FRAME_HEADER_BYTES];
    caller.read_exact(&mut head).await?;
    let header = FrameHeader::decode(&head, &FrameLimits::default()).map_err(io::Error::other)?;
    let mut metadata = vec![0; header.metadata_length as usize];
    caller.read_exact(&mut metadata).await?;
    let hello = PeerHello::decode(&metadata).map_err(io::Error::other)?;
    Ok((hello.from.get(), [&head[..], &metadata].concat().into()))
}

/// Relays one direction of a connection. EOF is queued as an empty chunk, so faults delay it like
/// data.
async fn pass(
    first: Bytes,
    mut source: impl AsyncRead + Unpin,
    mut sink: impl AsyncWrite + Unpin,
    link: Link,
    mut link_faults: watch::Receiver<LinkFaults>,
) {
    let (enter, mut under_way) = mpsc::channel(READS_HELD);
    let reading = async {
        let mut buffer = BytesMut::from(first);
        loop {
            if buffer.is_empty() {
                buffer.reserve(READ_BYTES);
                let _ended = source.read_buf(&mut buffer).await;
            }
            let is_end = buffer.is_empty();
            let read = (Instant::now(), buffer.split().freeze());
            if enter.send(read).await.is_err() || is_end {
                return;
            }
        }
    };
    let writing = async move {
        while let Some((sent, bytes)) = under_way.recv().await {
            let passes = link_faults.wait_for(|all| all.get(&link) != Some(&LinkFault::Held));
            match passes.await.map(|all| all.get(&link).copied()) {
                Ok(Some(LinkFault::Delayed(delay))) => tokio::time::sleep_until(sent + delay).await,
                Ok(None) => {}
                Ok(Some(_)) | Err(_) => break,
            }
            if bytes.is_empty()
                || sink.write_all(&bytes).await.is_err()
                || sink.flush().await.is_err()
            {
                break;
            }
        }
        drop(under_way);
        let _ = sink.shutdown().await;
    };
    tokio::join!(reading, writing);
}
