//! How nodes authenticate to each other without `cluster.secret`. `broker/docs/security.md` states
//! the rules.

use super::{ClientAuth, SecurityProtocol, override_name};
use crate::{BrokerConfig, Secret};

/// What Kafka's listeners would demand of a node.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct NodeLogins {
    /// As on the controller listener.
    pub metadata: NodeLogin,
    /// As on the inter-broker listener.
    pub records: NodeLogin,
}

#[derive(Clone, Default, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct NodeLogin {
    pub needs_tls: bool,
    pub needs_certificate: bool,
    /// Proved like `cluster.secret`.
    pub password: Option<Secret>,
}

impl NodeLogins {
    pub fn need_certificates(&self) -> bool {
        self.metadata.needs_certificate || self.records.needs_certificate
    }
}

impl NodeLogin {
    /// Whether only a caller's address can be checked.
    pub fn is_anonymous(&self) -> bool {
        !self.needs_certificate && self.password.is_none()
    }
}

#[doc(hidden)]
impl BrokerConfig {
    /// `None` if every node must prove `cluster.secret`. A node bypasses the ACLs, so a login
    /// suffices only where the settings allow every client everything.
    pub fn node_logins(&self) -> Option<NodeLogins> {
        if !self.cluster_secrets().contains(&None) {
            return None;
        }
        self.kafkas_node_logins()
            .filter(|_| self.allow_everyone_if_no_acl_found)
            .or_else(|| (!self.restricts_native_clients()).then(NodeLogins::default))
    }

    /// Whether the settings enforce ACLs that a client could bypass by acting as a node.
    pub fn acls_need_cluster_secret(&self) -> bool {
        self.enforces_acls_by_default() && self.node_logins().is_some()
    }
}

impl BrokerConfig {
    /// `None` unless this is a cluster in Kafka's settings, without an authorizer, and with the
    /// credentials that its listeners demand.
    pub(super) fn kafkas_node_logins(&self) -> Option<NodeLogins> {
        if self.authorizer_class_name.is_some()
            || self.kafka_security_protocols.is_some()
            || self.listed_controllers() == 0
            || !self.lists_other_nodes()
        {
            return None;
        }
        let logins = NodeLogins {
            metadata: self.node_login(self.controller_names().next()?)?,
            records: self.node_login(self.followed_by_listen()?)?,
        };
        (!logins.need_certificates() || self.nodes_share_stores()).then_some(logins)
    }

    fn restricts_native_clients(&self) -> bool {
        let listeners = self.listeners_for_native().into_iter();
        let mut protocols = listeners.map(|it| self.native_port_security(it.name).protocols);
        self.enforces_acls_by_default()
            || protocols.any(|it| !it.contains(SecurityProtocol::Plaintext))
    }

    fn node_login(&self, listener: &str) -> Option<NodeLogin> {
        let port = self.kafka_port_security(Some(listener));
        let login = NodeLogin {
            needs_tls: port.protocols.has_tls(),
            needs_certificate: port.handshake_auth == ClientAuth::Required,
            password: match port.protocols.has_sasl() {
                true => Some(self.jaas_password(listener)?),
                false => None,
            },
        };
        (!login.needs_tls || self.peer_protocols().has_tls()).then_some(login)
    }

    /// Whether a certificate means the same on every port that nodes can reach.
    fn nodes_share_stores(&self) -> bool {
        let named = self.native_listeners.iter().map(|(name, _)| name);
        let mut prefixes = named
            .chain(self.controller_names())
            .chain(self.followed_by_listen())
            .flat_map(|name| ["ssl.key", "ssl.truststore"].map(|it| override_name(name, it)));
        let is_set = |prefix: String| {
            self.listener_overrides
                .keys()
                .any(|it| it.starts_with(&prefix))
        };
        self.peer_listen.is_none() && !prefixes.any(is_set)
    }
}
