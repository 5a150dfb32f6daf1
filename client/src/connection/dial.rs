//! Opens a connection: resolve, connect, TLS handshake, Hello, log-in.

use std::net::SocketAddr;
use std::sync::Arc;

use corelog_protocol::native::{
    AuthenticateResponse, FrameLimits, HelloFromRack, HelloRequest, HelloResponse,
};
use corelog_protocol::{BrokerId, ShardId};
use tokio::net::{TcpSocket, TcpStream, lookup_host};

use super::login::{self, Login};
#[cfg(feature = "tls")]
use super::tls;
use super::{Connection, first_success, kafka_port};
use crate::config::ConnectionSettings;
use crate::error::{ConnectionError, RequestError};

/// The versions of the native protocol that this client speaks.
const NATIVE_VERSIONS: std::ops::RangeInclusive<u16> = 1..=1;

/// The target of a connection attempt.
#[derive(Clone, Debug)]
pub(crate) struct Dial {
    /// `host:port`.
    pub(crate) address: String,
    /// The expected cluster id, if known.
    pub(crate) cluster_id: Option<String>,
    /// The expected broker id, if known.
    pub(crate) broker: Option<BrokerId>,
    /// The shard that should serve the connection; `None` for any.
    pub(crate) shard: Option<ShardId>,
}

/// Opens a connection within `socket.connection.setup.timeout.ms`.
pub(crate) async fn dial(
    dial: &Dial,
    settings: &ConnectionSettings,
) -> Result<(Connection, HelloResponse), ConnectionError> {
    let within = settings.setup_timeout;
    match tokio::time::timeout(within, open(dial, settings)).await {
        Ok(result) => result,
        Err(_elapsed) => Err(ConnectionError::SetupTimeout {
            address: dial.address.clone(),
            waited: within,
        }),
    }
}

async fn open(
    dial: &Dial,
    settings: &ConnectionSettings,
) -> Result<(Connection, HelloResponse), ConnectionError> {
    let (login, auth_token) = match &settings.security.sasl {
        Some(sasl) => Some(Login::begin(sasl).await?).unzip(),
        None => (None, None),
    };
    let connection = start(&dial.address, settings).await?;
    let hello = HelloRequest {
        min_version: *NATIVE_VERSIONS.start(),
        max_version: *NATIVE_VERSIONS.end(),
        features: 0,
        client_id: settings.client_id.clone(),
        client_software: concat!("corelog-client/", env!("CARGO_PKG_VERSION")).to_owned(),
        cluster_id: dial.cluster_id.clone(),
        broker_id: dial.broker,
        shard: dial.shard,
        auth_mechanism: login.as_ref().map(Login::mechanism),
        auth_token: auth_token.unwrap_or_default(),
    };
    let rack = settings.rack.clone();
    let response = match connection.call(&HelloFromRack { hello, rack }).await {
        Ok(response) => response,
        Err(RequestError::Connection(error)) => {
            return Err(diagnose_peer(dial, settings, error).await);
        }
        Err(RequestError::Broker { code, message, .. }) => {
            return Err(login::refusal(&dial.address, code, message));
        }
    };
    check_peer(dial, &response.hello)?;
    if let Some(login) = login {
        let first = AuthenticateResponse::new(response.auth_token, response.session_lifetime_ms);
        login.finish(&connection, first).await?;
    }
    let response = response.hello;
    connection
        .shared()
        .broker
        .get_or_init(|| response.broker_id);
    connection.set_send_limits(FrameLimits {
        max_metadata: response.max_frame_metadata,
        max_payload: response.max_frame_payload,
    });
    Ok((connection, response))
}

async fn start(
    address: &str,
    settings: &ConnectionSettings,
) -> Result<Connection, ConnectionError> {
    let socket = connect(address, settings).await?;
    let (address, timeout) = (address.to_owned(), settings.request_timeout);
    #[cfg(feature = "tls")]
    if let Some(settings) = &settings.security.tls {
        let stream = tls::handshake(socket, &address, settings).await?;
        return Ok(Connection::start(stream, address, timeout));
    }
    Ok(Connection::start(socket, address, timeout))
}

/// Improves the error of a Hello that got no response.
async fn diagnose_peer(
    dial: &Dial,
    settings: &ConnectionSettings,
    error: ConnectionError,
) -> ConnectionError {
    // In TLS 1.3, a client learns at its first read that its certificate was rejected.
    #[cfg(feature = "tls")]
    let error = tls::diagnose(error);
    match error {
        // After bootstrap this is a broker restart or a network failure, not a wrong address.
        error if dial.cluster_id.is_some() => error,
        ConnectionError::Malformed { reason, .. } => ConnectionError::WrongPeer {
            address: dial.address.clone(),
            expected: "a broker on its port for native clients (9190 by default)".to_owned(),
            found: format!("somebody else ({reason})"),
        },
        ConnectionError::Closed { .. } | ConnectionError::Socket { .. } => {
            let recognized = kafka_port::recognize(&dial.address, settings).await;
            recognized.unwrap_or(error)
        }
        error => error,
    }
}

/// Verifies the peer's identity. The broker checks this too, but older brokers do not.
fn check_peer(dial: &Dial, response: &HelloResponse) -> Result<(), ConnectionError> {
    let wrong = |expected: String, found: String| {
        Err(ConnectionError::WrongPeer {
            address: dial.address.clone(),
            expected,
            found,
        })
    };
    if !NATIVE_VERSIONS.contains(&response.version) {
        return wrong(
            format!("a native protocol version of {NATIVE_VERSIONS:?}"),
            format!("version {}", response.version),
        );
    }
    if let Some(expected) = &dial.cluster_id
        && *expected != response.cluster_id
    {
        return wrong(
            format!("cluster {expected}"),
            format!("cluster {}", response.cluster_id),
        );
    }
    if let Some(expected) = dial.broker
        && expected != response.broker_id
    {
        return wrong(
            format!("broker {expected}"),
            format!("broker {}", response.broker_id),
        );
    }
    // A different shard is not an error: a broker restarted with fewer shards forwards requests and
    // returns route hints.
    Ok(())
}

pub(super) async fn connect(
    address: &str,
    settings: &ConnectionSettings,
) -> Result<TcpStream, ConnectionError> {
    let addresses = lookup_host(address)
        .await
        .map_err(|error| ConnectionError::Resolve {
            address: address.to_owned(),
            source: Arc::new(error),
        })?;
    let attempts = addresses.map(|it| connect_one(it, settings)).collect();
    let last = match first_success(attempts).await {
        Ok(stream) => return Ok(stream),
        Err(mut errors) => errors.pop(),
    };
    Err(match last {
        Some(error) => ConnectionError::Socket {
            address: address.to_owned(),
            action: "connect",
            source: Arc::new(error),
        },
        None => ConnectionError::Resolve {
            address: address.to_owned(),
            source: Arc::new(std::io::ErrorKind::NotFound.into()),
        },
    })
}

async fn connect_one(
    address: SocketAddr,
    settings: &ConnectionSettings,
) -> std::io::Result<TcpStream> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    if let Some(bytes) = settings.send_buffer_bytes {
        socket.set_send_buffer_size(bytes)?;
    }
    if let Some(bytes) = settings.receive_buffer_bytes {
        socket.set_recv_buffer_size(bytes)?;
    }
    // Frames are written whole: waiting for more to send would only add latency.
    socket.set_nodelay(true)?;
    socket.set_keepalive(true)?;
    socket.connect(address).await
}
