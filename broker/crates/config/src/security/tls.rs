//! Which key, authorities, versions and cipher suites each port uses.

#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use super::{ClientAuth, PortSecurity, override_name};
use crate::kafka::Prefixed;
use crate::value::ConfigValue;
use crate::{BrokerConfig, Listener, PLAINTEXT, Secret};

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
pub(super) const SAN_CHANGES: &str = "ssl.allow.san.changes";
pub(super) const VERSIONS: &str = "ssl.enabled.protocols";
pub(super) const CIPHER_SUITES: &str = "ssl.cipher.suites";

/// Each setting that names a file, and the one that holds PEM in its place.
const SOURCES: [[&str; 2]; 3] = [
    [KEYSTORE, INLINE_CHAIN],
    [KEY, INLINE_KEY],
    [TRUSTSTORE, INLINE_TRUSTSTORE],
];
const STORE_OPTIONS: [&str; 5] = [
    KEYSTORE_PASSWORD,
    KEYSTORE_TYPE,
    KEY_PASSWORD,
    TRUSTSTORE_PASSWORD,
    TRUSTSTORE_TYPE,
];
const STORE_TYPES: [&str; 3] = ["PEM", "PKCS12", "JKS"];
pub(crate) const STORE_REMEDY: &str = "replace the configured file by one with the same passwords, \
    which is then reloaded, or start them with another value";

/// The `ssl.` settings in force for one listener, or between nodes.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct TlsSettings {
    /// Never `None` in a valid configuration.
    pub keystore: Option<TlsFile>,
    pub key: Option<TlsFile>,
    pub key_password: Option<Secret>,
    /// A listener has one at most.
    pub truststores: Vec<TlsFile>,
    pub versions: Option<String>,
    pub cipher_suites: Option<String>,
    /// Whether a node that is called must have the dialled host in its certificate.
    pub checks_host: bool,
    pub allows_san_changes: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct TlsFile {
    /// With its listener's prefix, if it was set with one.
    pub setting: String,
    pub source: TlsSource,
    pub password: Option<Secret>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TlsSource {
    Path(PathBuf),
    /// The setting's value is PEM.
    Inline(Secret),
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
        let merged = all.reduce(|mut merged, other| {
            if merged.keystore.is_none() {
                (merged.keystore, merged.key) = (other.keystore, other.key);
                merged.key_password = other.key_password;
            }
            for truststore in other.truststores {
                if !merged.truststores.contains(&truststore) {
                    merged.truststores.push(truststore);
                }
            }
            merged
        })?;
        Some(TlsSettings {
            checks_host: self.checks_hosts_of_nodes(),
            ..merged
        })
    }

    /// Whether other nodes are listed, and `settings` apply to connections to or from them.
    pub fn is_tls_between_nodes(&self, settings: &TlsSettings) -> bool {
        let listeners = self.peer_tls_listeners().map(|it| self.tls_settings(it));
        self.lists_other_nodes() && listeners.chain(self.peer_tls()).any(|it| it == *settings)
    }

    /// `None` unless the listener `name` exists and has TLS.
    pub fn tls_of_listener(&self, name: &str) -> Option<TlsSettings> {
        let mut all = self.client_ports().into_iter().zip(self.tls_listeners());
        all.find_map(|((listener, _), tls)| {
            let is_named = listener
                .name
                .unwrap_or(PLAINTEXT)
                .eq_ignore_ascii_case(name);
            tls.filter(|_| is_named).map(|it| it.settings)
        })
    }

    /// Whether `name` is a setting of a keystore or truststore, which Kafka changes at run time.
    pub fn is_store_setting(name: &str) -> bool {
        split_store_setting(name).is_some()
    }

    /// Returns the listener whose files are to be read again, if the change keeps the value in
    /// force. A new value could not be stored: a node needs its keys before it has any metadata.
    pub fn listener_to_reload<'a>(&self, name: &'a str, value: &str) -> Result<&'a str, String> {
        let Some((Some(listener), key)) = split_store_setting(name) else {
            return Err(format!("`{name}` needs the prefix `listener.name.NAME.`"));
        };
        let settings = self.tls_of_listener(listener).ok_or_else(|| {
            format!("this broker has no listener `{listener}` with TLS: name one of `listeners`")
        })?;
        let (keystore, truststore) = (settings.keystore.as_ref(), settings.truststores.first());
        let value = value.trim();
        let is_password = |it: Option<&Secret>| it.map_or("", Secret::as_str) == value;
        let store_password = keystore.and_then(|it| it.password.as_ref());
        let is_source = |file: Option<&TlsFile>| match file
            .filter(|it| it.setting.ends_with(key))
            .map(|it| &it.source)
        {
            Some(TlsSource::Path(path)) => path == Path::new(value),
            Some(TlsSource::Inline(text)) => text.as_str() == value,
            None => value.is_empty(),
        };
        let is_in_force = match key {
            KEYSTORE | INLINE_CHAIN => is_source(keystore),
            KEY | INLINE_KEY => is_source(settings.key.as_ref()),
            TRUSTSTORE | INLINE_TRUSTSTORE => is_source(truststore),
            KEYSTORE_PASSWORD => is_password(store_password),
            KEY_PASSWORD => is_password(settings.key_password.as_ref().or(store_password)),
            TRUSTSTORE_PASSWORD => is_password(truststore.and_then(|it| it.password.as_ref())),
            _ => STORE_TYPES.iter().any(|it| it.eq_ignore_ascii_case(value)),
        };
        is_in_force
            .then_some(listener)
            .ok_or_else(|| format!("`{name}` does not change while brokers run: {STORE_REMEDY}"))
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

    /// As in Kafka, a file and PEM text for the same purpose contradict each other.
    pub(super) fn check_tls_sources(&self) -> Result<(), String> {
        let prefixed = self
            .listener_overrides
            .keys()
            .filter_map(|it| split_store_setting(it));
        for listener in prefixed.map(|(it, _)| it).chain([None]) {
            for keys in SOURCES {
                if let [Some(Some(file)), Some(Some(text))] =
                    keys.map(|it| self.tls_file(listener, it))
                    && self.uses_tls()
                {
                    return Err(format!(
                        "`{}` and `{}` are both set: remove one",
                        file.setting, text.setting
                    ));
                }
            }
        }
        Ok(())
    }

    /// True if one of the nodes' listeners asks for it. Those without TLS count only if all are.
    fn checks_hosts_of_nodes(&self) -> bool {
        let has_tls = |it: &Option<&str>| self.native_port_security(*it).protocols.has_tls();
        let (secured, others): (Vec<_>, Vec<_>) = self.peer_tls_listeners().partition(has_tls);
        let deciding = if secured.is_empty() { others } else { secured };
        deciding
            .into_iter()
            .any(|it| self.tls_settings(it).checks_host)
    }

    fn tls_settings(&self, listener: Option<&str>) -> TlsSettings {
        // A listener's own file or text replaces both shared ones.
        let own = |key: &str| listener.and_then(|_| self.tls_file(listener, key));
        let file = |keys: [&'static str; 2], inherits: bool, password: Option<Secret>| {
            let inherited = keys.into_iter().filter(|it| inherits && own(it).is_none());
            let shared = inherited.map(|it| self.tls_file(None, it));
            let file = keys
                .into_iter()
                .map(own)
                .chain(shared)
                .find_map(Option::flatten)?;
            Some(TlsFile { password, ..file })
        };
        let [keystore, key, truststore] = SOURCES;
        let keystore_password =
            self.own_or_shared(listener, KEYSTORE_PASSWORD, &self.ssl_keystore_password);
        let truststore_password =
            self.own_or_shared(listener, TRUSTSTORE_PASSWORD, &self.ssl_truststore_password);
        let host_check = &self.ssl_endpoint_identification_algorithm;
        TlsSettings {
            keystore: file(keystore, true, keystore_password),
            // The shared key belongs to the shared certificate.
            key: file(key, own(KEYSTORE).flatten().is_none(), None),
            key_password: self.own_or_shared(listener, KEY_PASSWORD, &self.ssl_key_password),
            truststores: Vec::from_iter(file(truststore, true, truststore_password)),
            versions: self.own_or_shared(listener, VERSIONS, &self.ssl_enabled_protocols),
            cipher_suites: self.own_or_shared(listener, CIPHER_SUITES, &self.ssl_cipher_suites),
            checks_host: self
                .own_or_shared(listener, HOST_CHECK, host_check)
                .is_some(),
            allows_san_changes: self.own_or_shared(
                listener,
                SAN_CHANGES,
                &self.ssl_allow_san_changes,
            ),
        }
    }

    /// One of [`SOURCES`], with exactly this prefix or none. `Some(None)` if it is empty.
    fn tls_file(&self, listener: Option<&str>, key: &str) -> Option<Option<TlsFile>> {
        let setting = listener.map_or(key.to_owned(), |it| override_name(it, key));
        if listener.is_some() && !self.listener_overrides.contains_key(&setting) {
            return None;
        }
        let path = |shared: &Option<_>| {
            self.own_or_shared(listener, key, shared)
                .map(TlsSource::Path)
        };
        let text = |shared: &Option<_>| {
            self.own_or_shared(listener, key, shared)
                .map(TlsSource::Inline)
        };
        let source = match key {
            KEYSTORE => path(&self.ssl_keystore_location),
            KEY => path(&self.ssl_key_location),
            TRUSTSTORE => path(&self.ssl_truststore_location),
            INLINE_CHAIN => text(&self.ssl_keystore_certificate_chain),
            INLINE_KEY => text(&self.ssl_keystore_key),
            INLINE_TRUSTSTORE => text(&self.ssl_truststore_certificates),
            _ => return None,
        };
        Some(source.map(|source| TlsFile {
            setting,
            source,
            password: None,
        }))
    }

    fn own_or_shared<T: ConfigValue + Clone>(
        &self,
        listener: Option<&str>,
        key: &str,
        shared: &T,
    ) -> T {
        self.overridden(listener, key)
            .unwrap_or_else(|| shared.clone())
    }
}

/// The listener in the prefix, if there is one, and the name without it.
fn split_store_setting(name: &str) -> Option<(Option<&str>, &'static str)> {
    let mut keys = SOURCES.into_iter().flatten().chain(STORE_OPTIONS);
    let prefixed = Prefixed::parse(name).filter(|it| it.mechanism.is_none());
    let (listener, key) = prefixed.map_or((None, name), |it| (Some(it.listener), it.key));
    Some((listener, keys.find(|it| *it == key)?))
}
