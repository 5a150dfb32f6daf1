//! Sockets on non-blocking system calls. The executor only reports readiness, so an idle
//! connection holds no buffer, and dropping a future loses no data.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::FutureExt;
use socket2::{Domain, SockRef, Type};

use super::super::real::send_now;
use super::executor::current;
use super::operations::{Interest, Operation};
use super::sleep;

/// The retry interval for sending on a full socket that the peer has half-closed. io_uring always
/// reports POLLRDHUP, so polling for POLLOUT would spin.
const HALF_CLOSED_RETRY: Duration = Duration::from_millis(2);

/// A connection of this executor. One task at a time receives, and one sends.
pub(crate) struct Socket {
    incoming: Direction,
    outgoing: Direction,
}

impl Socket {
    pub(crate) fn new(socket: Arc<OwnedFd>) -> Self {
        Self {
            incoming: Direction::new(Arc::clone(&socket), Interest::Readable),
            outgoing: Direction::new(socket, Interest::Writable),
        }
    }

    /// Never fails, as a duplicate would at the limit of open files.
    pub(crate) fn into_descriptor(self) -> io::Result<Arc<OwnedFd>> {
        Ok(self.incoming.socket)
    }

    pub(crate) async fn connect(address: SocketAddr) -> io::Result<Self> {
        let socket = socket2::Socket::new(
            Domain::for_address(address),
            Type::STREAM.nonblocking(),
            None,
        )?;
        match socket.connect(&address.into()) {
            Err(error) if error.raw_os_error() != Some(libc::EINPROGRESS) => return Err(error),
            _ => {}
        }
        let socket = Self::new(Arc::new(socket.into()));
        socket.outgoing.would_block.set(true);
        let failure =
            poll_fn(|context| socket.outgoing.poll(context, |it| it.take_error())).await?;
        failure.map_or(Ok(socket), Err)
    }

    pub(crate) async fn receive(&self, spare: &mut [MaybeUninit<u8>]) -> io::Result<usize> {
        let mut receive = |socket: SockRef<'_>| socket.recv_with_flags(spare, libc::MSG_DONTWAIT);
        let count = poll_fn(|context| self.incoming.poll(context, &mut receive)).await?;
        // A short read has drained the socket, so skip the recv(2) that would return EAGAIN.
        self.incoming.would_block.set(count < spare.len());
        Ok(count)
    }

    /// Pending while a receive is known to block.
    #[inline]
    pub(crate) fn poll_readable(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.incoming.would_block.get() {
            true => self.incoming.poll_ready(context),
            false => Poll::Ready(Ok(())),
        }
    }

    pub(crate) async fn send(&self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        loop {
            let send = |socket: SockRef<'_>| match send_now(&socket, parts) {
                Err(error)
                    if error.kind() == io::ErrorKind::WouldBlock
                        && self.outgoing.is_peer_closed.get() =>
                {
                    Ok(None)
                }
                sent => sent.map(Some),
            };
            match poll_fn(|context| self.outgoing.poll(context, send)).await? {
                Some(sent) => return Ok(sent),
                None => sleep(HALF_CLOSED_RETRY).await,
            }
        }
    }
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.incoming.socket.as_fd()
    }
}

/// Accepts connections on this executor.
pub(crate) struct Acceptor(Direction);

impl Acceptor {
    pub(crate) fn new(socket: TcpListener) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        Ok(Self(Direction::new(
            Arc::new(socket.into()),
            Interest::Readable,
        )))
    }

    pub(crate) fn poll_accept(&self, context: &mut Context<'_>) -> Poll<io::Result<TcpStream>> {
        self.0.poll(context, |socket| Ok(socket.accept()?.0.into()))
    }
}

/// The readiness state of one direction of a socket.
struct Direction {
    socket: Arc<OwnedFd>,
    interest: Interest,
    would_block: Cell<bool>,
    /// POLLRDHUP was reported.
    is_peer_closed: Cell<bool>,
    /// The pending readiness poll, which outlives the future that started it.
    wait: RefCell<Option<Operation>>,
}

impl Direction {
    fn new(socket: Arc<OwnedFd>, interest: Interest) -> Self {
        Self {
            socket,
            interest,
            would_block: Cell::new(false),
            is_peer_closed: Cell::new(false),
            wait: RefCell::new(None),
        }
    }

    /// Runs `call` once the socket is ready.
    fn poll<T>(
        &self,
        context: &mut Context<'_>,
        mut call: impl FnMut(SockRef<'_>) -> io::Result<T>,
    ) -> Poll<io::Result<T>> {
        loop {
            if self.would_block.get() {
                ready!(self.poll_ready(context))?;
            }
            ready!(current().poll_budget(context));
            match call(SockRef::from(&self.socket)) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.would_block.set(true)
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                result => return Poll::Ready(result),
            }
        }
    }

    fn poll_ready(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut wait = self.wait.borrow_mut();
        let operation = wait
            .get_or_insert_with(|| Operation::poll_socket(Arc::clone(&self.socket), self.interest));
        let events = ready!(operation.poll_unpin(context));
        *wait = None;
        self.would_block.set(false);
        self.is_peer_closed
            .set(events? & libc::POLLRDHUP as usize != 0);
        Poll::Ready(Ok(()))
    }
}
