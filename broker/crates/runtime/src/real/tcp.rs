//! TCP streams on the engine's sockets.

use std::fmt;
use std::io::{self, IoSlice};
use std::net::{Shutdown, SocketAddr};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::BufMut;
use futures_util::future::LocalBoxFuture;
use socket2::SockRef;

use super::super::engine::Socket;

/// Parts of one vectored send; the kernel takes no more (`IOV_MAX`).
const MAX_PARTS: usize = 1024;

/// A stream of this executor.
pub(crate) struct TcpStream(Socket);

/// A socket's memory in the kernel, in bytes.
pub(crate) struct SocketMemory {
    /// In both directions.
    pub(crate) held: usize,
    pub(crate) receive_limit: usize,
}

impl TcpStream {
    pub(crate) fn connect(address: SocketAddr) -> LocalBoxFuture<'static, io::Result<Self>> {
        Box::pin(async move { Socket::connect(address).await.map(Self) })
    }

    pub(crate) fn from_socket(socket: Arc<OwnedFd>) -> Self {
        Self(Socket::new(socket))
    }

    /// Detaches the descriptor from this executor.
    pub(crate) fn into_descriptor(self) -> io::Result<Arc<OwnedFd>> {
        self.0.into_descriptor()
    }

    #[expect(unsafe_code, reason = "reads into memory that nobody has cleared")]
    #[inline]
    pub(crate) fn poll_read(
        &self,
        context: &mut Context<'_>,
        buffer: &mut impl BufMut,
    ) -> Poll<io::Result<usize>> {
        // SAFETY: the slice is only passed to recv(2), which neither reads nor de-initialises it.
        let spare = unsafe { buffer.chunk_mut().as_uninit_slice_mut() };
        let received = ready!(self.0.poll_receive(context, spare))?;
        // SAFETY: recv(2) has initialised this many bytes of the spare capacity.
        unsafe { buffer.advance_mut(received) };
        Poll::Ready(Ok(received))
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

    #[inline]
    pub(crate) fn poll_write(
        &self,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Poll::Ready(match ready!(self.0.poll_send(context, parts))? {
            0 => Err(io::ErrorKind::WriteZero.into()),
            sent => Ok(sent),
        })
    }

    /// `SO_MEMINFO`, whose fields are in sock_diag(7).
    #[expect(unsafe_code, reason = "socket2 lacks this option")]
    pub(crate) fn memory(&self) -> io::Result<SocketMemory> {
        let mut fields = [0_u32; 6];
        let mut length = size_of_val(&fields) as libc::socklen_t;
        let (socket, start) = (self.0.as_fd().as_raw_fd(), fields.as_mut_ptr().cast());
        // SAFETY: the descriptor is open, and the kernel writes at most `length` bytes.
        if unsafe {
            libc::getsockopt(
                socket,
                libc::SOL_SOCKET,
                libc::SO_MEMINFO,
                start,
                &raw mut length,
            )
        } != 0
        {
            return Err(io::Error::last_os_error());
        }
        let [received, receive_limit, .., queued] = fields.map(|it| it as usize);
        Ok(SocketMemory {
            held: received + queued,
            receive_limit,
        })
    }

    /// Makes writes wait while this many bytes are unsent. Bytes in flight do not count.
    pub(crate) fn limit_unsent(&self, bytes: usize) -> io::Result<()> {
        self.set_tcp_option(libc::TCP_NOTSENT_LOWAT, bytes)
    }

    /// `SO_RCVBUF`, which Linux doubles.
    pub(crate) fn set_receive_buffer(&self, bytes: usize) -> io::Result<()> {
        self.with_socket(|it| it.set_recv_buffer_size(bytes.min(i32::MAX as usize)))?;
        // A connected socket would otherwise keep the largest window of its earlier buffer.
        let granted = self.with_socket(|it| it.recv_buffer_size())?;
        self.set_tcp_option(libc::TCP_WINDOW_CLAMP, granted)
    }

    #[expect(unsafe_code, reason = "socket2 lacks TCP_WINDOW_CLAMP")]
    fn set_tcp_option(&self, option: libc::c_int, bytes: usize) -> io::Result<()> {
        let value = libc::c_int::try_from(bytes).unwrap_or(libc::c_int::MAX);
        let (socket, start) = (self.0.as_fd().as_raw_fd(), (&raw const value).cast());
        let length = size_of_val(&value) as libc::socklen_t;
        // SAFETY: the descriptor is open, and the kernel reads one `int`.
        match unsafe { libc::setsockopt(socket, libc::IPPROTO_TCP, option, start, length) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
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
#[expect(unsafe_code, reason = "see `transfer`")]
#[inline]
pub(crate) fn send_now(socket: &SockRef<'_>, parts: &[IoSlice<'_>]) -> io::Result<usize> {
    let flags = libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL;
    match parts {
        // SAFETY: sendto(2) reads the slice, and no more.
        [bytes] => unsafe {
            transfer(
                libc::SYS_sendto,
                socket,
                bytes.as_ptr().cast_mut(),
                bytes.len(),
                flags,
            )
        },
        _ => socket.send_vectored_with_flags(&parts[..parts.len().min(MAX_PARTS)], flags),
    }
}

/// Receives what has arrived, without blocking.
#[cfg(not(feature = "glommio"))]
#[expect(unsafe_code, reason = "see `transfer`")]
#[inline]
pub(crate) fn receive_now(
    socket: &SockRef<'_>,
    spare: &mut [std::mem::MaybeUninit<u8>],
) -> io::Result<usize> {
    let (start, length) = (spare.as_mut_ptr().cast(), spare.len());
    // SAFETY: recvfrom(2) writes to the slice, and no further.
    unsafe {
        transfer(
            libc::SYS_recvfrom,
            socket,
            start,
            length,
            libc::MSG_DONTWAIT,
        )
    }
}

/// Calls sendto(2) or recvfrom(2) without an address. libc's wrappers are cancellation points, which
/// costs two atomic operations in each call.
///
/// # Safety
/// `length` bytes at `start` must be valid for what `call` does with them.
#[expect(unsafe_code, reason = "a system call")]
#[inline]
unsafe fn transfer(
    call: libc::c_long,
    socket: &SockRef<'_>,
    start: *mut u8,
    length: usize,
    flags: libc::c_int,
) -> io::Result<usize> {
    let [socket, flags] = [socket.as_raw_fd(), flags].map(libc::c_long::from);
    // SAFETY: the descriptor is open, and the caller answers for the bytes.
    let count = unsafe { libc::syscall(call, socket, start, length, flags, 0_usize, 0_usize) };
    usize::try_from(count).map_err(|_| io::Error::last_os_error())
}
