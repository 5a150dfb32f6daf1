//! Reports what a node's ports leave unprotected. Such ports are not refused, because a container
//! must listen on all addresses.

use std::sync::Arc;

use corelog_config::host::is_loopback;
use corelog_config::{BrokerConfig, ListenAddress, PortSecurity, SecurityProtocol};
use corelog_metadata::MetadataImage;
use corelog_peer::PeerAcceptor;
use corelog_runtime::latest::Subscriber;
use corelog_security::AclMode;

#[derive(Clone)]
pub(super) struct Exposure {
    pub(super) config: Arc<BrokerConfig>,
    pub(super) images: Subscriber<MetadataImage>,
    pub(super) peer_acceptor: PeerAcceptor,
}

impl Exposure {
    /// The listeners beyond loopback on which anonymous clients may do everything.
    pub(super) fn open_ports(&self) -> Vec<ListenAddress> {
        let security = Arc::clone(&self.images.clone().latest().security);
        let allows_all = self.config.allow_everyone_if_no_acl_found && security.acls().is_empty();
        open_ports(
            &self.config,
            allows_all.then_some(AclMode::Off).or(security.acl_mode()),
        )
    }

    /// Warns each time ACLs come into force on a node that accepts other nodes without a secret.
    /// That is not refused, because a cluster passes through it on its way from open to closed.
    pub(super) async fn watch_acl_mode(mut self) {
        let Some(logins) = self.config.node_logins() else {
            return;
        };
        let place = match self.config.port_for_unlisted_nodes() {
            Some(_) => "that reaches the controller listener",
            None if logins.metadata.is_anonymous() => "on a node's machine",
            None => "that can log in at the controller listener",
        };
        let mut was_enforced = false;
        loop {
            let is_enforced = self.images.latest().security.acl_mode() == Some(AclMode::Enforce);
            if is_enforced && !was_enforced {
                tracing::warn!(
                    "ACLs are enforced, but any program {place} can bypass them by acting as a \
                     node: give every node the same `cluster.secret`, and then remove \
                     `cluster.secret.previous` (broker/docs/tls.md)"
                );
            }
            was_enforced = is_enforced;
            if self.images.changed().await.is_err() {
                return;
            }
        }
    }

    pub(super) fn warn(&self) {
        let config = &*self.config;
        for address in self.open_ports() {
            tracing::warn!(
                "whoever reaches {address} may read, write and delete everything: set \
                 `security.protocols` to SASL_SSL and enforce ACLs, or restrict the network \
                 (broker/docs/security.md)"
            );
        }
        let sends_secrets = |port: &PortSecurity| {
            port.serves_clients
                && port.protocols.contains(SecurityProtocol::SaslPlaintext)
                && (port.mechanisms.contains("PLAIN") || port.mechanisms.contains("OAUTHBEARER"))
        };
        for address in reachable(config, sends_secrets) {
            tracing::warn!(
                "passwords or tokens reach {address} unencrypted: use SASL_SSL, or only SCRAM"
            );
        }
        if config.uses_tls()
            && config.lists_other_nodes()
            && config.peer_protocols().has_cleartext()
        {
            tracing::warn!(
                "records and metadata may pass between nodes unencrypted: once every node uses TLS, set \
                 `peer.security.protocols` to SSL"
            );
        }
    }
}

fn open_ports(config: &BrokerConfig, mode: Option<AclMode>) -> Vec<ListenAddress> {
    let is_enforced = mode.map_or(config.enforces_acls_by_default(), |it| {
        it == AclMode::Enforce
    });
    let is_restricted = is_enforced && config.super_users().all(|it| it != "User:ANONYMOUS");
    reachable(config, |port| port.admits_anonymous() && !is_restricted)
}

fn reachable(
    config: &BrokerConfig,
    is_wanted: impl Fn(&PortSecurity) -> bool,
) -> Vec<ListenAddress> {
    let ports = config.client_ports().into_iter();
    ports
        .filter(|(listener, port)| {
            config.is_broker() && !is_loopback(listener.host) && is_wanted(port)
        })
        .map(|(listener, _)| listener.address())
        .collect()
}

#[cfg(test)]
mod tests {
    use corelog_config::Secret;

    use super::*;

    #[test]
    fn nodes_are_accepted_by_address_until_all_of_them_need_a_secret() {
        for (protocols, secret, previous, expected) in [
            ("PLAINTEXT", None, None, true),
            ("PLAINTEXT", Some("new"), Some("none"), true),
            ("PLAINTEXT", Some("new"), Some("old"), false),
            ("SASL_SSL", None, None, false),
        ] {
            let config = BrokerConfig {
                security_protocols: protocols.parse().ok(),
                cluster_secret: secret.map(Secret::new),
                cluster_secret_previous: previous.map(Secret::new),
                ..BrokerConfig::default()
            };
            assert_eq!(
                config.node_logins().is_some(),
                expected,
                "{protocols} {previous:?}"
            );
        }
    }

    #[test]
    fn a_port_is_open_beyond_loopback_if_anonymous_clients_are_not_restricted() {
        for (protocols, mode, super_user, open) in [
            ("PLAINTEXT,SASL_SSL", None, "", 1),
            ("PLAINTEXT", Some(AclMode::Enforce), "", 0),
            ("SSL", None, "", 0),
            ("SSL", None, "User:ANONYMOUS", 1),
            ("SSL", Some(AclMode::Report), "", 1),
            ("SASL_SSL", Some(AclMode::Off), "", 0),
        ] {
            let config = BrokerConfig {
                listen: ListenAddress::new("0.0.0.0", 1),
                security_protocols: protocols.parse().ok(),
                super_users: Some(super_user.to_owned()),
                ..BrokerConfig::default()
            };
            assert_eq!(
                open_ports(&config, mode).len(),
                open,
                "{protocols} {mode:?}"
            );
        }
    }
}
