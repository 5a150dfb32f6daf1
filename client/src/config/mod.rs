//! Client configuration, with Kafka's key names.
//!
//! A [`ClientConfig`] is a plain string map, parsed once when a client is built. Unknown keys and
//! out-of-range values are rejected there, so a typo never silently falls back to a default.

mod file;
mod foreign_file;
mod group;
#[cfg(feature = "tls")]
mod key_material;
#[cfg(feature = "tls")]
mod librdkafka;
mod reader;
mod security;
mod security_names;
mod settings;
mod share;
#[cfg(feature = "tls")]
mod tls;
mod transactions;

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;

pub use corelog_protocol::parse_iso_duration;
pub(crate) use group::GroupSettings;
pub use reader::ConfigReader;
pub(crate) use security::{Credentials, SaltedPassword, SaslSettings};
pub(crate) use settings::{
    AdminSettings, BackoffSettings, ConnectionSettings, ConsumerSettings, KeyHash, ProducerSettings,
};
pub use settings::{AutoOffsetReset, FetchMode, Partitioner};
pub(crate) use share::ShareSettings;
#[cfg(feature = "tls")]
pub(crate) use tls::TlsSettings;
pub(crate) use transactions::{TransactionSettings, TransformSettings};

use crate::error::ConfigError;
use security::TokenProvider;

/// Client settings, with Kafka's key names.
///
/// Every client accepts the connection settings below. [`Producer`](crate::Producer),
/// [`Consumer`](crate::Consumer), [`GroupConsumer`](crate::GroupConsumer) and
/// [`ShareConsumer`](crate::ShareConsumer) document their own.
/// [`Admin`](crate::Admin) adds `default.api.timeout.ms` (60000), the timeout of a whole call. It
/// is also the response timeout for creating or deleting topics and adding partitions, unless
/// `request.timeout.ms` is set.
///
/// | setting | default | meaning |
/// |---|---|---|
/// | `bootstrap.servers` | required | comma-separated `host:port` list; use the broker's native port (`listen`), not its Kafka port |
/// | `prefer.bootstrap.address` | `false` | connects to the broker that answered the bootstrap at that address first, and only then at the one it advertises |
/// | `client.id` | `corelog` | identifies the application to the broker |
/// | `request.timeout.ms` | 30000 | response timeout of one request |
/// | `retry.backoff.ms`, `retry.backoff.max.ms` | 100, 1000 | initial and maximum backoff before a retry |
/// | `reconnect.backoff.ms`, `reconnect.backoff.max.ms` | 50, 1000 | initial and maximum backoff before a reconnect |
/// | `socket.connection.setup.timeout.ms` | 10000 | timeout for opening a connection |
/// | `metadata.max.age.ms` | 300000 | maximum time between metadata refreshes |
/// | `send.buffer.bytes`, `receive.buffer.bytes` | -1 | socket buffer sizes; -1 uses the OS default |
/// | `security.protocol` | `PLAINTEXT` | or `SSL`, `SASL_PLAINTEXT`, `SASL_SSL`; required with any certificate or log-in below. TLS needs the cargo feature `tls` |
/// | `ssl.ca.location` | the system's | PEM file of the authorities that sign the brokers' certificates |
/// | `ssl.certificate.location`, `ssl.key.location` | none | PEM files of the client's certificate chain, and of its key if that is kept apart. Every new connection reads the `ssl.` files again |
/// | `ssl.truststore.location`, `ssl.keystore.location` | none | instead, as in Java: a JKS, PKCS#12 or PEM file. Its contents tell which, whatever `ssl.truststore.type` and `ssl.keystore.type` say |
/// | `ssl.ca.pem`, `ssl.certificate.pem`, `ssl.key.pem` | none | instead: PEM text. In Java, `ssl.truststore.certificates`, `ssl.keystore.certificate.chain`, `ssl.keystore.key` |
/// | `ssl.truststore.password`, `ssl.keystore.password`, `ssl.key.password` | none | for stores and encrypted keys |
/// | `ssl.endpoint.identification.algorithm` | `https` | if empty or `none`, a trusted certificate need not name the broker's host |
/// | `ssl.enabled.protocols`, `ssl.cipher.suites` | all | lists of Java's names, out of TLS 1.2 and 1.3 |
/// | `sasl.mechanism` (or `sasl.mechanisms`) | `SCRAM-SHA-512` | or `SCRAM-SHA-256`, `PLAIN`, `OAUTHBEARER` |
/// | `sasl.username`, `sasl.password` | none | for SCRAM and PLAIN |
/// | `sasl.jaas.config` | none | instead, as in Java: one of Kafka's login modules, which also gives the default mechanism |
/// | `sasl.oauthbearer.token.location` | none | a file with the token, read at each log-in unless there is a [`token_provider`](Self::token_provider) |
///
/// ```
/// use corelog_client::ClientConfig;
///
/// let config = ClientConfig::new()
///     .set("bootstrap.servers", "127.0.0.1:9190")
///     .set("linger.ms", 5);
/// assert_eq!(config.get("linger.ms"), Some("5"));
/// ```
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ClientConfig {
    settings: BTreeMap<String, String>,
    token_provider: Option<TokenProvider>,
}

impl ClientConfig {
    /// An empty list: every setting has its default, except `bootstrap.servers`, which has none.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets a key, replacing any earlier value.
    #[must_use]
    pub fn set(mut self, name: impl Into<String>, value: impl ToString) -> Self {
        self.settings.insert(name.into(), value.to_string());
        self
    }

    /// Sets the source of tokens for `sasl.mechanism=OAUTHBEARER`. It is called for each new
    /// connection, and again after 70 to 85 % of a session, so it should cache a token for half of
    /// its lifetime. The client retries after an error.
    #[must_use]
    pub fn token_provider<F>(mut self, provider: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<String, Box<dyn Error + Send + Sync>>> + Send + 'static,
    {
        self.token_provider = Some(TokenProvider::new(provider));
        self
    }

    /// Whether a key's value must not be shown. Covers the keys of Kafka's other clients too.
    #[must_use]
    pub fn is_sensitive(name: &str) -> bool {
        // The text of a certificate may contain its key.
        let endings = [
            "password",
            "secret",
            "jaas.config",
            "key",
            "key.pem",
            "passphrase",
            "certificate.pem",
            "certificate.chain",
        ];
        endings.iter().any(|ending| name.ends_with(ending))
    }

    /// Returns the value of a key, if set.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.settings.get(name).map(String::as_str)
    }

    /// Returns only the connection settings, which every client type accepts. Use it to build
    /// another kind of client for the same cluster.
    #[must_use]
    pub fn of_connections(&self) -> Self {
        let names = ConnectionSettings::names();
        let mut settings = self.settings.clone();
        settings.retain(|name, _| names.contains(&name.as_str()));
        Self {
            settings,
            token_provider: self.token_provider.clone(),
        }
    }

    /// Iterates over all keys and values, sorted by key.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.settings
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

impl fmt::Debug for ClientConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = self.settings.clone();
        for (name, value) in &mut shown {
            if Self::is_sensitive(name) {
                *value = "[hidden]".to_owned();
            }
        }
        f.debug_struct("ClientConfig")
            .field("settings", &shown)
            .finish()
    }
}

/// The client type, which determines the valid keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Producer,
    Consumer,
    GroupConsumer,
    ShareConsumer,
    Transform,
    Admin,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Producer => "producer",
            Self::Consumer => "consumer",
            Self::GroupConsumer => "group consumer",
            Self::ShareConsumer => "share consumer",
            Self::Transform => "transform",
            Self::Admin => "admin client",
        })
    }
}

#[cfg(test)]
mod tests;
