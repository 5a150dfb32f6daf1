//! Which key, authorities, versions and cipher suites each port uses.

use std::path::PathBuf;

use super::{ClientAuth, PortSecurity, override_name};
use crate::{BrokerConfig, Listener, PLAINTEXT};

pub(super) const KEYSTORE: &str = "ssl.keystore.location";
pub(super) const KEY: &str = "ssl.key.location";
pub(super) const TRUSTSTORE: &str = "ssl.truststore.location";
pub(super) const KEYSTORE_PASSWORD: &str = "ssl.keystore.password";
pub(super) const KEYSTORE_TYPE: &str = "ssl.keystore.type";
pub(super) const INLINE_CHAIN: &str = "ssl.keystore.certificate.chain";
pub(super) const INLINE_KEY: &str = "ssl.keystore.key";
pub(super) const KEY_PASSWORD: &str = "ssl.key.password";
pub(super) const TRUSTSTORE_PASSWORD: &str = "ssl.truststore.password";
pub(super) const TRUSTSTORE_TYPE: &str = "ssl.truststore.type";
pub(super) const INLINE_TRUSTSTORE: &str = "ssl.truststore.certificates";
pub(super) const HOST_CHECK: &str = "ssl.endpoint.identification.algorithm";
pub(super) const VERSIONS: &str = "ssl.enabled.protocols";
pub(super) const CIPHER_SUITES: &str = "ssl.cipher.suites";

/// The `ssl.` settings in force for one listener, or between nodes.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct TlsSettings {
    /// Never `None` in a valid configuration.
    pub keystore: Option<TlsFile>,
    pub key: Option<TlsFile>,
    /// A listener has one at most.
    pub truststores: Vec<TlsFile>,
    pub versions: Option<String>,
    pub cipher_suites: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct TlsFile {
    /// With its listener's prefix, if it was set with one.
    pub setting: String,
    pub path: PathBuf,
}

/// A listener on which clients or nodes use TLS.
#[derive(Debug)]
#[non_exhaustive]
pub struct TlsListener<'a> {
    /// `None` if only nodes use TLS here.
    pub advertised_host: Option<&'a str>,
    pub handshake_auth: ClientAuth,
    pub settings: TlsSettings,
}

impl<'a> TlsListener<'a> {
    fn new(listener: Listener<'a>, port: PortSecurity, settings: TlsSettings) -> Self {
        Self {
            advertised_host: port.protocols.has_tls().then_some(listener.advertised_host),
            handshake_auth: port.handshake_auth,
            settings,
        }
    }
}

#[doc(hidden)]
impl BrokerConfig {
    /// One entry for each of [`BrokerConfig::client_ports`].
    pub fn tls_listeners(&self) -> Vec<Option<TlsListener<'_>>> {
        let kafka = self.listeners_for_kafka().into_iter().map(|listener| {
            let port = self.kafka_port_security(listener.name);
            let settings = self.tls_settings(listener.name.or(Some(PLAINTEXT)));
            port.protocols
                .has_tls()
                .then(|| TlsListener::new(listener, port, settings))
        });
        let native = self.native_ports().map(|(listener, port)| {
            let own = self.tls_settings(listener.name.or(self.followed_by_listen()));
            let settings = match port.protocols.has_tls() {
                true => own,
                false if own.keystore.is_some() => self.peer_tls().and(Some(own))?,
                false => self.peer_tls()?,
            };
            Some(TlsListener::new(listener, port, settings))
        });
        kafka.chain(native).collect()
    }

    /// For `peer.listen` and for calling other nodes. A node is called at its controller listener
    /// and at `listen`, so the authorities of both are trusted.
    pub fn peer_tls(&self) -> Option<TlsSettings> {
        let all = self.peer_tls_listeners().map(|it| self.tls_settings(it));
        all.reduce(|mut merged, other| {
            if merged.keystore.is_none() {
                (merged.keystore, merged.key) = (other.keystore, other.key);
            }
            for truststore in other.truststores {
                if !merged.truststores.contains(&truststore) {
                    merged.truststores.push(truststore);
                }
            }
            merged
        })
    }
}

impl BrokerConfig {
    /// The listeners whose `ssl.` settings apply between nodes, beginning with the one at this
    /// node's address. Empty if nodes use no TLS.
    pub(crate) fn peer_tls_listeners(&self) -> impl Iterator<Item = Option<&str>> {
        let has_tls = self.peer_protocols().has_tls();
        let own = self.controller_listener().map(|it| it.name);
        own.into_iter()
            .chain([self.followed_by_listen()])
            .chain(self.controller_names().map(Some))
            .filter(move |_| has_tls)
    }

    fn tls_settings(&self, listener: Option<&str>) -> TlsSettings {
        let own_path = |key: &str| self.overridden::<Option<PathBuf>>(listener, key);
        let file = |key: &str, shared: &Option<PathBuf>| {
            let (setting, path) = match own_path(key) {
                Some(path) => (override_name(listener?, key), path?),
                None => (key.to_owned(), shared.clone()?),
            };
            Some(TlsFile { setting, path })
        };
        let list = |key: &str, shared: &Option<String>| {
            self.overridden(listener, key)
                .unwrap_or_else(|| shared.clone())
        };
        // The shared key belongs to the shared certificate.
        let shared_key = self
            .ssl_key_location
            .clone()
            .filter(|_| own_path(KEYSTORE).is_none());
        TlsSettings {
            keystore: file(KEYSTORE, &self.ssl_keystore_location),
            key: file(KEY, &shared_key),
            truststores: Vec::from_iter(file(TRUSTSTORE, &self.ssl_truststore_location)),
            versions: list(VERSIONS, &self.ssl_enabled_protocols),
            cipher_suites: list(CIPHER_SUITES, &self.ssl_cipher_suites),
        }
    }
}
