//! The frames that a connection has yet to write.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use corelog_protocol::native::{EncodeMessage, Encoder, FrameError, FrameKind};

use super::driver::Socket;

/// Payloads are copied into the buffer until it has this many bytes.
const COPY_BYTES: usize = 4 << 10;
/// Parts given to one vectored write.
const SLICES_PER_WRITE: usize = 64;

/// The unwritten bytes are those of `parts`, followed by those of `buffer`.
#[derive(Default)]
pub(super) struct Outgoing {
    /// Enforces the broker's frame limits after the handshake.
    pub(super) encoder: Encoder,
    /// Large payloads, which are not copied, and the bytes before each.
    parts: VecDeque<Bytes>,
    buffer: BytesMut,
    /// The bytes queued since the connection was opened.
    queued: u64,
    /// The bytes that the socket has accepted.
    written: u64,
}

impl Outgoing {
    /// Appends a request. Returns the bytes queued since the connection was opened.
    pub(super) fn push<'a>(
        &mut self,
        correlation_id: u32,
        message: &impl EncodeMessage,
        payload: impl Iterator<Item = &'a Bytes> + Clone,
    ) -> Result<u64, FrameError> {
        let (before, length) = (self.buffer.len(), payload.clone().map(Bytes::len).sum());
        let (kind, buffer) = (FrameKind::Request, &mut self.buffer);
        self.encoder
            .frame(kind, correlation_id, message, length, buffer)?;
        self.queued += (buffer.len() - before + length) as u64;
        if buffer.len() + length <= COPY_BYTES {
            payload.for_each(|part| buffer.extend_from_slice(part));
        } else if length > 0 {
            self.parts.push_back(buffer.split().freeze());
            self.parts.extend(payload.cloned());
        }
        Ok(self.queued)
    }

    pub(super) fn queued(&self) -> u64 {
        self.queued
    }

    /// Writes everything. Advances `flushed`, the bytes that the operating system has accepted.
    pub(super) fn poll_write(
        &mut self,
        socket: &mut dyn Socket,
        flushed: &mut u64,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        let mut socket = Pin::new(socket);
        while *flushed < self.queued {
            if *flushed == self.written {
                let taken = ready!(self.poll_write_some(socket.as_mut(), context))?;
                if taken == 0 {
                    return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
                }
                self.advance(taken);
            }
            // TLS buffers what the socket has not taken.
            ready!(socket.as_mut().poll_flush(context))?;
            *flushed = self.written;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_write_some(
        &self,
        socket: Pin<&mut dyn Socket>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        if self.parts.is_empty() {
            return socket.poll_write(context, &self.buffer);
        }
        let parts = self.parts.iter().map(|part| &part[..]);
        let mut slices = [IoSlice::new(&[]); SLICES_PER_WRITE];
        let mut count = 0;
        for (slice, part) in slices.iter_mut().zip(parts.chain([&self.buffer[..]])) {
            *slice = IoSlice::new(part);
            count += 1;
        }
        socket.poll_write_vectored(context, &slices[..count])
    }

    fn advance(&mut self, mut taken: usize) {
        self.written += taken as u64;
        while let Some(part) = self.parts.front_mut() {
            if taken < part.len() {
                return part.advance(taken);
            }
            taken -= part.len();
            self.parts.pop_front();
        }
        match taken == self.buffer.len() {
            // Unlike `advance`, this keeps the whole capacity.
            true => self.buffer.clear(),
            false => self.buffer.advance(taken),
        }
    }

    /// Drops the unwritten bytes.
    pub(super) fn clear(&mut self) {
        self.parts.clear();
        self.buffer.clear();
        self.queued = self.written;
    }
}
