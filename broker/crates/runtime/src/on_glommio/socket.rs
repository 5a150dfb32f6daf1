//! Sockets on non-blocking system calls. io_uring only reports readiness.

#![expect(
    unsafe_code,
    reason = "reads into spare capacity, descriptors of glommio"
)]

use std::cell::RefCell;
use std::future::Future;
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, IntoRawFd, OwnedFd};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_util::io::{AsyncRead, AsyncWrite};
use socket2::SockRef;

use super::super::real::send_now;
use super::gate::gated;

/// A connection of this executor. Borrowed during a poll only.
pub(crate) struct Socket(RefCell<glommio::net::TcpStream>);

impl Socket {
    pub(crate) fn new(socket: Arc<OwnedFd>) -> Self {
        let socket = Arc::into_inner(socket).expect("this engine shares no descriptor");
        // SAFETY: the descriptor is ours and is given away with its ownership.
        let stream = unsafe { glommio::net::TcpStream::from_raw_fd(socket.into_raw_fd()) };
        Self(RefCell::new(stream))
    }

    /// A duplicate, because glommio does not give a descriptor back.
    pub(crate) fn into_descriptor(self) -> io::Result<Arc<OwnedFd>> {
        self.as_fd().try_clone_to_owned().map(Arc::new)
    }

    pub(crate) async fn connect(address: SocketAddr) -> io::Result<Self> {
        let stream = gated(glommio::net::TcpStream::connect(address)).await?;
        Ok(Self(RefCell::new(stream)))
    }

    pub(crate) fn poll_receive(
        &self,
        context: &mut Context<'_>,
        spare: &mut [MaybeUninit<u8>],
    ) -> Poll<io::Result<usize>> {
        // SAFETY: the same memory, borrowed as long. It may be uninitialised: glommio's unbuffered
        // stream only passes it to recv(2), which writes.
        let spare = unsafe { &mut *(std::ptr::from_mut(spare) as *mut [u8]) };
        // Yield, or a peer that sends continuously would starve other tasks.
        ready!(pin!(glommio::yield_if_needed()).poll(context));
        Pin::new(&mut *self.0.borrow_mut()).poll_read(context, spare)
    }

    pub(crate) fn poll_send(
        &self,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        use io::ErrorKind::{Interrupted, WouldBlock};
        match send_now(&SockRef::from(self), parts) {
            Err(error) if matches!(error.kind(), WouldBlock | Interrupted) => {}
            sent => return Poll::Ready(sent),
        }
        let first = parts.iter().find(|part| !part.is_empty());
        let first = first.expect("there are bytes to be written");
        // Waits until the socket is writable, and sends only the first part.
        Pin::new(&mut *self.0.borrow_mut()).poll_write(context, first)
    }
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        // SAFETY: the descriptor is open as long as the stream.
        unsafe { BorrowedFd::borrow_raw(self.0.borrow().as_raw_fd()) }
    }
}

type Accepting = Pin<Box<dyn Future<Output = io::Result<std::net::TcpStream>>>>;

/// Accepts connections on this executor.
pub(crate) struct Acceptor {
    socket: Rc<glommio::net::TcpListener>,
    /// Kept when the caller's future is dropped, because cancelling in the kernel could lose a
    /// newly accepted connection.
    accepting: RefCell<Option<Accepting>>,
}

impl Acceptor {
    pub(crate) fn new(socket: TcpListener) -> io::Result<Self> {
        // SAFETY: the descriptor is ours and is given away with its ownership.
        let socket = unsafe { glommio::net::TcpListener::from_raw_fd(socket.into_raw_fd()) };
        Ok(Self {
            socket: Rc::new(socket),
            accepting: RefCell::new(None),
        })
    }

    pub(crate) fn poll_accept(
        &self,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<std::net::TcpStream>> {
        // Taken out, so that no borrow is held while foreign code runs.
        let taken = self.accepting.borrow_mut().take();
        let mut accepting = taken.unwrap_or_else(|| {
            let socket = Rc::clone(&self.socket);
            Box::pin(accept_one(socket))
        });
        let polled = accepting.as_mut().poll(context);
        if polled.is_pending() {
            *self.accepting.borrow_mut() = Some(accepting);
        }
        polled
    }
}

async fn accept_one(socket: Rc<glommio::net::TcpListener>) -> io::Result<std::net::TcpStream> {
    let accepted = gated(socket.shared_accept()).await?;
    // The only way to the descriptor is through a stream of this executor.
    let stream = accepted.bind_to_executor();
    Ok(Socket(RefCell::new(stream))
        .as_fd()
        .try_clone_to_owned()?
        .into())
}
