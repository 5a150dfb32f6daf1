//! The loopback ports of brokers and proxies.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;

const BACKLOG: u32 = 1024;
/// Backoff after a failed accept.
const PAUSE: Duration = Duration::from_millis(10);

/// A port that stays reserved while nothing listens on it, so that no outgoing connection takes it.
pub(crate) struct Port {
    pub(crate) address: SocketAddr,
    _reserved: TcpSocket,
}

/// Takes connections until it is closed or dropped.
pub(crate) struct Listener(JoinSet<()>);

impl Port {
    pub(crate) fn reserve() -> Result<Self> {
        let socket = bound((Ipv4Addr::LOCALHOST, 0).into()).context("cannot reserve a port")?;
        Ok(Self {
            address: socket.local_addr().context("cannot tell the port")?,
            _reserved: socket,
        })
    }

    /// Passes each connection to `take`.
    pub(crate) fn listen(
        &self,
        mut take: impl FnMut(TcpStream) + Send + 'static,
    ) -> Result<Listener> {
        let listener = bound(self.address).and_then(|socket| socket.listen(BACKLOG));
        let listener = listener.context("a proxy cannot listen")?;
        Ok(Listener(JoinSet::from_iter([async move {
            loop {
                match listener.accept().await {
                    Ok((connection, _)) => take(connection),
                    Err(error) => {
                        tracing::warn!(%error, "a proxy cannot accept a connection");
                        tokio::time::sleep(PAUSE).await;
                    }
                }
            }
        }])))
    }
}

impl Listener {
    /// Returns once the port refuses connections.
    pub(crate) async fn close(mut self) {
        self.0.shutdown().await;
    }
}

fn bound(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}
