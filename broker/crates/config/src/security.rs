//! Derives each port's security protocols and authentication from the settings.
//! `broker/docs/tls.md` states the rules. The only I/O is the reading of the JAAS file.

mod checks;
mod jaas;
mod login;
mod nodes;
#[cfg(test)]
mod tests;
mod tls;
mod values;

pub(crate) use jaas::JAAS_CONFIG;
pub use jaas::{JaasFile, LoginModules};
pub(crate) use login::mechanism_override_name;
pub use nodes::{NodeLogin, NodeLogins};
pub(crate) use tls::STORE_REMEDY;
pub use tls::{TlsFile, TlsListener, TlsSettings, TlsSource};
pub use values::{ClientAuth, SaslMechanisms, SecurityProtocol, SecurityProtocols};

use super::listeners::binds_all;
use super::value::ConfigValue;
use super::{BrokerConfig, Listener, PLAINTEXT, Secret};

const CLIENT_AUTH: &str = "ssl.client.auth";
const MECHANISMS: &str = "sasl.enabled.mechanisms";
/// The settings that `listener.name.NAME.` may precede.
pub(crate) const PER_LISTENER: [&str; 17] = [
    CLIENT_AUTH,
    MECHANISMS,
    tls::KEYSTORE,
    tls::KEY,
    tls::TRUSTSTORE,
    tls::KEYSTORE_PASSWORD,
    tls::KEYSTORE_TYPE,
    tls::INLINE_CHAIN,
    tls::INLINE_KEY,
    tls::KEY_PASSWORD,
    tls::TRUSTSTORE_PASSWORD,
    tls::TRUSTSTORE_TYPE,
    tls::INLINE_TRUSTSTORE,
    tls::HOST_CHECK,
    tls::SAN_CHANGES,
    tls::VERSIONS,
    tls::CIPHER_SUITES,
];

const SENSITIVE: &[&str] = &[
    "cluster.secret",
    "cluster.secret.previous",
    JAAS_CONFIG,
    tls::KEYSTORE_PASSWORD,
    tls::KEY_PASSWORD,
    tls::TRUSTSTORE_PASSWORD,
    tls::INLINE_CHAIN,
    tls::INLINE_KEY,
    tls::INLINE_TRUSTSTORE,
];

/// The value of `cluster.secret.previous` for a cluster that had no secret.
const NO_SECRET: &[u8] = b"none";

/// How the clients of one listener connect and authenticate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct PortSecurity {
    pub protocols: SecurityProtocols,
    /// For the clients that use `SSL`.
    pub client_auth: ClientAuth,
    /// What the TLS handshake demands, before it is known whether SASL or a node's proof follows.
    pub handshake_auth: ClientAuth,
    pub mechanisms: SaslMechanisms,
    /// Whether `SASL_SSL` clients need a certificate too.
    pub sasl_needs_certificate: bool,
    /// Otherwise it serves only nodes and the user `local`.
    pub serves_clients: bool,
}

impl PortSecurity {
    pub fn admits_anonymous(&self) -> bool {
        let by_tls = self.protocols.contains(SecurityProtocol::Ssl)
            && self.client_auth != ClientAuth::Required;
        self.admits_plaintext() || (self.serves_clients && by_tls)
    }

    /// Whether some client without a login is admitted here, and could not be at `other`.
    pub(crate) fn is_more_open_than(&self, other: &Self) -> bool {
        (self.admits_anonymous() && !other.admits_anonymous())
            || (self.admits_plaintext() && !other.admits_plaintext())
    }

    fn admits_plaintext(&self) -> bool {
        self.serves_clients && self.protocols.contains(SecurityProtocol::Plaintext)
    }
}

#[doc(hidden)]
impl BrokerConfig {
    /// `None` is `kafka.listen`.
    pub fn kafka_port_security(&self, listener: Option<&str>) -> PortSecurity {
        let name = listener.unwrap_or(PLAINTEXT);
        let default = self.kafka_security_protocols.or(self.security_protocols);
        let mut port = self.port_security(Some(name), self.protocols_of(name, default));
        // As in Kafka, only the listener's own setting applies to SASL_SSL (KIP-684).
        let applies_to_all = !port.protocols.contains(SecurityProtocol::SaslSsl)
            || self
                .overridden::<ClientAuth>(Some(name), CLIENT_AUTH)
                .is_some();
        if port.protocols.has_tls() && applies_to_all {
            port.handshake_auth = port.client_auth;
        }
        port
    }

    /// `None` is `listen`. Kafka's settings do not mention that port, so unless
    /// `security.protocols` is set, it is as strict as the inter-broker listener.
    pub fn native_port_security(&self, listener: Option<&str>) -> PortSecurity {
        match (listener, self.security_protocols) {
            (Some(name), default) => {
                let mut port = self.port_security(listener, self.protocols_of(name, default));
                let controller = self.controller_listeners().find(|it| it.name == listener);
                port.serves_clients = controller.is_none_or(|it| self.adds_no_access(&it, &port));
                port
            }
            (None, Some(protocols)) => self.port_security(None, protocols),
            (None, None) => {
                let name = self.followed_by_listen().unwrap_or(PLAINTEXT);
                self.port_security(Some(name), self.protocols_of(name, None))
            }
        }
    }

    /// The Kafka listeners, then the native ones.
    pub fn client_ports(&self) -> Vec<(Listener<'_>, PortSecurity)> {
        let kafka = self.listeners_for_kafka().into_iter();
        let kafka = kafka.map(|it| (it, self.kafka_port_security(it.name)));
        kafka.chain(self.native_ports()).collect()
    }

    /// Their handshakes also ask for a certificate if nodes log in by one.
    pub fn native_ports(&self) -> impl Iterator<Item = (Listener<'_>, PortSecurity)> {
        let asks_nodes = self.node_logins().is_some_and(|it| it.need_certificates());
        self.listeners_for_native().into_iter().map(move |it| {
            let mut port = self.native_port_security(it.name);
            if asks_nodes {
                port.handshake_auth = ClientAuth::Requested;
            }
            (it, port)
        })
    }

    /// The protocols between nodes, of which only the use of TLS counts.
    pub fn peer_protocols(&self) -> SecurityProtocols {
        self.peer_security_protocols.unwrap_or_else(|| {
            let protocols = |name| self.native_port_security(name).protocols;
            let controllers = self.controller_names().map(|name| protocols(Some(name)));
            controllers.fold(protocols(None), SecurityProtocols::union)
        })
    }

    pub fn uses_tls(&self) -> bool {
        self.peer_protocols().has_tls() || self.has_port(|it| it.protocols.has_tls())
    }

    pub fn uses_mechanism(&self, name: &str) -> bool {
        self.has_port(|it| it.protocols.has_sasl() && it.mechanisms.contains(name))
    }

    /// Whether any port has TLS or SASL.
    pub fn is_secured(&self) -> bool {
        self.uses_tls() || self.has_port(|it| it.protocols.has_sasl())
    }

    /// Whether ACLs are enforced while the cluster has recorded no mode.
    pub fn enforces_acls_by_default(&self) -> bool {
        let protocols = self.native_port_security(None).protocols;
        self.authorizer_class_name.is_some() || !protocols.contains(SecurityProtocol::Plaintext)
    }

    /// The current secret, then the previous one if it differs. `None` is the check by address.
    pub fn cluster_secrets(&self) -> Vec<Option<Secret>> {
        let previous = self.cluster_secret_previous.clone();
        let mut secrets = vec![self.cluster_secret.clone()];
        secrets.extend(
            previous.map(|it| (!it.as_bytes().eq_ignore_ascii_case(NO_SECRET)).then_some(it)),
        );
        secrets.dedup();
        secrets
    }

    /// The principals in `super.users`.
    pub fn super_users(&self) -> impl Iterator<Item = &str> {
        let all = self.super_users.as_deref().unwrap_or_default().split(';');
        all.map(str::trim).filter(|it| !it.is_empty())
    }

    /// Whether a setting's value is never shown. The name may have a listener's prefix.
    pub fn is_sensitive(name: &str) -> bool {
        name == super::remote_store::OPTIONS || SENSITIVE.iter().any(|it| name.ends_with(it))
    }
}

impl BrokerConfig {
    /// The listener whose settings apply to `listen`.
    fn followed_by_listen(&self) -> Option<&str> {
        let followed = self.inter_broker_listener().or(self.controller_listener());
        let name = followed.and_then(|it| it.name).unwrap_or(PLAINTEXT);
        self.security_protocols.is_none().then_some(name)
    }

    /// Whether the clients of a controller listener would be served at its address anyway: by a
    /// PLAINTEXT listener, or by `listen` if this one had not taken its port.
    fn adds_no_access(&self, controller: &Listener<'_>, port: &PortSecurity) -> bool {
        let covers = |host: &str| binds_all(host) || host.eq_ignore_ascii_case(controller.host);
        let is_like_listen = covers(self.listen_host()) && *port == self.native_port_security(None);
        if port.protocols.is_secured() {
            return is_like_listen
                && controller.port == self.listen.port()
                && self.is_chosen("listen");
        }
        let mut kafka = self.listeners_for_kafka().into_iter();
        is_like_listen
            || kafka
                .any(|it| covers(it.host) && self.kafka_port_security(it.name).admits_plaintext())
    }

    fn has_port(&self, is_wanted: impl Fn(&PortSecurity) -> bool) -> bool {
        self.client_ports().iter().any(|(_, port)| is_wanted(port))
    }

    /// Kafka's default listener name, and its entry in Kafka's stock map, yield to `default`.
    fn protocols_of(&self, name: &str, default: Option<SecurityProtocols>) -> SecurityProtocols {
        let map = self.protocol_map().unwrap_or_default();
        let name = name.to_ascii_uppercase();
        let own = map.get(&name).copied().or(SecurityProtocol::named(&name));
        let own = own.filter(|it| (&*name, *it) != (PLAINTEXT, SecurityProtocol::Plaintext));
        own.map(SecurityProtocols::from)
            .or(default)
            .unwrap_or(SecurityProtocol::Plaintext.into())
    }

    fn port_security(&self, name: Option<&str>, protocols: SecurityProtocols) -> PortSecurity {
        let client_auth = self
            .overridden(name, CLIENT_AUTH)
            .unwrap_or(self.ssl_client_auth);
        let asks = protocols.contains(SecurityProtocol::Ssl) && client_auth != ClientAuth::None;
        let sasl_needs_certificate = protocols.contains(SecurityProtocol::SaslSsl)
            && self.overridden(name, CLIENT_AUTH) == Some(ClientAuth::Required);
        PortSecurity {
            protocols,
            sasl_needs_certificate,
            serves_clients: true,
            client_auth,
            handshake_auth: if asks || sasl_needs_certificate {
                ClientAuth::Requested
            } else {
                ClientAuth::None
            },
            mechanisms: self
                .overridden(name, MECHANISMS)
                .unwrap_or(self.sasl_enabled_mechanisms),
        }
    }

    fn overridden<T: ConfigValue>(&self, listener: Option<&str>, key: &str) -> Option<T> {
        let name = override_name(listener?, key);
        T::parse(
            self.listener_overrides.get(&name)?,
            &Self::key(key)?.allowed,
        )
    }
}

pub(crate) fn override_name(listener: &str, key: &str) -> String {
    format!("listener.name.{}.{key}", listener.to_ascii_lowercase())
}
