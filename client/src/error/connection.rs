//! Connection and request errors.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use corelog_protocol::{BrokerId, ErrorCode};
use thiserror::Error;

/// What went wrong on one connection to one broker.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum ConnectionError {
    /// The host name has no address.
    #[error("{address}: no address found: {source}")]
    Resolve {
        /// The `host:port` that was asked for.
        address: String,
        /// The resolver's error.
        source: Arc<io::Error>,
    },
    /// A connect, read or write failed.
    #[error("{address}: {action}: {source}")]
    Socket {
        /// The `host:port` of the broker.
        address: String,
        /// The operation.
        action: &'static str,
        /// The operating system's error.
        source: Arc<io::Error>,
    },
    /// The connection or its Hello took longer than `socket.connection.setup.timeout.ms`.
    #[error("{address}: no connection within {} ms", .waited.as_millis())]
    SetupTimeout {
        /// The `host:port` of the broker.
        address: String,
        /// The elapsed time.
        waited: Duration,
    },
    /// The broker rejected the Hello.
    #[error("{address}: the broker refused the connection: {code}: {message}")]
    Refused {
        /// The `host:port` of the broker.
        address: String,
        /// Kafka's error code.
        code: ErrorCode,
        /// The broker's error message.
        message: String,
    },
    /// The address belongs to a different broker or cluster.
    #[error("{address}: expected {expected} but {found} responded")]
    WrongPeer {
        /// The `host:port` of the broker.
        address: String,
        /// The expected peer.
        expected: String,
        /// The actual peer.
        found: String,
    },
    /// The address is that of Kafka's protocol, which this client does not speak.
    #[error("{address} is for Kafka's clients; native clients connect to {}", native_port(.native))]
    KafkaPort {
        /// The `host:port` that was tried.
        address: String,
        /// The broker's native address, if it could be determined.
        native: Option<String>,
    },
    /// The address belongs to a Kafka protocol broker other than Corelog.
    #[error(
        "{address} is a broker of Kafka's protocol other than Corelog, which native clients cannot use"
    )]
    OtherBroker {
        /// The `host:port` that was tried.
        address: String,
    },
    /// The broker sent an invalid frame or message.
    #[error("{address}: the broker sent {what}: {reason}")]
    Malformed {
        /// The `host:port` of the broker.
        address: String,
        /// What was being read.
        what: &'static str,
        /// The decoder's error message.
        reason: String,
    },
    /// The connection closed with a request in flight.
    #[error("{address}: the connection was closed ({reason})")]
    Closed {
        /// The `host:port` of the broker.
        address: String,
        /// Why, as far as this side knows.
        reason: String,
    },
    /// No response arrived within `request.timeout.ms`, so the connection was closed.
    #[error("{address}: no reply to {request} within {} ms", .waited.as_millis())]
    RequestTimeout {
        /// The `host:port` of the broker.
        address: String,
        /// The request's name.
        request: &'static str,
        /// The elapsed time.
        waited: Duration,
    },
    /// The request exceeds the broker's frame limits.
    #[error("{address}: {request} cannot be sent: {reason}")]
    Unsendable {
        /// The `host:port` of the broker.
        address: String,
        /// The request's name.
        request: &'static str,
        /// The limit it exceeds.
        reason: String,
    },
    /// The cluster's metadata names no such broker: it has stopped, or was never there.
    #[error("broker {broker} is not among the cluster's live brokers")]
    UnknownBroker {
        /// The broker wanted.
        broker: BrokerId,
    },
    /// One side rejected the other's certificate, or the port does not speak TLS.
    #[error("{address}: the TLS handshake failed: {reason}")]
    Tls {
        /// The `host:port` of the broker.
        address: String,
        /// The cause and its remedy.
        reason: String,
    },
    /// The broker rejected the credentials, the mechanism or the `security.protocol`.
    #[error("{address}: cannot log in: {reason}")]
    Authentication {
        /// The `host:port` of the broker.
        address: String,
        /// The cause.
        reason: String,
    },
    /// The token provider failed, or the token's file cannot be read.
    #[error("no token for OAUTHBEARER: {reason}")]
    NoToken {
        /// The provider's error message.
        reason: String,
    },
}

fn native_port(native: &Option<String>) -> &str {
    native
        .as_deref()
        .unwrap_or("the port of the broker's setting `listen`, 9190 by default")
}

impl ConnectionError {
    /// False for a wrong peer, a fatal handshake error or an oversized request.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Refused { code, .. } => code.is_retriable(),
            Self::WrongPeer { .. }
            | Self::KafkaPort { .. }
            | Self::OtherBroker { .. }
            | Self::Unsendable { .. } => false,
            _ => !self.is_access_denied(),
        }
    }

    pub(crate) fn is_access_denied(&self) -> bool {
        matches!(self, Self::Tls { .. } | Self::Authentication { .. })
    }
}

/// A request that got no response, or an error response.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The connection failed.
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    /// The broker responded with an error.
    #[error("{request} was refused: {code}: {message}")]
    Broker {
        /// The request's name.
        request: &'static str,
        /// Kafka's error code.
        code: ErrorCode,
        /// The broker's error message.
        message: String,
    },
}

impl RequestError {
    /// Whether authentication or authorization failed. Background tasks, which retry after all
    /// other errors, pass these to the application.
    pub(crate) fn is_access_denied(&self) -> bool {
        match self {
            Self::Connection(error) => error.is_access_denied(),
            Self::Broker { code, .. } => super::is_authorization_failure(*code),
        }
    }

    /// Whether the same request may succeed later.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Connection(error) => error.is_retriable(),
            Self::Broker { code, .. } => code.is_retriable(),
        }
    }
}
