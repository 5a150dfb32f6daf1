//! A connection in Kafka's protocol, with one request at a time.
//!
//! The client uses it to recognize a Kafka port. `corelog` uses it to stand in for Kafka's
//! scripts, and to read the source of a mirror.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage, RequestHeader, Writer};
use futures_util::future::BoxFuture;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout};

use super::dial::connect;
use super::driver::Socket;
use super::login::{Login, renewal_delay, unproven};
use crate::config::{AdminSettings, ClientConfig, ConnectionSettings, SaslSettings};
use crate::error::{ConfigError, ConnectionError};

/// Enough for the metadata of a million partitions.
const MAX_RESPONSE_BYTES: u32 = 100 << 20;
/// Kafka refuses to re-authenticate a connection more often.
const MIN_RENEWAL_DELAY: Duration = Duration::from_secs(1);

/// Opens connections with the settings of an admin client.
pub struct KafkaConnector(AdminSettings);

impl KafkaConnector {
    /// Reads the settings, and the files that they name.
    pub fn new(config: &ClientConfig) -> Result<Self, ConfigError> {
        AdminSettings::read(config).map(Self)
    }

    /// `bootstrap.servers`.
    pub fn servers(&self) -> &[String] {
        &self.0.connection.bootstrap_servers
    }

    /// `default.api.timeout.ms`.
    pub fn api_timeout(&self) -> Duration {
        self.0.api_timeout
    }

    /// `request.timeout.ms`.
    pub fn request_timeout(&self) -> Duration {
        self.0.connection.request_timeout
    }

    /// Connects and logs in, within `socket.connection.setup.timeout.ms`.
    pub async fn connect(&self, address: &str) -> Result<KafkaConnection, ConnectionError> {
        let settings = &self.0.connection;
        let opened = timeout(settings.setup_timeout, async {
            let socket = open_socket(address, settings).await?;
            let mut connection = KafkaConnection::new(socket, address, settings);
            connection.log_in().await?;
            Ok(connection)
        });
        opened.await.map_err(|_| ConnectionError::SetupTimeout {
            address: address.to_owned(),
            waited: settings.setup_timeout,
        })?
    }
}

/// Connects, with TLS if the settings ask for it.
pub(super) async fn open_socket(
    address: &str,
    settings: &ConnectionSettings,
) -> Result<Box<dyn Socket>, ConnectionError> {
    let socket = connect(address, settings).await?;
    #[cfg(feature = "tls")]
    if let Some(tls) = &settings.security.tls {
        return Ok(Box::new(super::tls::handshake(socket, address, tls).await?));
    }
    Ok(Box::new(socket))
}

/// A connection to a Kafka listener. It is unusable after an error or a cancelled call.
pub struct KafkaConnection {
    socket: BufReader<Box<dyn Socket>>,
    address: String,
    client_id: String,
    request_timeout: Duration,
    correlation_id: i32,
    /// Limits the memory that a response's claimed length reserves.
    largest_body: usize,
    read_limit: Option<usize>,
    sasl: Option<Arc<SaslSettings>>,
    /// When to re-authenticate (KIP-368), if the broker limits the session.
    renew_at: Option<Instant>,
}

impl KafkaConnection {
    pub(super) fn new(
        socket: Box<dyn Socket>,
        address: &str,
        settings: &ConnectionSettings,
    ) -> Self {
        Self {
            socket: BufReader::new(socket),
            address: address.to_owned(),
            client_id: settings.client_id.clone(),
            request_timeout: settings.request_timeout,
            correlation_id: 0,
            largest_body: 0,
            read_limit: None,
            sasl: settings.security.sasl.clone(),
            renew_at: None,
        }
    }

    /// The `host:port` that was dialled.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// From now on a response may have any length, and a call reads at most `bytes` of it. If it
    /// has more, [`read_rest`](Self::read_rest) must precede the next call.
    pub fn limit_reads(&mut self, bytes: usize) {
        self.read_limit = Some(bytes);
    }

    /// Allocates and reads the response's unread bytes, within `request.timeout.ms`.
    pub fn read_rest<'a>(
        &'a mut self,
        response: &'a mut KafkaResponse,
    ) -> BoxFuture<'a, Result<(), ConnectionError>> {
        Box::pin(async move {
            let mut body = Vec::from(std::mem::take(&mut response.body));
            body.reserve_exact(response.unread_bytes);
            let read = timeout(
                self.request_timeout,
                self.read_into(&mut body, response.unread_bytes),
            )
            .await;
            self.outcome(response.api, read)?;
            (response.body, response.unread_bytes) = (body.into(), 0);
            Ok(())
        })
    }

    /// Sends a request, and waits up to `request.timeout.ms` for its response.
    pub async fn call<'a>(
        &mut self,
        api: KafkaApi,
        version: i16,
        request: &impl KafkaMessage<'a>,
    ) -> Result<KafkaResponse, ConnectionError> {
        if self.renew_at.is_some_and(|it| it <= Instant::now()) {
            self.log_in().await?;
        }
        self.send(api, version, request).await
    }

    async fn send<'a>(
        &mut self,
        api: KafkaApi,
        version: i16,
        request: &impl KafkaMessage<'a>,
    ) -> Result<KafkaResponse, ConnectionError> {
        self.correlation_id = self.correlation_id.checked_add(1).unwrap_or(0);
        let header = RequestHeader {
            api_key: api.key(),
            api_version: version,
            correlation_id: self.correlation_id,
            client_id: Some(&self.client_id),
        };
        let mut writer = Writer::frame();
        let frame = header
            .encode(&mut writer)
            .and_then(|()| request.encode(&mut writer, version))
            .and_then(|()| writer.finish_frame())
            .map_err(|error| ConnectionError::Unsendable {
                address: self.address.clone(),
                request: api.name(),
                reason: error.to_string(),
            })?;
        self.exchange(api, version, frame.concat()).await
    }

    fn exchange(
        &mut self,
        api: KafkaApi,
        version: i16,
        frame: Vec<u8>,
    ) -> BoxFuture<'_, Result<KafkaResponse, ConnectionError>> {
        Box::pin(async move {
            let read = timeout(self.request_timeout, async {
                self.socket.write_all(&frame).await?;
                self.socket.flush().await?;
                self.read_body(api != KafkaApi::ApiVersions && api.is_flexible(version))
                    .await
            })
            .await;
            let (body, unread_bytes) = self.outcome(api, read)?;
            Ok(KafkaResponse {
                address: self.address.clone(),
                api,
                version,
                body: body.into(),
                unread_bytes,
            })
        })
    }

    fn outcome<T>(
        &self,
        api: KafkaApi,
        read: Result<io::Result<T>, Elapsed>,
    ) -> Result<T, ConnectionError> {
        match read {
            Ok(Ok(read)) => Ok(read),
            Ok(Err(error)) => {
                let error = ConnectionError::Socket {
                    address: self.address.clone(),
                    action: api.name(),
                    source: Arc::new(error),
                };
                // In TLS 1.3, a client learns at its first read that its certificate was rejected.
                #[cfg(feature = "tls")]
                let error = super::tls::diagnose(error);
                Err(error)
            }
            Err(_elapsed) => Err(ConnectionError::RequestTimeout {
                address: self.address.clone(),
                request: api.name(),
                waited: self.request_timeout,
            }),
        }
    }

    /// Also returns the number of unread bytes.
    async fn read_body(&mut self, has_tagged_fields: bool) -> io::Result<(Vec<u8>, usize)> {
        let length = self.socket.read_u32().await?;
        let mut frame = (&mut self.socket).take(length.into());
        // The protocol defines no tagged field for a response's header.
        if frame.read_i32().await? != self.correlation_id
            || (has_tagged_fields && frame.read_u8().await? != 0)
        {
            return Err(io::Error::other("the response is not in Kafka's protocol"));
        }
        if self.read_limit.is_none() && length > MAX_RESPONSE_BYTES {
            return Err(io::Error::other(format!(
                "the response has {length} bytes, and the limit is {MAX_RESPONSE_BYTES}"
            )));
        }
        let whole = frame.limit() as usize;
        let wanted = whole.min(self.read_limit.unwrap_or(whole));
        let mut body = Vec::with_capacity(wanted.min(2 * self.largest_body));
        self.read_into(&mut body, wanted).await?;
        self.largest_body = self.largest_body.max(wanted);
        Ok((body, whole - wanted))
    }

    async fn read_into(&mut self, body: &mut Vec<u8>, bytes: usize) -> io::Result<()> {
        let mut part = (&mut self.socket).take(bytes as u64);
        part.read_to_end(body).await?;
        match part.limit() {
            0 => Ok(()),
            _ => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }

    fn log_in(&mut self) -> BoxFuture<'_, Result<(), ConnectionError>> {
        Box::pin(async move {
            match self.sasl.clone() {
                Some(settings) => self.exchange_sasl(&settings).await,
                None => Ok(()),
            }
        })
    }

    async fn exchange_sasl(&mut self, settings: &Arc<SaslSettings>) -> Result<(), ConnectionError> {
        let (mut login, first) = Login::begin(settings).await?;
        let mechanism = &login.mechanism();
        let request = SaslHandshakeRequest { mechanism };
        let response = self.send(KafkaApi::SaslHandshake, 1, &request).await?;
        let response: SaslHandshakeResponse<'_> = response.decode()?;
        if response.error_code != ErrorCode::None.code() {
            let offered = response.mechanisms.join(", ");
            return Err(self.refusal(&format!(
                "`sasl.mechanism` is {mechanism}, and this listener offers [{offered}]"
            )));
        }
        let reply = self.authenticate(&first).await?;
        match login.prove(&self.address, &reply)? {
            Some((proof, signature)) => {
                let last = self.authenticate(&proof).await?;
                signature
                    .verify(&last)
                    .map_err(|it| unproven(&self.address, &it))
            }
            None if reply.is_empty() => Ok(()),
            // OAUTHBEARER reports a rejected token as a challenge (RFC 7628, section 3.2.2).
            None => Err(self.refusal(&String::from_utf8_lossy(&reply))),
        }
    }

    async fn authenticate(&mut self, auth_bytes: &[u8]) -> Result<Vec<u8>, ConnectionError> {
        let request = SaslAuthenticateRequest { auth_bytes };
        let response = self.send(KafkaApi::SaslAuthenticate, 1, &request).await?;
        let response: SaslAuthenticateResponse<'_> = response.decode()?;
        if response.error_code != ErrorCode::None.code() {
            return Err(self.refusal(
                response
                    .error_message
                    .unwrap_or("the broker gave no reason"),
            ));
        }
        self.renew_at = u64::try_from(response.session_lifetime_ms)
            .ok()
            .filter(|it| *it > 0)
            .map(|it| Instant::now() + renewal_delay(it).max(MIN_RENEWAL_DELAY));
        Ok(response.auth_bytes.to_vec())
    }

    fn refusal(&self, reason: &str) -> ConnectionError {
        ConnectionError::Authentication {
            address: self.address.clone(),
            reason: reason.to_owned(),
        }
    }
}

/// The body of a response, from which its message borrows.
pub struct KafkaResponse {
    address: String,
    api: KafkaApi,
    version: i16,
    body: Bytes,
    unread_bytes: usize,
}

impl KafkaResponse {
    /// The part of the body that has been read.
    pub fn bytes(&self) -> &[u8] {
        &self.body
    }

    /// The length of the body beyond the connection's [limit](KafkaConnection::limit_reads).
    pub fn unread_bytes(&self) -> usize {
        self.unread_bytes
    }

    /// Keeps bytes that the decoded message borrows, without a copy.
    ///
    /// # Panics
    /// If `field` is not a part of this response.
    pub fn share(&self, field: &[u8]) -> Bytes {
        self.body.slice_ref(field)
    }

    /// Decodes the body in the version of its request.
    pub fn decode<'a, M: KafkaMessage<'a>>(&'a self) -> Result<M, ConnectionError> {
        M::decode(&self.body, self.version).map_err(|error| ConnectionError::Malformed {
            address: self.address.clone(),
            what: "an invalid response",
            reason: error.to_string(),
        })
    }
}
