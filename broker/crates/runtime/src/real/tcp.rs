//! TCP streams on the engine's sockets.

use std::fmt;
use std::io::{self, IoSlice};
use std::net::{Shutdown, SocketAddr};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::BufMut;
use socket2::SockRef;

use super::super::engine::Socket;

/// Parts of one vectored send; the kernel takes no more (`IOV_MAX`).
const MAX_PARTS: usize = 1024;

/// A stream of this executor.
pub(crate) struct TcpStream(Socket);

impl TcpStream {
    pub(crate) async fn connect(address: SocketAddr) -> io::Result<Self> {
        Socket::connect(address).await.map(Self)
    }

    pub(crate) fn from_socket(socket: Arc<OwnedFd>) -> Self {
        Self(Socket::new(socket))
    }

    /// Detaches the descriptor from this executor.
    pub(crate) fn into_descriptor(self) -> io::Result<Arc<OwnedFd>> {
        self.0.into_descriptor()
    }

    #[expect(unsafe_code, reason = "reads into memory that nobody has cleared")]
    pub(crate) async fn read_buf(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        // SAFETY: the slice is only passed to recv(2), which neither reads nor de-initialises it.
        let spare = unsafe { buffer.chunk_mut().as_uninit_slice_mut() };
        let received = self.0.receive(spare).await?;
        // SAFETY: recv(2) has initialised this many bytes of the spare capacity.
        unsafe { buffer.advance_mut(received) };
        Ok(received)
    }

    #[cfg(not(feature = "glommio"))]
    #[inline]
    pub(crate) fn poll_readable(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.poll_readable(context)
    }

    #[cfg(feature = "glommio")]
    pub(crate) fn poll_readable(&self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    pub(crate) async fn write_vectored(&self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        match self.0.send(parts).await? {
            0 => Err(io::ErrorKind::WriteZero.into()),
            sent => Ok(sent),
        }
    }

    /// `SIOCOUTQ` of tcp(7), which has the number of `TIOCOUTQ`.
    #[expect(unsafe_code, reason = "socket2 lacks this ioctl")]
    pub(crate) fn unacknowledged_bytes(&self) -> Option<usize> {
        let mut bytes: libc::c_int = 0;
        // SAFETY: the descriptor is open, and the kernel writes one `int` to `bytes`.
        let status =
            unsafe { libc::ioctl(self.0.as_fd().as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
        usize::try_from(bytes).ok().filter(|_| status == 0)
    }

    pub(crate) fn with_socket<T>(&self, call: impl FnOnce(SockRef<'_>) -> T) -> T {
        call(SockRef::from(&self.0))
    }

    pub(crate) fn shutdown(&self) -> io::Result<()> {
        match self.with_socket(|socket| socket.shutdown(Shutdown::Both)) {
            // The peer has already closed.
            Err(error) if error.kind() == io::ErrorKind::NotConnected => Ok(()),
            result => result,
        }
    }
}

impl fmt::Debug for TcpStream {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.as_fd().fmt(formatter)
    }
}

/// Sends as much as the socket accepts without blocking.
pub(crate) fn send_now(socket: &SockRef<'_>, parts: &[IoSlice<'_>]) -> io::Result<usize> {
    let flags = libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL;
    match parts {
        [bytes] => socket.send_with_flags(bytes, flags),
        _ => socket.send_vectored_with_flags(&parts[..parts.len().min(MAX_PARTS)], flags),
    }
}
