//! The listener and address by which a client came, which decide the addresses that it is told.
//!
//! The listener follows from the socket's local address, so a connection carries nothing extra when
//! it migrates between shards.

use std::cell::OnceCell;
use std::net::SocketAddr;
use std::sync::Arc;

use corelog_config::BrokerConfig;
use corelog_config::host::{is_loopback, is_wildcard};
use corelog_metadata::BrokerRegistration;
use corelog_runtime::ByLocalAddress;

/// The bound addresses of a broker's named listeners.
#[derive(Clone, Debug, Default)]
pub struct ListenerNames(ByLocalAddress<Arc<str>>);

impl ListenerNames {
    pub fn insert(&mut self, name: &str, bound: &[SocketAddr]) {
        for address in bound {
            self.0.insert(*address, name.into());
        }
    }

    pub(super) fn of(&self, local: SocketAddr) -> Option<&Arc<str>> {
        self.0.get(local)
    }
}

/// The local end of a client's connection, set when serving starts.
#[derive(Clone, Debug, Default)]
pub struct LocalAddress(OnceCell<Reached>);

#[derive(Clone, Debug)]
struct Reached {
    ip: String,
    listener: Option<Arc<str>>,
    config: Arc<BrokerConfig>,
}

impl LocalAddress {
    #[cfg(test)]
    pub(super) fn at(ip: &str, listener: Option<&str>, config: BrokerConfig) -> Self {
        Self(OnceCell::from(Reached {
            ip: ip.to_owned(),
            listener: listener.map(Arc::from),
            config: Arc::new(config),
        }))
    }

    pub(super) fn record(
        &self,
        local: Option<SocketAddr>,
        names: &ListenerNames,
        config: &Arc<BrokerConfig>,
    ) {
        if let Some(local) = local {
            let _ = self.0.set(Reached {
                ip: local.ip().to_canonical().to_string(),
                listener: names.of(local).cloned(),
                config: Arc::clone(config),
            });
        }
    }

    /// `None` for `listen` and `kafka.listen`.
    pub(super) fn listener(&self) -> Option<&str> {
        self.0.get()?.listener.as_deref()
    }

    /// The host and port at which this native client reaches `broker`.
    pub fn native_address(&self, broker: &BrokerRegistration) -> (String, u16) {
        let (host, port) = broker.native_listener(self.listener());
        (self.host(broker, host).to_owned(), port)
    }

    /// The host to tell the client for one that `broker` advertises. A wildcard is replaced by the
    /// address that the client reached if the broker is on this machine, else by its native or
    /// inter-broker host.
    pub fn host<'a>(&'a self, broker: &'a BrokerRegistration, advertised: &'a str) -> &'a str {
        let Some(Reached { ip, config, .. }) = self.0.get().filter(|_| is_wildcard(advertised))
        else {
            return advertised;
        };
        let peer_host = config
            .cluster_nodes
            .reachable_host(broker.id, &broker.peer_host);
        if broker.id == config.broker_id || is_loopback(peer_host) || is_wildcard(peer_host) {
            ip
        } else if is_wildcard(&broker.host) {
            peer_host
        } else {
            &broker.host
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_protocol::BrokerId;

    use super::*;

    #[test]
    fn a_listener_is_known_by_port_and_address() {
        let mut names = ListenerNames::default();
        for (name, bound) in [
            ("A", "0.0.0.0:1"),
            ("B", "[::1]:1"),
            ("C", "[::]:2"),
            ("D", "192.0.2.1:3"),
        ] {
            names.insert(name, &[bound.parse().unwrap()]);
        }
        for (local, name) in [
            ("192.0.2.1:1", Some("A")),
            ("[::1]:1", Some("B")),
            ("[::ffff:192.0.2.1]:2", Some("C")),
            ("192.0.2.1:3", Some("D")),
            ("192.0.2.2:3", None),
        ] {
            assert_eq!(names.of(local.parse().unwrap()).map(|it| &**it), name);
        }
    }

    #[test]
    fn a_wildcard_becomes_the_reached_address_or_another_brokers_listed_host() {
        let config = BrokerConfig {
            cluster_nodes: "1@a:9190,2@b:9190".parse().unwrap(),
            ..BrokerConfig::default()
        };
        let reached = LocalAddress::at("192.0.2.7", None, config);
        let told = |id, host| {
            reached
                .native_address(&BrokerRegistration::new(BrokerId::new(id), host, 9190, 1))
                .0
        };
        for all in ["0.0.0.0", "::", "[::]"] {
            assert_eq!([told(1, all), told(2, all)], ["192.0.2.7", "b"]);
        }
        for host in ["127.0.0.1", "broker.example", "::1"] {
            assert_eq!([told(1, host), told(2, host)], [host; 2]);
        }
    }
}
