//! TLS for [`Connection`](crate::Connection), on rustls's unbuffered API.
//!
//! A connection's own thread encrypts and decrypts, in buffers that all its connections share. A
//! connection keeps only what is left over, so an idle one holds no buffer. That state moves with
//! the socket to another thread, even during the handshake.

#[doc(hidden)]
pub mod canary;
mod context;
mod error;
mod session;
mod stream;
#[cfg(test)]
mod tests;

pub use context::{ClientCertificate, Credentials, TlsContext, Verifiers};
pub use error::HandshakeError;
pub(crate) use session::Session;
pub(crate) use stream::TlsStream;
pub use stream::login_turn;

/// How each port that has TLS performs its handshakes.
pub type TlsPorts = crate::ByLocalAddress<(TlsContext, ClientCertificate)>;

/// A node's uses of TLS. The default is none.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct NodeTls {
    pub ports: TlsPorts,
    /// For calling other nodes.
    pub outgoing: Option<TlsContext>,
    pub reloads: Option<ReloadSender>,
}

/// Reaches the thread that reads the key files. A shard must use only `try_send`.
pub type ReloadSender = std::sync::mpsc::SyncSender<ReloadRequest>;

/// Asks that a listener's key files be read now.
#[derive(Debug)]
pub struct ReloadRequest {
    pub listener: String,
    pub validate_only: bool,
    /// Gets the reason if the files cannot be used.
    pub reply: crate::remote::ReplySender<Result<(), String>>,
}

/// Whether a stream begins with a ClientHello (RFC 8446, sections 4 and 5.1); `None` until enough
/// bytes have arrived. A native frame's length may look like a record header, but its sixth byte
/// differs.
pub fn is_client_hello(bytes: &[u8]) -> Option<bool> {
    match bytes {
        [0x16, 0x03, _, _, _, kind, ..] => Some(*kind == 0x01),
        [] | [0x16] | [0x16, 0x03, ..] => None,
        _ => Some(false),
    }
}
