//! Sockets on non-blocking system calls. The executor only reports readiness, so an idle
//! connection holds no buffer, and dropping a future loses no data.

use std::cell::{Cell, OnceCell, RefCell};
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use socket2::{Domain, SockRef, Type};

use super::super::real::{receive_now, send_now};
use super::executor::poll_budget;
use super::operations::{Interest, SocketPoll};
use crate::{Alarm, now};

/// The retry interval for sending on a full socket that the peer has half-closed. io_uring always
/// reports POLLRDHUP, so polling for POLLOUT would spin.
const HALF_CLOSED_RETRY: Duration = Duration::from_millis(2);

/// A connection of this executor. One task at a time receives, and one sends.
pub(crate) struct Socket {
    incoming: Direction,
    outgoing: Direction,
    /// See [`HALF_CLOSED_RETRY`].
    retry: RefCell<Alarm>,
}

impl Socket {
    pub(crate) fn new(socket: Arc<OwnedFd>) -> Self {
        Self {
            incoming: Direction::new(Arc::clone(&socket), Interest::Readable),
            outgoing: Direction::new(socket, Interest::Writable),
            retry: RefCell::default(),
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

    #[inline]
    pub(crate) fn poll_receive(
        &self,
        context: &mut Context<'_>,
        spare: &mut [MaybeUninit<u8>],
    ) -> Poll<io::Result<usize>> {
        let receive = |socket: SockRef<'_>| receive_now(&socket, spare);
        let count = ready!(self.incoming.poll(context, receive))?;
        // A short read has drained the socket, so skip the recv(2) that would return EAGAIN.
        self.incoming.would_block.set(count < spare.len());
        Poll::Ready(Ok(count))
    }

    /// Pending while a receive is known to block.
    #[inline]
    pub(crate) fn poll_readable(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.incoming.would_block.get() {
            true => self.incoming.poll_ready(context),
            false => Poll::Ready(Ok(())),
        }
    }

    #[inline]
    pub(crate) fn poll_send(
        &self,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let send = |socket: SockRef<'_>| match send_now(&socket, parts) {
            Err(error)
                if error.kind() == io::ErrorKind::WouldBlock
                    && self.outgoing.is_peer_closed.get() =>
            {
                Ok(None)
            }
            sent => sent.map(Some),
        };
        match ready!(self.outgoing.poll(context, send))? {
            Some(sent) => Poll::Ready(Ok(sent)),
            None => self.retry_later(context),
        }
    }

    #[cold]
    fn retry_later<T>(&self, context: &mut Context<'_>) -> Poll<T> {
        let mut retry = self.retry.borrow_mut();
        while (retry.poll_until(context, Some(now() + HALF_CLOSED_RETRY))).is_ready() {}
        Poll::Pending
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
    /// A wait outlives the future that started it.
    wait: OnceCell<SocketPoll>,
}

impl Direction {
    fn new(socket: Arc<OwnedFd>, interest: Interest) -> Self {
        Self {
            socket,
            interest,
            would_block: Cell::new(false),
            is_peer_closed: Cell::new(false),
            wait: OnceCell::new(),
        }
    }

    /// Runs `call` once the socket is ready.
    #[inline]
    fn poll<T>(
        &self,
        context: &mut Context<'_>,
        mut call: impl FnMut(SockRef<'_>) -> io::Result<T>,
    ) -> Poll<io::Result<T>> {
        loop {
            if self.would_block.get() {
                ready!(self.poll_ready(context))?;
            }
            ready!(poll_budget(context));
            match call(SockRef::from(&self.socket)) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.would_block.set(true)
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                result => return Poll::Ready(result),
            }
        }
    }

    #[inline]
    fn poll_ready(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let new = || SocketPoll::new(Arc::clone(&self.socket), self.interest);
        let events = ready!(self.wait.get_or_init(new).poll(context));
        self.would_block.set(false);
        self.is_peer_closed
            .set(events? & libc::POLLRDHUP as usize != 0);
        Poll::Ready(Ok(()))
    }
}
