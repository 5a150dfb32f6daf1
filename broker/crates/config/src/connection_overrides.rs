//! The value of `max.connections.per.ip.overrides`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::Allowed;
use super::value::ConfigValue;

/// Connection limits of single addresses, written as `10.0.0.7:200,[::1]:50`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnectionOverrides(BTreeMap<IpAddr, usize>);

impl ConnectionOverrides {
    /// The limit of `address`. An IPv4 address and its IPv6 mapping are the same.
    pub fn get(&self, address: IpAddr) -> Option<usize> {
        self.0.get(&address.to_canonical()).copied()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl ConfigValue for ConnectionOverrides {
    fn parse(text: &str, _: &Allowed) -> Option<Self> {
        let mut limits = BTreeMap::new();
        for entry in text.split(',').filter(|it| !it.trim().is_empty()) {
            let (host, limit) = entry.rsplit_once(':')?;
            let host = host.trim();
            let unbracketed = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
            let address: IpAddr = unbracketed.unwrap_or(host).parse().ok()?;
            let limit = limit.trim().parse().ok()?;
            if limits.insert(address.to_canonical(), limit).is_some() {
                return None;
            }
        }
        Some(Self(limits))
    }

    fn text(&self, _: &Allowed) -> String {
        let entries = self.0.iter().map(|(address, limit)| match address {
            IpAddr::V4(_) => format!("{address}:{limit}"),
            IpAddr::V6(_) => format!("[{address}]:{limit}"),
        });
        entries.collect::<Vec<_>>().join(",")
    }
}

#[cfg(test)]
mod tests {
    use crate::BrokerConfig;

    fn stored(text: &str) -> Option<String> {
        BrokerConfig::changed("max.connections.per.ip.overrides", text).ok()
    }

    #[test]
    fn addresses_are_stored_in_one_spelling() {
        let expected = "10.0.0.7:0,[::1]:50";
        for text in [expected, " ::1:50 , ::ffff:10.0.0.7 : 0,"] {
            assert_eq!(stored(text).as_deref(), Some(expected));
        }
    }

    #[test]
    fn an_entry_needs_an_address_of_its_own_and_a_count() {
        for text in ["10.0.0.7", "::1", "10.0.0.7:-1", "app:5", "::1:1,[::1]:2"] {
            assert_eq!(stored(text), None, "{text}");
        }
    }
}
