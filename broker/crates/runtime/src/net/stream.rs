//! What both halves of a connection share: its socket and, with TLS, its session.

use std::cell::{OnceCell, RefCell};
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::{Shutdown, SocketAddr};
use std::task::{Context, Poll};

use bytes::BufMut;

use crate::real;
use crate::sim::SimulatedStream;
use crate::tls::canary::{Canary, is_planted};
use crate::tls::{Session, TlsStream};

#[derive(Debug)]
pub(super) struct Stream {
    pub(super) transport: Transport,
    pub(super) session: OnceCell<RefCell<Box<Session>>>,
}

/// A socket's bytes as they cross the network.
#[derive(Debug)]
pub(crate) enum Transport {
    Real(real::TcpStream, SocketAddr),
    Simulated(SimulatedStream),
}

impl Stream {
    #[inline]
    pub(super) fn tls(&self) -> Option<TlsStream<'_>> {
        Some(TlsStream {
            session: self.session.get()?,
            transport: &self.transport,
        })
    }

    pub(super) async fn read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        self.read_buf(&mut &mut *buffer).await
    }

    pub(super) async fn read_buf(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        poll_fn(|context| self.poll_read(context, buffer)).await
    }

    #[inline]
    pub(super) fn poll_read(
        &self,
        context: &mut Context<'_>,
        buffer: &mut impl BufMut,
    ) -> Poll<io::Result<usize>> {
        match self.tls() {
            None => self.transport.poll_read(context, buffer),
            Some(tls) => tls.poll_read(context, buffer),
        }
    }

    #[inline]
    pub(super) fn poll_readable(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match (&self.transport, self.session.get()) {
            (Transport::Real(stream, _), None) => stream.poll_readable(context),
            // A session may have plaintext left.
            _ => Poll::Ready(Ok(())),
        }
    }

    #[inline]
    pub(super) fn poll_write(
        &self,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.tls() {
            None => self.transport.poll_write(context, parts),
            Some(tls) => tls.poll_write(context, parts),
        }
    }

    pub(super) async fn write_all_vectored(&self, parts: &mut [IoSlice<'_>]) -> io::Result<()> {
        let mut parts = parts;
        // Skip leading empty parts: `poll_write` needs at least one byte.
        IoSlice::advance_slices(&mut parts, 0);
        while !parts.is_empty() {
            let sent = poll_fn(|context| self.poll_write(context, parts)).await?;
            IoSlice::advance_slices(&mut parts, sent);
        }
        poll_fn(|context| self.poll_flush(context)).await
    }

    #[inline]
    pub(super) fn poll_flush(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.tls() {
            Some(tls) if !is_planted(Canary::SenderDoesNotFlush) => tls.poll_flush(context),
            _ => Poll::Ready(Ok(())),
        }
    }
}

impl Transport {
    pub(crate) fn local_addr(&self) -> Option<SocketAddr> {
        match self {
            Self::Real(stream, _) => {
                let address = stream.with_socket(|socket| socket.local_addr());
                address.ok()?.as_socket()
            }
            Self::Simulated(stream) => stream.local_addr(),
        }
    }

    pub(crate) fn peer_addr(&self) -> SocketAddr {
        match self {
            Self::Real(_, peer_addr) => *peer_addr,
            Self::Simulated(stream) => stream.peer_addr(),
        }
    }

    #[inline]
    pub(crate) fn poll_read(
        &self,
        context: &mut Context<'_>,
        buffer: &mut impl BufMut,
    ) -> Poll<io::Result<usize>> {
        match self {
            Self::Real(stream, _) => stream.poll_read(context, buffer),
            Self::Simulated(stream) => stream.poll_read(context, buffer),
        }
    }

    pub(crate) fn poll_write(
        &self,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self {
            Self::Real(stream, _) => stream.poll_write(context, parts),
            Self::Simulated(stream) => stream.poll_write(context, parts),
        }
    }

    pub(crate) fn shutdown_write(&self) -> io::Result<()> {
        match self {
            Self::Real(stream, _) => stream.with_socket(|it| it.shutdown(Shutdown::Write)),
            Self::Simulated(stream) => {
                stream.shutdown_write();
                Ok(())
            }
        }
    }

    pub(crate) fn shutdown(&self) -> io::Result<()> {
        match self {
            Self::Real(stream, _) => stream.shutdown(),
            Self::Simulated(stream) => {
                stream.shutdown();
                Ok(())
            }
        }
    }
}
