//! Moves a session's bytes to and from its socket.
//!
//! The thread's buffers are borrowed within one poll only, and all other state is in the session.
//! So every future here is cancel safe.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::BufMut;
use futures_util::FutureExt;
use rustls::Error;

use super::HandshakeError;
use super::session::{MAX_INCOMPLETE_BYTES, Outgoing, Session};
use crate::backend::{self, Backend};
use crate::net::Transport;
use crate::{Semaphore, timeout, yield_now};

/// The most plaintext in one record: RFC 8446, section 5.1.
const RECORD_BYTES: usize = 16 << 10;
/// The most ciphertext per read.
const READ_BYTES: usize = 128 << 10;
/// The most plaintext per write, and so about the most that waits for a slow reader.
const WRITE_BYTES: usize = 64 << 10;
/// Public-key operations of one queue between two polls of a thread's other tasks. Each takes up
/// to a millisecond.
const OPERATIONS_PER_TURN: usize = 2;
/// How long a rejected client has to read its alert.
const ALERT_TIMEOUT: Duration = Duration::from_secs(1);

thread_local! {
    static CIPHERTEXT: RefCell<Vec<u8>> = RefCell::new(vec![0; MAX_INCOMPLETE_BYTES + READ_BYTES]);
    /// Joins small slices into one record.
    static JOINED: RefCell<Vec<u8>> = RefCell::new(Vec::with_capacity(RECORD_BYTES));
    static TURNS: [Semaphore; 3] = [(); 3].map(|()| Semaphore::new(OPERATIONS_PER_TURN));
}

/// Each stage has a queue, so that a handshake that has begun does not wait behind new ones.
pub(super) enum Queue {
    New,
    Begun,
    Login,
}

/// Runs a public-key operation, after those that came earlier.
pub(super) async fn in_turn<T>(queue: Queue, operation: impl FnOnce() -> T) -> T {
    let _turn = TURNS.with(|turns| turns[queue as usize].acquire(1)).await;
    let result = operation();
    yield_now().await;
    result
}

/// Waits until a SASL message may be evaluated, so that many logins at once do not stall a shard.
pub async fn login_turn() {
    // Simulated brokers share a thread, so a paused one would block the others.
    if let Backend::Real = backend::expect_current() {
        in_turn(Queue::Login, || ()).await;
    }
}

/// A session and its socket. One task at a time reads, and one writes.
#[derive(Clone, Copy)]
pub(crate) struct TlsStream<'a> {
    pub(crate) session: &'a RefCell<Box<Session>>,
    pub(crate) transport: &'a Transport,
}

impl TlsStream<'_> {
    pub(crate) fn is_handshaking(self) -> bool {
        !self.session.borrow().is_established()
    }

    pub(crate) fn peer_certificate(self) -> Option<Vec<u8>> {
        let session = self.session.borrow();
        let own = session.state().peer_certificates()?.first()?;
        session.is_established().then(|| own.to_vec())
    }

    pub(crate) fn client_distrusted(self) -> Option<impl Future<Output = ()> + use<>> {
        let session = self.session.borrow();
        let chain = session
            .state()
            .peer_certificates()
            .filter(|it| !it.is_empty())?;
        Some(session.trust()?.clone().withdrawn(chain.to_vec()))
    }

    pub(crate) async fn continue_handshake(self) -> Result<(), HandshakeError> {
        let is_server = self.session.borrow().trust().is_some();
        match self.exchange(is_server).await {
            Err(HandshakeError::Socket(_) | HandshakeError::Tls(Error::InvalidMessage(_)))
                if !is_server && self.awaits_hello() =>
            {
                Err(HandshakeError::NotTls)
            }
            Err(error @ HandshakeError::Tls(_)) => {
                let _ = timeout(ALERT_TIMEOUT, self.send_alert()).await;
                Err(error)
            }
            other => other,
        }
    }

    fn awaits_hello(self) -> bool {
        self.session.borrow().state().protocol_version().is_none()
    }

    async fn exchange(self, is_server: bool) -> Result<(), HandshakeError> {
        self.flush().await?;
        let needs_input = {
            let session = self.session.borrow();
            session.state().is_handshaking() && !session.has_new_input && session.failure.is_none()
        };
        if needs_input {
            self.receive(|bytes| {
                let mut session = self.session.borrow_mut();
                session.received.extend_from_slice(bytes);
                session.has_new_input = true;
            })
            .await?;
        }
        let advance = || self.session.borrow_mut().advance(Outgoing::Nothing);
        match is_server {
            true if self.awaits_hello() => in_turn(Queue::New, advance).await?,
            true => in_turn(Queue::Begun, advance).await?,
            false => advance()?,
        };
        self.flush().await?;
        let mut session = self.session.borrow_mut();
        if !session.state().is_handshaking() {
            session.establish();
        }
        Ok(())
    }

    /// Passes the socket's next bytes to `take`. The end of the stream is an error.
    async fn receive(self, mut take: impl FnMut(&[u8])) -> io::Result<()> {
        poll_fn(|context| {
            CIPHERTEXT.with_borrow_mut(|buffer| {
                let count = ready!(self.poll_socket(context, &mut buffer[..RECORD_BYTES]))?;
                if count == 0 {
                    return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
                }
                take(&buffer[..count]);
                Poll::Ready(Ok(()))
            })
        })
        .await
    }

    /// In TLS 1.3 a client sends requests before it learns that its certificate was rejected.
    /// Closing with those unread would reset the connection, and lose the alert.
    async fn send_alert(self) -> io::Result<()> {
        self.flush().await?;
        self.transport.shutdown_write()?;
        let mut discarded = 0;
        while discarded < READ_BYTES {
            self.receive(|bytes| discarded += bytes.len()).await?;
        }
        Ok(())
    }

    fn poll_socket(
        self,
        context: &mut Context<'_>,
        mut buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        self.transport.poll_read(context, &mut buffer)
    }

    /// An end without close_notify is no error: frames have lengths, so truncation is detected.
    pub(crate) fn poll_read(
        self,
        context: &mut Context<'_>,
        buffer: &mut dyn BufMut,
    ) -> Poll<io::Result<usize>> {
        let mut session = self.session.borrow_mut();
        assert!(session.is_established(), "the handshake precedes reads");
        let capacity = buffer.chunk_mut().len();
        let mut reader = BufMut::limit(buffer, capacity);
        session.output.read(&mut reader);
        while reader.remaining_mut() == capacity && capacity > 0 && !session.output.is_peer_closed {
            if let Some(failure) = &session.failure {
                return Poll::Ready(Err(invalid_data(failure.clone())));
            }
            let count = ready!(CIPHERTEXT.with_borrow_mut(|input| {
                let kept = session.received.len();
                // Plaintext beyond the reader's capacity is copied twice, and is outside its budget.
                let end = kept + (capacity + RECORD_BYTES / 4).clamp(RECORD_BYTES, READ_BYTES);
                self.poll_socket(context, &mut input[kept..end])
                    .map_ok(|count| {
                        input[..kept].copy_from_slice(&session.received);
                        // The session keeps an error until the records before it have been read.
                        let _ = session.decrypt(&mut input[..kept + count], &mut reader);
                        count
                    })
            }))?;
            if count == 0 {
                break;
            }
        }
        Poll::Ready(Ok(capacity - reader.remaining_mut()))
    }

    /// Returns how much plaintext it has encrypted. Some of that may wait for [`Self::poll_flush`].
    pub(crate) fn poll_write(
        self,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_flush(context))?;
        Poll::Ready(self.write_now(context, parts))
    }

    fn write_now(self, context: &mut Context<'_>, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        let mut session = self.session.borrow_mut();
        assert!(session.is_established(), "the handshake precedes writes");
        CIPHERTEXT.with_borrow_mut(|ciphertext| {
            let mut length = 0;
            let taken = for_full_records(parts, |plaintext| {
                length += session.advance(Outgoing::Data(plaintext, &mut ciphertext[length..]))?;
                Ok(())
            });
            let taken = taken.map_err(invalid_data)?;
            let mut rest = &ciphertext[..length];
            let records = [IoSlice::new(rest)];
            if session.output.unsent.is_empty()
                && let Poll::Ready(sent) = self.transport.poll_write(context, &records)
            {
                rest = &rest[sent?..];
            }
            session.output.queue(rest);
            Ok(taken)
        })
    }

    async fn flush(self) -> io::Result<()> {
        poll_fn(|context| self.poll_flush(context)).await
    }

    pub(crate) fn poll_flush(self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let output = &mut self.session.borrow_mut().output;
        while !output.unsent.is_empty() {
            let sent =
                ready!((self.transport).poll_write(context, &[IoSlice::new(&output.unsent)]))?;
            // An empty slice frees the memory.
            output.unsent = output.unsent.slice(sent..);
        }
        Poll::Ready(Ok(()))
    }

    /// Sends close_notify if the socket takes it at once.
    pub(crate) fn notify_close(self) {
        CIPHERTEXT.with_borrow_mut(|ciphertext| {
            let mut session = self.session.borrow_mut();
            if let Ok(length) = session.advance(Outgoing::CloseNotify(ciphertext)) {
                session.output.queue(&ciphertext[..length]);
            }
        });
        let _ = self.flush().now_or_never();
    }
}

/// Passes up to [`WRITE_BYTES`] of `parts` to `encrypt`, so that only the last record is short, and
/// returns their number. Only a record that spans several parts is copied.
fn for_full_records(
    parts: &[IoSlice<'_>],
    mut encrypt: impl FnMut(&[u8]) -> Result<(), Error>,
) -> Result<usize, Error> {
    JOINED.with_borrow_mut(|joined| {
        joined.clear();
        let mut taken = 0;
        for (index, part) in parts.iter().enumerate() {
            let mut rest = &part[..part.len().min(WRITE_BYTES - taken)];
            taken += rest.len();
            let is_last = taken == WRITE_BYTES || index + 1 == parts.len();
            if !joined.is_empty() {
                let (head, tail) = rest.split_at(rest.len().min(RECORD_BYTES - joined.len()));
                joined.extend_from_slice(head);
                rest = tail;
                if is_last || joined.len() == RECORD_BYTES {
                    encrypt(joined)?;
                    joined.clear();
                }
            }
            let short = if is_last {
                0
            } else {
                rest.len() % RECORD_BYTES
            };
            let (whole, tail) = rest.split_at(rest.len() - short);
            if !whole.is_empty() {
                encrypt(whole)?;
            }
            if is_last {
                break;
            }
            joined.extend_from_slice(tail);
        }
        Ok(taken)
    })
}

fn invalid_data(error: Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
