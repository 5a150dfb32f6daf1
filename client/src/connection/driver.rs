//! The socket of a connection, and the reads and writes on it.
//!
//! One task polls a [`Driver`]: the connection's own, or one that has taken the driver over. Reads
//! and writes are polled separately, so a blocked write never stops responses from being read.

use std::io;
use std::ops::{Deref, DerefMut};
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use corelog_protocol::native::{
    EncodeMessage, FRAME_HEADER_BYTES, Frame, FrameHeader, FrameLimits, decode_frame,
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::runtime::Handle;
use tracing::debug;

use super::{Connection, Shared};
use crate::error::ConnectionError;

/// The capacity reserved for a connection's first reads. It holds a few Produce responses.
const FIRST_READ_BYTES: usize = 1 << 10;
/// The capacity that reads grow to, unless a large frame is partly received.
const READ_BYTES: usize = 128 << 10;
/// The most capacity reserved at once, or else twice what has arrived of any frame. Memory thus grows
/// with the bytes received, and not with the length that a header claims.
const LARGE_READ_BYTES: usize = 1 << 20;

/// A TCP or TLS stream.
pub(super) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

/// Owns a connection's socket. Every error closes the connection, and so does dropping this.
pub(crate) struct Driver {
    shared: Arc<Shared>,
    socket: Box<dyn Socket>,
    received: BytesMut,
    /// The capacity to reserve for a read. Grows when a read fills the buffer.
    read_bytes: usize,
    largest_frame_bytes: usize,
    /// The bytes queued as far as this driver knows, and those that the socket has taken.
    queued: u64,
    flushed: u64,
}

/// Where the connection's own task keeps the driver, until it is taken over.
pub(super) type DriverSlot = Mutex<Option<Driver>>;

/// A driver that returns to a task of its own when it is dropped. A socket that closed at once would
/// answer the broker's next frame with a reset, which discards what the kernel has yet to send.
pub(crate) struct TakenDriver(Option<Driver>);

impl Deref for TakenDriver {
    type Target = Driver;

    fn deref(&self) -> &Driver {
        self.0.as_ref().expect("only the drop takes it")
    }
}

impl DerefMut for TakenDriver {
    fn deref_mut(&mut self) -> &mut Driver {
        self.0.as_mut().expect("only the drop takes it")
    }
}

impl Drop for TakenDriver {
    fn drop(&mut self) {
        let open = self
            .0
            .take()
            .filter(|it| it.shared.state().closed.is_none());
        if let (Some(driver), Ok(runtime)) = (open, Handle::try_current()) {
            driver.serve_on(&runtime);
        }
    }
}

/// A request that the driver's owner has queued.
#[derive(Clone, Copy)]
pub(crate) struct Queued {
    pub(crate) correlation_id: u32,
    /// The bytes queued on this connection, up to and including the request.
    pub(super) end: u64,
}

impl Connection {
    /// Ends the connection's own task. The caller must poll the driver from now on, also for the
    /// requests of other handles. `None` if the task has already ended.
    pub(crate) fn take_driver(&self) -> Option<TakenDriver> {
        let slot = self.guard.driver.upgrade()?;
        let driver = slot.lock().unwrap_or_else(PoisonError::into_inner).take();
        self.shared().state().wake_driver();
        driver.map(|driver| TakenDriver(Some(driver)))
    }
}

impl Driver {
    /// Spawns the connection's own task.
    pub(super) fn spawn(socket: Box<dyn Socket>, shared: Arc<Shared>) -> Weak<DriverSlot> {
        let driver = Self {
            shared,
            socket,
            received: BytesMut::new(),
            largest_frame_bytes: 0,
            read_bytes: FIRST_READ_BYTES,
            queued: 0,
            flushed: 0,
        };
        driver.serve_on(&Handle::current())
    }

    fn serve_on(self, runtime: &Handle) -> Weak<DriverSlot> {
        let slot = Arc::new(Mutex::new(Some(self)));
        let weak = Arc::downgrade(&slot);
        runtime.spawn(std::future::poll_fn(move |context| {
            let mut slot = slot.lock().unwrap_or_else(PoisonError::into_inner);
            match slot.as_mut().map(|driver| driver.serve_handles(context)) {
                Some(Ok(())) => Poll::Pending,
                Some(Err(_)) | None => Poll::Ready(()),
            }
        }));
        weak
    }

    /// Writes and reads until both are pending.
    fn serve_handles(&mut self, context: &mut Context<'_>) -> Result<(), ConnectionError> {
        self.check_open(context)?;
        // Write first, because reads can use up the task's budget. A write error waits for the
        // reads, which may find the broker's last responses and its Goodbye.
        let written = self.poll_write(context);
        while let Poll::Ready(frame) = self.poll_response(context)? {
            debug!(
                address = self.shared.address,
                correlation_id = frame.header.correlation_id,
                "response with an unknown correlation id"
            );
        }
        self.check_write(written)
    }

    /// Fails if the connection is closed. Otherwise the task is woken when it closes, or when a
    /// handle queues a request.
    pub(crate) fn check_open(&mut self, context: &Context<'_>) -> Result<(), ConnectionError> {
        let mut state = self.shared.state();
        self.queued = state.outgoing.queued();
        state.driver_waker.clone_from(context.waker());
        state.closed.as_ref().map_or(Ok(()), |it| Err(it.clone()))
    }

    /// Queues a request for the next [`poll_write`](Self::poll_write). Its response comes from
    /// [`poll_response`](Self::poll_response), and its timeout is the caller's to enforce.
    pub(crate) fn queue<'a>(
        &mut self,
        message: &impl EncodeMessage,
        payload: impl Iterator<Item = &'a Bytes> + Clone,
    ) -> Result<Queued, ConnectionError> {
        let queued = self.shared.state().queue(&self.shared, message, payload)?;
        self.queued = queued.end;
        Ok(queued)
    }

    /// Whether the socket has taken all of a request.
    pub(crate) fn has_written(&self, request: Queued) -> bool {
        request.end <= self.flushed
    }

    /// Writes as much as the socket takes. The task is woken when it takes more. The result goes to
    /// [`check_write`](Self::check_write).
    #[inline]
    pub(crate) fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.flushed >= self.queued {
            return Poll::Ready(Ok(()));
        }
        let outgoing = &mut self.shared.state().outgoing;
        outgoing.poll_write(&mut *self.socket, &mut self.flushed, context)
    }

    /// Closes the connection if the write failed.
    pub(crate) fn check_write(&self, written: Poll<io::Result<()>>) -> Result<(), ConnectionError> {
        match written {
            Poll::Ready(Err(error)) => Err(self.fail("write", error)),
            Poll::Ready(Ok(())) | Poll::Pending => Ok(()),
        }
    }

    /// Reads and dispatches frames, up to the next response that no handle waits for.
    pub(crate) fn poll_response(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<Frame, ConnectionError>> {
        let limits = FrameLimits::default().for_replies();
        loop {
            if self.received.is_empty() {
                ready!(self.poll_read(&limits, context))?;
            }
            let buffered = self.received.len();
            let decoded = decode_frame(&mut self.received, &limits);
            let frame_bytes = buffered - self.received.len();
            self.largest_frame_bytes = self.largest_frame_bytes.max(frame_bytes);
            match decoded.map_err(|error| self.shared.malformed("a frame", error))? {
                Some(frame) => {
                    if let Some(response) = self.shared.dispatch(frame)? {
                        return Poll::Ready(Ok(response));
                    }
                }
                None => ready!(self.poll_read(&limits, context))?,
            }
        }
    }

    fn poll_read(
        &mut self,
        limits: &FrameLimits,
        context: &mut Context<'_>,
    ) -> Poll<Result<(), ConnectionError>> {
        let capacity = self.read_capacity(limits);
        // `reserve` would also copy the frames that have left the buffer.
        if !self.received.try_reclaim(capacity) {
            let mut larger = BytesMut::with_capacity(self.received.len() + capacity);
            larger.extend_from_slice(&self.received);
            self.received = larger;
        }
        let read = ready!(pin!(self.socket.read_buf(&mut self.received)).poll(context));
        Poll::Ready(match read {
            Ok(0) => Err(self.shared.close("the broker closed it")),
            Ok(_) => {
                if self.received.len() == self.received.capacity() {
                    self.read_bytes = READ_BYTES.min(2 * self.read_bytes);
                }
                Ok(())
            }
            Err(error) => Err(self.fail("read", error)),
        })
    }

    /// The capacity to reserve for the next read. A large frame is read contiguously where
    /// possible, to avoid a second copy.
    fn read_capacity(&self, limits: &FrameLimits) -> usize {
        let buffer = &self.received;
        let Some(head) = buffer.first_chunk::<FRAME_HEADER_BYTES>() else {
            // The previous frame may still share this buffer, so reserving more than the spare
            // capacity would allocate every time.
            let left = buffer.capacity() - buffer.len();
            return match left >= self.read_bytes / 2 {
                true => left,
                false => self.read_bytes,
            };
        };
        // `decode_frame` has already rejected an invalid header.
        let body = FrameHeader::decode(head, limits).map_or(0, |header| header.body_length());
        let missing = (FRAME_HEADER_BYTES + body).saturating_sub(buffer.len());
        let most = LARGE_READ_BYTES.max(2 * self.largest_frame_bytes.max(buffer.len()));
        // More capacity means a copy of what has arrived of the frame.
        match missing <= buffer.capacity() - buffer.len() {
            true => missing.max(1),
            false => missing.clamp(self.read_bytes, most),
        }
    }

    fn fail(&self, action: &'static str, error: io::Error) -> ConnectionError {
        // The second is TLS without close_notify. Frames have lengths, so none can be truncated
        // unnoticed.
        if self.shared.goodbye.get().is_some() || error.kind() == io::ErrorKind::UnexpectedEof {
            return self.shared.close("the broker closed it");
        }
        self.shared.fail(ConnectionError::Socket {
            address: self.shared.address.clone(),
            action,
            source: Arc::new(error),
        })
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.shared.close("closed by this client");
    }
}
