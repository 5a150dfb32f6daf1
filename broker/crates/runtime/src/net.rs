//! TCP listeners and connections, and connection migration between shards.
//!
//! A [`Connection`] is bound to its executor. An [`AcceptedSocket`] is unbound, and can be sent to
//! the thread that should serve it. Data moves through non-blocking system calls; the executor only
//! reports readiness. The kernel therefore never holds a caller's buffer, any future here may be
//! dropped, and a cancelled read loses no data.
//!
//! On a simulated executor, the same types use the simulated network.

mod by_local_address;
mod encryption;
mod socket_buffers;
mod stream;

use std::cell::{OnceCell, RefCell};
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::{SocketAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::BufMut;
use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};

use super::backend::{self, Backend};
use super::sim::{SimulatedListener, SimulatedPort, SimulatedSocket, SimulatedStream};
use super::tls::Session;
use super::{engine, real, yield_now};
pub use by_local_address::ByLocalAddress;
pub use socket_buffers::{SocketBufferOptions, SocketBuffers, SocketClass};
use stream::Stream;
pub(crate) use stream::Transport;

/// The listen(2) backlog.
const BACKLOG: i32 = 1024;
/// How long `bind` retries on EADDRINUSE.
const BIND_TIMEOUT: Duration = Duration::from_secs(2);

/// A listening socket that belongs to no executor yet. Bind before the shards start, so that a port
/// in use fails startup. Clones share one accept queue.
#[derive(Debug)]
pub struct ListeningSocket(Bound);

#[derive(Debug)]
enum Bound {
    Real(TcpListener),
    Simulated(SimulatedPort),
}

impl ListeningSocket {
    /// Binds and listens; port 0 picks a free port. Retries briefly if the address is in use,
    /// because the kernel tears down a killed process's rings, and so its sockets, asynchronously.
    pub fn bind(address: SocketAddr) -> io::Result<Self> {
        if let Some(Backend::Simulated(core)) = backend::current() {
            return Ok(Self(Bound::Simulated(SimulatedPort::bind(&core, address)?)));
        }
        let give_up = std::time::Instant::now() + BIND_TIMEOUT;
        loop {
            match Self::try_bind(address) {
                Err(error)
                    if error.kind() == io::ErrorKind::AddrInUse
                        && std::time::Instant::now() < give_up =>
                {
                    std::thread::sleep(BIND_TIMEOUT / 100);
                }
                bound => return bound,
            }
        }
    }

    fn try_bind(address: SocketAddr) -> io::Result<Self> {
        let socket = Socket::new(
            Domain::for_address(address),
            Type::STREAM,
            Some(Protocol::TCP),
        )?;
        // Allow binding while connections of the previous run are in TIME_WAIT.
        socket.set_reuse_address(true)?;
        socket.bind(&address.into())?;
        socket.listen(BACKLOG)?;
        Ok(Self(Bound::Real(socket.into())))
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Bound::Real(socket) => socket.local_addr(),
            Bound::Simulated(port) => Ok(port.local_addr()),
        }
    }

    pub fn try_clone(&self) -> io::Result<Self> {
        Ok(Self(match &self.0 {
            Bound::Real(socket) => Bound::Real(socket.try_clone()?),
            Bound::Simulated(port) => Bound::Simulated(port.try_clone()?),
        }))
    }

    /// Listens on this thread's executor.
    pub fn into_listener(self) -> io::Result<Listener> {
        Ok(Listener(match self.0 {
            Bound::Real(socket) => Listening::Real {
                local_addr: socket.local_addr()?,
                acceptor: engine::Acceptor::new(socket)?,
            },
            Bound::Simulated(port) => Listening::Simulated(port.into_listener()?),
        }))
    }
}

/// Accepts connections on this executor.
pub struct Listener(Listening);

enum Listening {
    Real {
        acceptor: engine::Acceptor,
        local_addr: SocketAddr,
    },
    Simulated(SimulatedListener),
}

impl Listener {
    pub fn bind(address: SocketAddr) -> io::Result<Self> {
        ListeningSocket::bind(address)?.into_listener()
    }

    pub fn local_addr(&self) -> SocketAddr {
        match &self.0 {
            Listening::Real { local_addr, .. } => *local_addr,
            Listening::Simulated(listener) => listener.local_addr(),
        }
    }

    /// Accepts the next connection, skipping those that failed in the backlog. Errors such as
    /// EMFILE are transient: back off and retry. Cancel safe; call it from one task only.
    pub async fn accept(&self) -> io::Result<AcceptedSocket> {
        match &self.0 {
            Listening::Real { acceptor, .. } => loop {
                let socket = poll_fn(|context| acceptor.poll_accept(context)).await;
                match socket.and_then(AcceptedSocket::from_std) {
                    Err(error) if is_connection_error(&error) => yield_now().await,
                    accepted => return accepted,
                }
            },
            Listening::Simulated(listener) => {
                let (socket, peer_addr) = poll_fn(|context| listener.poll_accept(context)).await?;
                Ok(AcceptedSocket {
                    socket: Accepted::Simulated(socket),
                    peer_addr,
                    session: None,
                })
            }
        }
    }
}

/// Whether an accept error affects only the new connection. Linux returns connections that were
/// reset in the backlog, such as a load balancer's health checks, and getpeername(2) then fails
/// with ENOTCONN. accept(2) also reports network errors pending on the new socket.
fn is_connection_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::NotConnected
            | io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::HostUnreachable
            | io::ErrorKind::NetworkUnreachable
            | io::ErrorKind::NetworkDown
    ) || matches!(
        error.raw_os_error(),
        Some(libc::EPROTO | libc::EHOSTDOWN | libc::ENONET)
    )
}

/// A connected socket that belongs to no executor, and can move to another thread. The caller must
/// pass along any bytes already read.
#[derive(Debug)]
pub struct AcceptedSocket {
    socket: Accepted,
    peer_addr: SocketAddr,
    session: Option<Box<Session>>,
}

#[derive(Debug)]
enum Accepted {
    /// Shared with the previous executor's readiness poll, until that is cancelled.
    Real(Arc<OwnedFd>),
    Simulated(SimulatedSocket),
}

impl AcceptedSocket {
    fn from_std(socket: std::net::TcpStream) -> io::Result<Self> {
        let peer_addr = socket.peer_addr()?;
        Ok(Self {
            socket: Accepted::Real(Arc::new(socket.into())),
            peer_addr,
            session: None,
        })
    }

    pub fn peer_addr(&self) -> SocketAddr {
        self.peer_addr
    }

    /// Whether the peer is on this host.
    #[doc(hidden)]
    pub fn is_local(&self) -> bool {
        let peer = self.peer_addr.ip();
        peer.to_canonical().is_loopback()
            || match &self.socket {
                Accepted::Real(socket) => SockRef::from(socket)
                    .local_addr()
                    .is_ok_and(|it| it.as_socket().is_some_and(|it| it.ip() == peer)),
                Accepted::Simulated(_) => false,
            }
    }

    #[doc(hidden)]
    pub fn is_tls(&self) -> bool {
        self.session.is_some()
    }

    /// Binds the socket to this thread's executor.
    pub fn into_connection(self) -> io::Result<Connection> {
        let stream = match self.socket {
            Accepted::Real(socket) => {
                SockRef::from(&socket).set_tcp_nodelay(true)?;
                Transport::Real(real::TcpStream::from_socket(socket), self.peer_addr)
            }
            Accepted::Simulated(socket) => Transport::Simulated(socket.into_stream()?),
        };
        Ok(Connection::new(stream, self.session))
    }
}

/// A TCP connection on this executor. `TCP_NODELAY` is set, because the broker coalesces responses
/// itself.
#[derive(Debug)]
pub struct Connection {
    stream: Rc<Stream>,
}

impl Connection {
    pub async fn connect(address: SocketAddr) -> io::Result<Self> {
        let stream = match backend::expect_current() {
            Backend::Real => {
                let stream = real::TcpStream::connect(address).await?;
                stream.with_socket(|socket| socket.set_tcp_nodelay(true))?;
                Transport::Real(stream, address)
            }
            Backend::Simulated(core) => {
                Transport::Simulated(SimulatedStream::connect(&core, address).await?)
            }
        };
        Ok(Self::new(stream, None))
    }

    fn new(transport: Transport, session: Option<Box<Session>>) -> Self {
        let session = session.map_or_else(OnceCell::new, |it| RefCell::new(it).into());
        Self {
            stream: Rc::new(Stream { transport, session }),
        }
    }

    /// Reads at least one byte, or returns 0 if the peer has closed. Cancel safe.
    pub async fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.stream.read(buffer).await
    }

    /// As [`Connection::read`], into the spare capacity, which the caller has reserved.
    pub async fn read_buf(&mut self, buffer: &mut impl BufMut) -> io::Result<usize> {
        self.stream.read_buf(buffer).await
    }

    /// Writes all parts, in one system call if possible. After cancellation or an error, an unknown
    /// prefix has been sent, so close the connection.
    pub async fn write_all_vectored(&mut self, parts: &mut [IoSlice<'_>]) -> io::Result<()> {
        self.stream.write_all_vectored(parts).await
    }

    pub async fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream
            .write_all_vectored(&mut [IoSlice::new(bytes)])
            .await
    }

    /// Halves for a task that reads and a task that writes.
    pub fn split(self) -> (ReadHalf, WriteHalf) {
        (ReadHalf(Rc::clone(&self.stream)), WriteHalf(self.stream))
    }

    /// Detaches the socket from this executor. The caller must pass along any bytes already read.
    pub fn into_accepted(self) -> io::Result<AcceptedSocket> {
        let stream = match Rc::try_unwrap(self.stream) {
            Ok(stream) => stream,
            Err(_) => unreachable!("a whole connection is the only owner of its stream"),
        };
        let session = stream.session.into_inner().map(RefCell::into_inner);
        match stream.transport {
            Transport::Real(stream, peer_addr) => Ok(AcceptedSocket {
                peer_addr,
                socket: Accepted::Real(stream.into_descriptor()?),
                session,
            }),
            Transport::Simulated(stream) => Ok(AcceptedSocket {
                peer_addr: stream.peer_addr(),
                socket: Accepted::Simulated(stream.into_socket()),
                session,
            }),
        }
    }

    pub fn peer_addr(&self) -> SocketAddr {
        self.stream.transport.peer_addr()
    }

    /// Whether the peer is on this host.
    #[doc(hidden)]
    pub fn is_local(&self) -> bool {
        let peer = self.peer_addr().ip();
        peer.to_canonical().is_loopback() || self.local_addr().is_some_and(|it| it.ip() == peer)
    }

    /// Bytes written that the peer has not read. Only a simulated connection knows.
    #[doc(hidden)]
    pub fn bytes_unread_by_peer(&self) -> Option<usize> {
        match &self.stream.transport {
            Transport::Real(..) => None,
            Transport::Simulated(stream) => Some(stream.bytes_unread_by_peer()),
        }
    }

    /// The local address of the connection, if known.
    pub fn local_addr(&self) -> Option<SocketAddr> {
        self.stream.transport.local_addr()
    }

    pub fn set_nodelay(&self, nodelay: bool) -> io::Result<()> {
        match &self.stream.transport {
            Transport::Real(stream, _) => {
                stream.with_socket(|socket| socket.set_tcp_nodelay(nodelay))
            }
            Transport::Simulated(_) => Ok(()),
        }
    }

    /// Enables TCP keepalive with `idle` as both idle time and interval. Three unanswered probes
    /// close the connection.
    pub fn set_keepalive(&self, idle: Duration) -> io::Result<()> {
        match &self.stream.transport {
            Transport::Real(stream, _) => {
                let keepalive = TcpKeepalive::new()
                    .with_time(idle)
                    .with_interval(idle)
                    .with_retries(3);
                stream.with_socket(|socket| socket.set_tcp_keepalive(&keepalive))
            }
            Transport::Simulated(stream) => {
                stream.set_keepalive(idle);
                Ok(())
            }
        }
    }

    /// Shuts down both directions, which wakes pending reads and writes.
    pub fn shutdown(&self) -> io::Result<()> {
        self.stream.transport.shutdown()
    }
}

/// The half of a [`Connection`] that reads.
#[derive(Debug)]
pub struct ReadHalf(Rc<Stream>);

impl ReadHalf {
    /// See [`Connection::read`].
    pub async fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).await
    }

    /// See [`Connection::read_buf`].
    pub async fn read_buf(&mut self, buffer: &mut impl BufMut) -> io::Result<usize> {
        self.0.read_buf(buffer).await
    }

    /// One poll of [`ReadHalf::read_buf`].
    #[doc(hidden)]
    #[inline]
    pub fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut impl BufMut,
    ) -> Poll<io::Result<usize>> {
        self.0.poll_read(context, buffer)
    }

    /// Pending while a read is known to block, so that the caller need not prepare a buffer.
    #[doc(hidden)]
    #[inline]
    pub fn poll_readable(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.poll_readable(context)
    }

    pub fn peer_addr(&self) -> SocketAddr {
        self.0.transport.peer_addr()
    }

    /// See [`Connection::shutdown`]: stops the other half too.
    pub fn shutdown(&self) -> io::Result<()> {
        self.0.transport.shutdown()
    }

    /// Reunites the halves; `None` if they belong to different connections.
    pub fn unsplit(self, other: WriteHalf) -> Option<Connection> {
        Rc::ptr_eq(&self.0, &other.0).then_some(Connection { stream: self.0 })
    }
}

/// The half of a [`Connection`] that writes.
#[derive(Debug)]
pub struct WriteHalf(Rc<Stream>);

impl WriteHalf {
    /// Prefetches the state that a write needs.
    #[doc(hidden)]
    #[inline]
    pub fn prefetch(&self) {
        crate::prefetch(&*self.0);
    }

    /// See [`Connection::write_all_vectored`].
    pub async fn write_all_vectored(&mut self, parts: &mut [IoSlice<'_>]) -> io::Result<()> {
        self.0.write_all_vectored(parts).await
    }

    /// Waits until the socket is writable, and writes as much as it accepts. At least one part must
    /// be non-empty. With TLS, [`WriteHalf::flush`] must follow the last write. Cancel safe.
    pub async fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        poll_fn(|context| self.poll_write(context, parts)).await
    }

    /// One poll of [`WriteHalf::write_vectored`].
    #[doc(hidden)]
    #[inline]
    pub fn poll_write(
        &mut self,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.0.poll_write(context, parts)
    }

    /// Waits until the socket has taken all that was encrypted. Cancel safe.
    pub async fn flush(&mut self) -> io::Result<()> {
        poll_fn(|context| self.poll_flush(context)).await
    }

    /// One poll of [`WriteHalf::flush`].
    #[doc(hidden)]
    #[inline]
    pub fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.poll_flush(context)
    }

    pub async fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all_vectored(&mut [IoSlice::new(bytes)]).await
    }

    pub fn peer_addr(&self) -> SocketAddr {
        self.0.transport.peer_addr()
    }

    /// See [`Connection::local_addr`].
    pub fn local_addr(&self) -> Option<SocketAddr> {
        self.0.transport.local_addr()
    }

    /// See [`Connection::shutdown`]: stops the other half too.
    pub fn shutdown(&self) -> io::Result<()> {
        self.0.transport.shutdown()
    }

    /// Sends FIN. The read half stays usable.
    pub fn shutdown_write(&self) -> io::Result<()> {
        if let Some(tls) = self.0.tls() {
            tls.notify_close();
        }
        self.0.transport.shutdown_write()
    }

    /// Makes the close send a reset, so that the peer's next write fails. After FIN alone, that write
    /// would succeed and be lost. The simulator ignores this.
    #[doc(hidden)]
    pub fn reset_on_close(&self) -> io::Result<()> {
        match &self.0.transport {
            Transport::Real(stream, _) => {
                stream.with_socket(|socket| socket.set_linger(Some(Duration::ZERO)))
            }
            Transport::Simulated(_) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
