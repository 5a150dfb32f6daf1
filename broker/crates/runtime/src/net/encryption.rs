//! Turns a connection into a TLS connection.

use std::cell::RefCell;
use std::io;

use bytes::BytesMut;
use futures_util::future::LocalBoxFuture;

use super::Connection;
use crate::tls::{ClientCertificate, HandshakeError, Session, TlsContext, is_client_hello};

/// Enough for most ClientHellos.
const FIRST_READ_BYTES: usize = 2048;

#[doc(hidden)]
impl Connection {
    /// Adds to `bytes_read` until they show whether the client begins a handshake. Cancel safe.
    pub async fn detect_tls(&mut self, bytes_read: &mut BytesMut) -> io::Result<bool> {
        loop {
            if let Some(is_tls) = is_client_hello(bytes_read) {
                return Ok(is_tls);
            }
            bytes_read.reserve(FIRST_READ_BYTES);
            if self.read_buf(bytes_read).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }

    /// Begins a server's handshake. It must be completed before any read or write.
    pub fn accept_tls(
        &mut self,
        context: &TlsContext,
        wanted: ClientCertificate,
        bytes_read: &[u8],
    ) -> Result<(), HandshakeError> {
        self.begin(Session::server(context, wanted, bytes_read)?);
        Ok(())
    }

    /// Performs a client's handshake, and verifies that the server's certificate is for `host`.
    pub async fn connect_tls(
        &mut self,
        context: &TlsContext,
        host: &str,
    ) -> Result<(), HandshakeError> {
        self.begin(Session::client(context, host, false)?);
        self.complete_handshake().await
    }

    /// As [`Self::connect_tls`], and presents the context's certificate if the server asks for one.
    pub async fn connect_tls_with_certificate(
        &mut self,
        context: &TlsContext,
        host: &str,
    ) -> Result<(), HandshakeError> {
        self.begin(Session::client(context, host, true)?);
        self.complete_handshake().await
    }

    fn begin(&mut self, session: Session) {
        let is_first = self
            .stream
            .session
            .set(RefCell::new(Box::new(session)))
            .is_ok();
        assert!(is_first, "TLS begins once");
    }

    /// Waits for the peer's next handshake bytes, and responds. Cancel safe.
    pub fn continue_handshake(&mut self) -> LocalBoxFuture<'_, Result<(), HandshakeError>> {
        Box::pin(async move {
            match self.stream.tls().filter(|tls| tls.is_handshaking()) {
                Some(tls) => tls.continue_handshake().await,
                None => Ok(()),
            }
        })
    }

    /// Has no timeout. Cancel safe.
    pub async fn complete_handshake(&mut self) -> Result<(), HandshakeError> {
        while self.is_handshaking() {
            self.continue_handshake().await?;
        }
        Ok(())
    }

    pub fn is_tls(&self) -> bool {
        self.stream.tls().is_some()
    }

    pub fn is_handshaking(&self) -> bool {
        self.stream.tls().is_some_and(|tls| tls.is_handshaking())
    }

    /// The peer's verified certificate, as DER.
    pub fn peer_certificate(&self) -> Option<Vec<u8>> {
        self.stream.tls()?.peer_certificate()
    }

    /// Resolves when renewed authorities reject the client's certificate. `None` if it has none.
    pub fn client_distrusted(&self) -> Option<impl Future<Output = ()> + use<>> {
        self.stream.tls()?.client_distrusted()
    }
}
