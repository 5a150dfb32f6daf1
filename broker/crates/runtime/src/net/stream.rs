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
        match self.tls() {
            None => self.transport.read_buf(buffer).await,
            Some(tls) => poll_fn(|context| tls.poll_read(context, buffer)).await,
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

    pub(super) async fn write_vectored(&self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        match self.tls() {
            None => self.transport.write_vectored(parts).await,
            Some(tls) => tls.write_vectored(parts).await,
        }
    }

    pub(super) async fn write_all_vectored(&self, parts: &mut [IoSlice<'_>]) -> io::Result<()> {
        let mut parts = parts;
        // Skip leading empty parts: `write_vectored` needs at least one byte.
        IoSlice::advance_slices(&mut parts, 0);
        while !parts.is_empty() {
            let sent = self.write_vectored(parts).await?;
            IoSlice::advance_slices(&mut parts, sent);
        }
        self.flush().await
    }

    pub(super) async fn flush(&self) -> io::Result<()> {
        match self.tls() {
            Some(tls) if !is_planted(Canary::SenderDoesNotFlush) => tls.flush().await,
            _ => Ok(()),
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

    pub(crate) async fn read_buf(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        match self {
            Self::Real(stream, _) => stream.read_buf(buffer).await,
            Self::Simulated(stream) => poll_fn(|context| stream.poll_read(context, buffer)).await,
        }
    }

    pub(crate) async fn write_vectored(&self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Self::Real(stream, _) => stream.write_vectored(parts).await,
            Self::Simulated(stream) => poll_fn(|context| stream.poll_write(context, parts)).await,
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

    pub(crate) fn unacknowledged_bytes(&self) -> Option<usize> {
        match self {
            Self::Real(stream, _) => stream.unacknowledged_bytes(),
            Self::Simulated(_) => None,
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
