//! The host to advertise when the broker listens on a wildcard address.
//!
//! If no advertised host is configured, each client is given the address that it connected to.

use std::cell::OnceCell;
use std::net::IpAddr;

use corelog_runtime::Connection;

/// The local address of a client's connection, set when serving starts.
#[derive(Clone, Debug, Default)]
pub(super) struct LocalAddress(OnceCell<String>);

impl LocalAddress {
    #[cfg(test)]
    pub(super) fn at(address: &str) -> Self {
        Self(OnceCell::from(address.to_owned()))
    }

    pub(super) fn record(&self, socket: &Connection) {
        if let Some(address) = socket.local_addr() {
            let _ = self.0.set(address.ip().to_canonical().to_string());
        }
    }

    /// Returns `host`, or the local address if `host` is a wildcard.
    pub(super) fn host<'a>(&'a self, host: &'a str) -> &'a str {
        match self.0.get() {
            Some(reached) if is_wildcard_address(host) => reached,
            _ => host,
        }
    }
}

/// Whether `host` is 0.0.0.0 or its IPv6 equivalent.
pub(super) fn is_wildcard_address(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    address.is_ok_and(|it| it.is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_wildcard_host_is_replaced() {
        let reached = LocalAddress::at("192.0.2.7");
        for all in ["0.0.0.0", "::", "[::]"] {
            assert_eq!(reached.host(all), "192.0.2.7");
            assert_eq!(
                LocalAddress::default().host(all),
                all,
                "nobody knows better"
            );
        }
        for host in ["127.0.0.1", "broker.example", "::1"] {
            assert_eq!(reached.host(host), host);
        }
    }
}
